import CairnBSON
import CairnBase
import CairnDatabase
import CairnProtocol
import CairnScheduling

/// Deletes the old results of retryable writes, and old sessions. What a pass cannot do is left to the next.
final class SessionExpiry {
    private static let sleepNanoseconds: UInt64 = 60_000_000_000

    private let replica: ReplicaContext
    private let intake: RequestIntake
    /// When the next pass begins, by the monotonic clock.
    private var startsAt: UInt64 = 0

    init(_ replica: ReplicaContext, _ intake: RequestIntake) { (self.replica, self.intake) = (replica, intake) }

    func tick() {
        guard replica.database.isLeading, case let now = replica.clock.nanoseconds, now >= startsAt else { return }
        startsAt = now + Self.sleepNanoseconds
        runStep(resume: nil)
    }

    private func runStep(resume: Binary?) {
        let now = replica.clock.wallMilliseconds
        let body = ExpireSessionsBody(
            resultsBefore: now - replica.options.sessionResultsMilliseconds,
            sessionsBefore: now - replica.options.sessionMilliseconds, resume: resume)
        intake.start(GroupRequest(.expireSessions, collection: .system, body: body.document)) { [weak self] result in
            guard case .success(let reply) = result, let next = ExpireSessionsReply(reply.body).resume else { return }
            self?.replica.deliveries.append { [weak self] in self?.runStep(resume: next) }
        }
    }
}
