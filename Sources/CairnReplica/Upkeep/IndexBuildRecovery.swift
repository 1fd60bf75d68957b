import CairnBSON
import CairnBase
import CairnDatabase
import CairnProtocol
import CairnScheduling

/// Finishes the indexes whose routers are gone.
///
/// The router that was told to make an index fills it, step by step. When that router dies, the leader of each group
/// goes on: the index is in the catalog, clients see it, and writes maintain it already. Both may build for a while; a
/// step that is done twice changes nothing.
final class IndexBuildRecovery {
    private struct Index: Hashable {
        let collection: CollectionID
        let id: IndexID
    }

    /// How long an index waits for its router before the leader takes over, and after a failure before it tries again.
    private static let timeoutNanoseconds: UInt64 = 10_000_000_000

    private let replica: ReplicaContext
    private let intake: RequestIntake
    /// Since when each unfinished index has waited for a step, by the monotonic clock.
    private var waitingSince: [Index: UInt64] = [:]
    /// True while a step of the leader's own has no answer.
    private var isRunning = false

    init(_ replica: ReplicaContext, _ intake: RequestIntake) { (self.replica, self.intake) = (replica, intake) }

    /// To be called for every step that a router asks for.
    func noteStep(_ request: GroupRequest) {
        guard let id = BuildIndexBody(request.body).index else { return }
        waitingSince[Index(collection: request.collection, id: id)] = replica.clock.nanoseconds
    }

    func tick() {
        let former = exchange(&waitingSince, with: [:])
        guard replica.database.isLeading else { return }
        let now = replica.clock.nanoseconds
        var overdue: (index: Index, epoch: UInt64)?
        for (collection, epoch, id) in replica.database.catalog.unfinishedIndexes {
            let index = Index(collection: collection, id: id)
            let since = former[index] ?? now
            waitingSince[index] = since
            if overdue == nil, now - since >= Self.timeoutNanoseconds { overdue = (index, epoch) }
        }
        if let overdue { runStep(of: overdue.index, epoch: overdue.epoch, resume: nil) }
    }

    private func runStep(of index: Index, epoch: UInt64, resume: Binary?) {
        guard replica.database.isLeading, !isRunning else { return }
        isRunning = true
        let body = BuildIndexBody(index: index.id, resume: resume).document
        let request = GroupRequest(.buildIndex, collection: index.collection, epoch: epoch, body: body)
        intake.start(request) { [weak self] result in
            guard let self else { return }
            isRunning = false
            if case .success(let reply) = result, let next = StepReply(reply.body).resume {
                replica.deliveries.append { [weak self] in self?.runStep(of: index, epoch: epoch, resume: next) }
            } else {
                // Finished, or not possible now: duplicates under a unique index, a new epoch, another leader.
                waitingSince[index] = replica.clock.nanoseconds
            }
        }
    }
}
