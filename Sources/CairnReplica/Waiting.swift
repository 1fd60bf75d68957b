import CairnDatabase

/// A request and whom to answer. An object, because it goes from hand to hand and refers to much.
final class Waiting {
    let request: GroupRequest
    let byteCount: Int
    let arrivedAt: UInt64
    /// When the sender stops waiting, by the monotonic clock; nil for never.
    let deadline: UInt64?
    let completion: (Result<GroupReply, GroupFailure>) -> Void
    /// What was found out about a write, for its next evaluation.
    var prepared: PreparedWrite?
    var course = Course()
    /// The last proposal in which it has written; 0 for none.
    var wroteAt: TipPosition = 0
    /// Whether nobody waits for the answer any more.
    var isInterrupted = false
    /// Whether it counts among the loop's large writes.
    var isLarge = false
    /// Its place among those that wait for room, which it keeps until it has written something; 0 for none.
    var place: UInt64 = 0
    /// When it sent the pieces that it waits for.
    var sentPiecesAt: UInt64?

    init(
        _ request: GroupRequest, _ now: UInt64, _ completion: @escaping (Result<GroupReply, GroupFailure>) -> Void
    ) {
        self.request = request
        self.completion = completion
        arrivedAt = now
        byteCount = request.documents.reduce(request.body.byteCount + 128) { $0 + $1.byteCount }
        deadline = request.budgetMilliseconds == 0 ? nil : now + UInt64(request.budgetMilliseconds) * 1_000_000
    }

    /// Whether a share of it is written, so that another leader must not think that nothing was done.
    var isBegun: Bool { prepared?.isBegun == true }

    /// Whether a third of its time is over. It would rather be a burden to others than fail.
    func isInHurry(at now: UInt64) -> Bool { isLate(at: now &+ UInt64(request.budgetMilliseconds) * 2_000_000 / 3) }

    func isLate(at now: UInt64) -> Bool { deadline.map { $0 < now } ?? false }
}
