import CairnDatabase
import CairnProtocol

/// A request that has no answer yet, and whom to answer. An object, because it moves from queue to queue.
final class PendingRequest {
    let request: GroupRequest
    let byteCount: Int
    /// When the sender stops waiting, by the monotonic clock; nil for never.
    let deadline: UInt64?
    let completion: GroupCompletion
    /// What was found out about a write, for its next evaluation.
    var prepared: PreparedWrite?
    var retry = RequestRetryState()
    /// The last proposal in which it has written; 0 for none.
    var wroteAt: TipPosition = 0
    /// Whether nobody waits for the answer any more.
    var isInterrupted = false
    /// Its place in the queue for the reservation, which it keeps until it has written something; 0 for none.
    var place: UInt64 = 0

    init(_ request: GroupRequest, _ now: UInt64, _ completion: @escaping GroupCompletion) {
        self.request = request
        self.completion = completion
        byteCount = request.documents.reduce(request.body.byteCount + 128) { $0 + $1.byteCount }
        deadline = request.budgetMilliseconds == 0 ? nil : now + UInt64(request.budgetMilliseconds) * 1_000_000
    }

    /// Whether a slice of it is written, so that another leader must not think that nothing was done.
    var isBegun: Bool { prepared?.isBegun == true }

    func isLate(at now: UInt64) -> Bool { deadline.map { $0 < now } ?? false }
}
