import CairnFiles
import CairnServer
import Testing

/// A node gets its master key from a command, or says why not.
@Suite struct EncryptionSourceTests {
    /// Seconds. A task waits for its thread behind all other tests of the run, so no short time can be asked for.
    private let patience = 1_000

    @Test func aCommandsOutputIsTheKey() async throws {
        _ = try await EncryptionSource.command("echo \(MasterKey.generate())").masterKey(commandWithin: patience)
    }

    @Test(arguments: [
        ("false", "ended with 1"), ("echo no key", "64 hexadecimal digits"), ("exec /nowhere/kms", "ended with"),
    ])
    func aCommandWithoutAKeySaysWhy(command: String, reason: String) async {
        let error = await #expect(throws: ConfigurationError.self) {
            try await EncryptionSource.command(command).masterKey(commandWithin: patience)
        }
        #expect(error?.key == "encryption.key-command")
        #expect(error?.problem.contains(reason) == true, "\(String(describing: error))")
    }

    @Test func aCommandThatHangsIsGivenUp() async {
        let start = ContinuousClock.now
        let error = await #expect(throws: ConfigurationError.self) {
            try await EncryptionSource.command("sleep 2000; true").masterKey(commandWithin: 1)
        }
        #expect(error?.problem == "'sleep 2000; true' has not ended within 1 seconds")
        #expect(ContinuousClock.now - start < .seconds(patience))
    }
}
