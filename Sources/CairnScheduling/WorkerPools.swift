import Glibc
import NIOCore
import NIOPosix

/// The worker threads of a node: a pool for each ``WorkClass``, with its priority and its admission by memory.
package final class WorkerPools: Sendable {
    private struct Pool {
        let threads: NIOThreadPool
        let niceness: Int32
        let admission: AdmissionGate

        init(threads count: Int, niceness: Int32, inputBytesMax: Int = 24 << 20) {
            threads = NIOThreadPool(numberOfThreads: count)
            self.niceness = niceness
            admission = AdmissionGate(bytesMax: inputBytesMax)
            threads.start()
        }
    }

    /// Many more than there are cores: the kernel shares the processors among endless queries, and the next one does
    /// not wait for their end.
    private static let unboundedThreadCount = 32
    private static let bulkNiceness: Int32 = 5
    private static let unboundedNiceness: Int32 = 10

    private let pools: [WorkClass: Pool]
    private let relay = LoopRelay.shared

    /// - Parameter diskThreads: how many reads of each bounded class may wait for the disk at a time.
    package init(diskThreads: Int) {
        // NIO's count of cores follows the process's cgroup.
        var pools: [WorkClass: Pool] = [
            .foreground: Pool(threads: diskThreads, niceness: 0),
            .bulk: Pool(threads: diskThreads + 2 * System.coreCount, niceness: Self.bulkNiceness),
        ]
        for bulkhead in WorkClass.Bulkhead.allCases {
            // A write parses both its filter and its change, and keeps them while it waits.
            pools[.unbounded(bulkhead)] = Pool(
                threads: Self.unboundedThreadCount, niceness: Self.unboundedNiceness,
                inputBytesMax: bulkhead == .writes ? 8 << 20 : 24 << 20)
        }
        self.pools = pools
    }

    /// Runs `work` on a thread of its class, once that class has memory for it. Any thread may call.
    ///
    /// - Parameters:
    ///   - inputBytes: of what `work` parses. That takes many times as much memory, so only so much is admitted at
    ///     once.
    ///   - delivery: runs on the same thread with the outcome, when the memory has been released.
    ///   - cancellation: runs instead of both when the pools shut down first.
    package func submit<Outcome>(
        _ workClass: WorkClass, inputBytes: Int = 0, _ work: @escaping @Sendable () -> Outcome,
        delivery: @escaping @Sendable (Outcome) -> Void, cancellation: @escaping @Sendable () -> Void = {}
    ) {
        let pool = pools[workClass]!
        pool.admission.admit(inputBytes) { release in
            pool.threads.submit { state in
                guard state == .active else { return cancellation() }
                Self.lowerPriority(to: pool.niceness)
                let outcome = work()
                release()
                delivery(outcome)
            }
        }
    }

    /// The same with a completion on the calling loop, which is dropped when the pools shut down first.
    package func submit<Outcome: Sendable>(
        _ workClass: WorkClass, inputBytes: Int, _ work: @escaping @Sendable () -> Outcome,
        on eventLoop: any EventLoop, then completion: @escaping (Outcome) -> Void
    ) {
        let completion = NIOLoopBound(completion, eventLoop: eventLoop)
        submit(workClass, inputBytes: inputBytes, work) { [relay] outcome in
            let task: @Sendable () -> Void = { completion.value(outcome) }
            if case .unbounded = workClass { relay.execute(on: eventLoop, task) } else { eventLoop.execute(task) }
        }
    }

    /// The same for a task.
    ///
    /// - Throws: what `work` throws; `CancellationError` when the pools shut down first.
    package func run(_ workClass: WorkClass, _ work: @escaping @Sendable () throws -> Void) async throws {
        try await withCheckedThrowingContinuation { (continuation: CheckedContinuation<Void, any Error>) in
            submit(workClass, { Result(catching: work) }) {
                continuation.resume(with: $0)
            } cancellation: {
                continuation.resume(throwing: CancellationError())
            }
        }
    }

    /// Runs bulk work that needs nothing of a node, such as copying a message, on the threads of the process.
    package static func offload(_ work: @escaping @Sendable () -> Void) {
        NIOThreadPool.singleton.submit { _ in
            lowerPriority(to: bulkNiceness)
            work()
        }
    }

    package static func offload<Outcome: Sendable>(_ work: @escaping @Sendable () -> Outcome) async -> Outcome {
        await withCheckedContinuation { continuation in offload { continuation.resume(returning: work()) } }
    }

    /// Waits for the work that has begun, and cancels the rest.
    package func shutDown() async {
        for pool in pools.values { try? await pool.threads.shutdownGracefully() }
    }

    /// On Linux niceness is the calling thread's own. A thread that may not change it does its work all the same.
    private static func lowerPriority(to niceness: Int32) {
        if niceness > 0 { _ = setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, niceness) }
    }
}
