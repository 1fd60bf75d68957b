import CairnDatabase
import NIOCore
import NIOPosix
import Synchronization

/// The threads for long queries as helpers of one that is under way: as many as there are cores beside its own, whoever
/// they help.
final class LongQueryHelpers: QueryHelpers {
    private let threads: NIOThreadPool
    /// Helpers that are at work, or about to be.
    private let count = Atomic(0)

    init(_ threads: NIOThreadPool) { self.threads = threads }

    func help(_ work: @escaping @Sendable () -> Void) {
        while count.load(ordering: .relaxed) < System.coreCount - 1 {
            count.wrappingAdd(1, ordering: .relaxed)
            threads.submit { [self] state in
                defer { count.wrappingSubtract(1, ordering: .relaxed) }
                // A query that nobody helps does everything itself.
                guard state == .active else { return }
                LowPriority.longWork.run(work)
            }
        }
    }
}
