import CairnBase
import CairnProtocol

/// What the evaluations of one request have settled, so that it gets to its end however often it has to wait.
public struct RequestRetryState: Sendable {
    /// The applied version when the request came. What was acknowledged by then is staged at or below it.
    var arrival: Version?
    /// The version that the request reads at, once that is chosen.
    var version: Version?
    /// Identifies what the group holds of the request's transaction; 0 for nothing.
    var workspace: UInt64 = 0
    /// Until when a transaction's first statement waits for a lock, by the monotonic clock in milliseconds.
    public internal(set) var patienceEnd: UInt64?
    /// True if the request's ``PreparedWrite`` is void. Whoever holds that clears both.
    public var startsOver = false

    public init() {}

    /// What the answer says of the request's transaction.
    public func mark(answering mark: TransactionMark) -> TransactionMark {
        TransactionMark(mark.id, snapshot: version, workspace: workspace)
    }
}
