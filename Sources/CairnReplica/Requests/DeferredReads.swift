import CairnBase
import CairnProtocol
import CairnScheduling

/// The reads that wait for a later iteration of the loop, and the collections whose reads are likely to have to.
///
/// Together they have one place among the loop's yielded work, however many they are.
final class DeferredReads {
    private static let slowNanoseconds: UInt64 = 5_000_000
    private static let slowMemoryNanoseconds: UInt64 = 5_000_000_000

    private let clock: any Scheduler
    private var queue = FairQueue<CollectionID, (completion: GroupCompletion, resume: () -> Void)>()
    private var isScheduled = false
    /// When a read of each collection last took long on the loop.
    private var slowAt: [CollectionID: UInt64] = [:]

    init(_ clock: any Scheduler) { self.clock = clock }

    var isEmpty: Bool { queue.isEmpty }

    /// Notes what a read that was answered at once took of the loop.
    func noteRead(of collection: CollectionID, from began: UInt64, to ended: UInt64) {
        if ended &- began > Self.slowNanoseconds { slowAt[collection] = ended }
    }

    /// Whether the iteration has no time for a read of the collection. Many may ask for large documents at once, and
    /// quick reads of other collections are not to wait behind them.
    func mustDefer(_ collection: CollectionID) -> Bool {
        guard !slowAt.isEmpty, let last = slowAt[collection] else { return false }
        if clock.nanoseconds &- last < Self.slowMemoryNanoseconds { return clock.isSliceSpent }
        slowAt[collection] = nil
        return false
    }

    /// Calls `resume` in a later iteration, or `completion` if the reads are dismissed before.
    func append(to collection: CollectionID, _ completion: @escaping GroupCompletion, resume: @escaping () -> Void) {
        queue.append((completion, resume), to: collection)
        schedule()
    }

    func dismissAll(_ failure: GroupFailure) {
        for read in exchange(&queue, with: FairQueue()).elements { read.completion(.failure(failure)) }
    }

    private func schedule() {
        guard !isScheduled, !queue.isEmpty else { return }
        isScheduled = true
        clock.yield { [weak self] in self?.runSlice() }
    }

    private func runSlice() {
        while let read = queue.popNext(now: clock.nanoseconds) {
            read.resume()
            if clock.isSliceSpent { break }
        }
        isScheduled = false
        schedule()
    }
}
