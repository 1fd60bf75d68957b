import CairnBSON
import CairnBase
import CairnDatabase
import CairnProtocol
import CairnRaft
import CairnReplication
import CairnScheduling

/// Whom to give the result of a request to a group.
typealias GroupCompletion = (Result<GroupReply, GroupFailure>) -> Void

/// What all parts of a ``DataGroup`` work with: the database, the loop, the role, and the places where work waits.
final class ReplicaContext {
    let group: GroupID
    let node: NodeID
    let options: DataGroupOptions
    let database: GroupDatabase
    let clock: any Scheduler
    /// Nil if nothing is offloaded.
    let workers: (any Workers)?
    let queues = WaitQueues()
    let deliveries: Deliveries
    let deferredReads: DeferredReads
    let watches: Watches
    weak var consensus: (any GroupConsensus)?
    var role: ReplicaRole = .follower(leader: nil)

    init(
        group: GroupID, node: NodeID, options: DataGroupOptions, database: GroupDatabase, clock: any Scheduler,
        workers: (any Workers)?
    ) {
        (self.group, self.node, self.options) = (group, node, options)
        (self.database, self.clock, self.workers) = (database, clock, workers)
        (deliveries, deferredReads) = (Deliveries(clock), DeferredReads(clock))
        watches = Watches(deliveries)
    }

    var appliedIndex: LogIndex { LogIndex(rawValue: database.appliedIndex) }

    /// The refusal of a request that has done nothing here, with a hint at the leader.
    var notLeader: GroupFailure {
        let leader = consensus?.leader(of: group)
        return .notLeader(hint: leader == node ? nil : leader)
    }

    /// The refusal of a new request on a follower. Wakes the group if it has fallen silent.
    func redirect() -> GroupFailure {
        consensus?.seekLeader(of: group)
        return notLeader
    }

    /// The failure of a request whose leader has stepped down. A write that has had a slice must not be repeated at the
    /// next leader as if nothing was done.
    func leadershipLost(by pending: PendingRequest) -> GroupFailure {
        pending.isBegun ? .outcomeUnknown(in: group) : notLeader
    }

    /// Why a write is refused while the nodes have that much free space; nil if it is not.
    ///
    /// The meta group's writes are few and small, and dropping a collection is one of them.
    func refusal(of operation: GroupOperation, freeSpace: WriteRoom) -> GroupFailure? {
        switch freeSpace {
        case .ample: nil
        case .moving: .notLeader(hint: nil)
        case .deletesOnly(let reason):
            group == .meta || !operation.takesRoom ? nil : .error(QueryError(.outOfDiskSpace, reason))
        case .none(let reason):
            // Others wait for the end of a staged transaction, and it takes no more space than its writes had.
            operation == .finish || operation == .outcome ? nil : .error(QueryError(.outOfDiskSpace, reason))
        }
    }

    /// Why a request that has waited is not to go on; nil while its sender still waits for it.
    func cancellation(of pending: PendingRequest) -> GroupFailure? {
        if pending.isInterrupted { return .error(QueryError(.interrupted, "operation was interrupted")) }
        guard pending.deadline != nil, pending.isLate(at: clock.nanoseconds) else { return nil }
        return .unavailable("the request waited too long for group \(group.rawValue)")
    }
}

extension GroupFailure {
    static var shuttingDown: GroupFailure { .unavailable("the node is shutting down") }

    static func outcomeUnknown(in group: GroupID) -> GroupFailure {
        .unavailable("group \(group.rawValue) lost its leader before the outcome was known")
    }
}
