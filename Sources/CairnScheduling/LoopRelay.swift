import DequeModule
import Dispatch
import NIOCore
import Synchronization

/// A thread of normal priority that gives tasks to event loops for threads of low priority.
///
/// NIO holds a lock while it wakes a loop, and the loop takes the processor from a waker of low priority at once.
/// Until that thread runs again, behind all other long queries, the log's thread could not tell the loop of a sync.
final class LoopRelay: Sendable {
    /// To be asked for first at normal priority, which its thread inherits.
    static let shared = LoopRelay()

    /// One for each thread that waits in ``execute(on:_:)``.
    private let deliveries = Mutex<Deque<@Sendable () -> Void>>([])
    private let arrivals = DispatchSemaphore(value: 0)

    private init() {
        DispatchQueue(label: "cairn.relay").async { [self] in
            while true {
                arrivals.wait()
                deliveries.withLock { $0.popFirst() }?()
            }
        }
    }

    /// Returns when the loop has the task, so that none comes after its thread pool has been shut down.
    func execute(on eventLoop: any EventLoop, _ task: @escaping @Sendable () -> Void) {
        let delivered = DispatchSemaphore(value: 0)
        let delivery: @Sendable () -> Void = {
            eventLoop.execute(task)
            delivered.signal()
        }
        deliveries.withLock { $0.append(delivery) }
        arrivals.signal()
        delivered.wait()
    }
}
