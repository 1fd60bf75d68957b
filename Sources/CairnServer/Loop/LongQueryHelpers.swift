import CairnDatabase
import CairnScheduling
import NIOCore
import Synchronization

/// The threads for long queries as helpers of one that is under way: as many as there are cores beside its own, whoever
/// they help.
final class LongQueryHelpers: QueryHelpers {
    private let workers: WorkerPools
    /// Helpers that are at work, or about to be.
    private let count = Atomic(0)

    init(_ workers: WorkerPools) { self.workers = workers }

    func help(_ work: @escaping @Sendable () -> Void) {
        for _ in 0..<max(0, System.coreCount - 1 - count.load(ordering: .relaxed)) {
            count.wrappingAdd(1, ordering: .relaxed)
            // A query that nobody helps does everything itself, so a helper may be cancelled.
            workers.submit(.unbounded(.reads), work) { [self] in count.wrappingSubtract(1, ordering: .relaxed) }
        }
    }
}
