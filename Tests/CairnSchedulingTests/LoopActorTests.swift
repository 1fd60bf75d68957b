import CairnScheduling
import NIOCore
import NIOPosix
import Testing

@Suite struct LoopActorTests {
    private actor Counter: LoopActor {
        nonisolated let eventLoop = MultiThreadedEventLoopGroup.singleton.next()
        nonisolated var unownedExecutor: UnownedSerialExecutor { eventLoop.executor.asUnownedSerialExecutor() }
        private var count = 0

        func next() -> Int {
            count += 1
            return count
        }
    }

    @Test func itsLoopAndItsTasksSeeTheSameState() async throws {
        let counter = Counter()
        #expect(try await counter.eventLoop.submit { counter.assumeIsolated { $0.next() } }.get() == 1)
        #expect(await counter.next() == 2)
    }

    @Test func anotherThreadDoesNotGetIn() async {
        await #expect(processExitsWith: .failure) { _ = Counter().assumeIsolated { $0.next() } }
    }
}
