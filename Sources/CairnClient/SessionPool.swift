import CairnBSON
import Synchronization

/// A client's logical sessions, for retryable writes and for transactions.
///
/// Nodes recognise a repeated write or commit by its session and number, and so apply it once.
final class SessionPool: Sendable {
    struct Session {
        let id: Binary
        /// The `txnNumber` of the operation that has the session.
        let number: Int64
    }

    private let idle = Mutex<[Session]>([])
    private let time = Mutex(Timestamp(rawValue: 0))

    /// A session with a number that it has not had yet. It belongs to one operation until ``giveBack(_:)``.
    func take() -> Session {
        if let last = idle.withLock({ $0.popLast() }) { return Session(id: last.id, number: last.number + 1) }
        return Session(id: Binary((0..<16).map { _ in UInt8.random(in: 0...255) }, subtype: .uuid), number: 1)
    }

    func giveBack(_ session: Session) { idle.withLock { $0.append(session) } }

    /// The newest time that nodes have named. A transaction that begins with it sees the transactions before it.
    var clusterTime: Timestamp { time.withLock { $0 } }

    func note(operationTime named: Timestamp) {
        // A time that is far ahead of a later answer came from a wrong clock.
        time.withLock { if named.rawValue > $0.rawValue || $0.seconds - named.seconds > 60 { $0 = named } }
    }
}
