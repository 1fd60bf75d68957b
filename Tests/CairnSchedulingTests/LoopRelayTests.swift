import Dispatch
import NIOCore
import NIOPosix
import Testing

@testable import CairnScheduling

@Suite struct LoopRelayTests {
    @Test func F11_theLoopHasEachThreadsTasksInOrderWhenTheCallsReturn() async throws {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let seen = NIOLoopBoundBox.makeBoxSendingValue([[Int]](repeating: [], count: 8), eventLoop: loop)
        DispatchQueue.concurrentPerform(iterations: 8) { thread in
            for number in 0..<50 { LoopRelay.shared.execute(on: loop) { seen.value[thread].append(number) } }
        }
        #expect(try await loop.submit { seen.value }.get() == Array(repeating: Array(0..<50), count: 8))
    }
}
