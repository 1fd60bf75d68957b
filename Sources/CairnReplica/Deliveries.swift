import CairnScheduling
import DequeModule

/// Work that waits for a replica's next flush: answers that become due while the host is at work, and the next steps of
/// work whose completions would else recurse.
final class Deliveries {
    private let clock: any Scheduler
    private var queue: Deque<() -> Void> = []

    init(_ clock: any Scheduler) { self.clock = clock }

    var isEmpty: Bool { queue.isEmpty }

    func append(_ work: @escaping () -> Void) { queue.append(work) }

    func runSlice() {
        guard !queue.isEmpty else { return }
        let began = clock.nanoseconds
        while let work = queue.popFirst() {
            work()
            guard clock.hasFlushTime(since: began) else { return }
        }
    }

    /// For a replica that gets no flush any more.
    func runAll() {
        while let work = queue.popFirst() { work() }
    }
}
