import CairnScheduling
import NIOCore

/// The node's worker threads as one event loop sees them.
final class LoopWorkers: Workers {
    private let pools: WorkerPools
    private let eventLoop: any EventLoop
    private let clock: LoopClock

    init(_ pools: WorkerPools, eventLoop: any EventLoop, clock: LoopClock) {
        (self.pools, self.eventLoop, self.clock) = (pools, eventLoop, clock)
    }

    func submit<Outcome: Sendable>(
        _ workClass: WorkClass, inputBytes: Int, _ work: @escaping @Sendable () -> Outcome,
        then completion: @escaping (Outcome) -> Void
    ) {
        pools.submit(workClass, inputBytes: inputBytes, work, on: eventLoop) { [clock] outcome in
            // Thousands of results may be due together.
            LoopScheduler.runOrDefer(in: .results) {
                completion(outcome)
                clock.afterWork()
            }
        }
    }

    var monotonicClock: @Sendable () -> UInt64 { monotonicNanoseconds }
}
