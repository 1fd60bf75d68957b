import Glibc
import Testing

@testable import CairnStorage

struct ThreadBackgroundExecutorTests {
    @Test func aCompactionThatAFlushStartsHasItsOwnPriority() async {
        let own = nice(0)
        let executor = ThreadBackgroundExecutor(flushThreads: 1, compactionThreads: 1)
        defer { executor.shutDown() }
        let found: [Int32] = await withCheckedContinuation { continuation in
            executor.submit(.flush) {
                let ofFlush = nice(0)
                executor.submit(.compaction) { continuation.resume(returning: [ofFlush, nice(0)]) }
            }
        }
        #expect(found == [0, 10].map { min(19, own + $0) })
    }
}
