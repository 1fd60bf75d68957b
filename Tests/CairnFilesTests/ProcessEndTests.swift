import Glibc
import Testing

@testable import CairnFiles

@Suite struct ProcessEndTests {
    /// The handler stands for a thread that has not ended yet. It runs after every handler that is registered later.
    @Test func libcryptoWorksUntilTheProcessIsGone() async {
        await #expect(processExitsWith: .exitCode(42)) {
            atexit { _exit(KeyMaterial.random(32).count == 32 ? 42 : 1) }
            _ = KeyMaterial.random(32)
            exit(0)
        }
    }
}
