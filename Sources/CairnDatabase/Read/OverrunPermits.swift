import Synchronization

/// How many short reads of a node may go on where they are when they have used up their steps.
///
/// To begin anew among the long queries doubles the time of a query that was nearly done. So a few may overrun, and the
/// other threads stay free for what is short.
public final class OverrunPermits: Sendable {
    private let free: Mutex<Int>

    public init(_ count: Int) { free = Mutex(count) }

    func take() -> Bool {
        free.withLock { free in
            guard free > 0 else { return false }
            free -= 1
            return true
        }
    }

    func giveBack() { free.withLock { $0 += 1 } }
}
