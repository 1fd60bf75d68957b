import CairnBase
import CairnRaft

/// One group's replica on this node, as its host keeps it.
final class Replica {
    let group: GroupID
    let stateMachine: any ReplicatedStateMachine
    let log: GroupLog
    var preferredLeader: NodeID?
    /// Where the group's replicas belong; nil when nobody said, and they stay where they are.
    var wantedVoters: [NodeID]?
    /// Whether the members may not be those wanted; false once a leader saw that they are.
    var mayBeMisplaced = false
    var nextInquiry: UInt64 = 0
    var core: RaftCore
    /// As the state machine was last told.
    var role = ReplicaRole.follower(leader: nil)
    var isDirty = false
    /// Whether it has more to do than this turn of the loop has time for.
    var hasSpentSlice = false
    /// Whether that was so in its last turn.
    var isBehind = false
    /// Its place among the host's active replicas; nil while it is not one.
    var activePosition: Int?
    /// Why the replica stopped; the host leaves it alone then.
    var failure: ReplicationError?
    /// What is wrong with the tablet. With peers the replica is being rebuilt; alone it goes on with what can be read.
    var damage: ReplicationError?
    /// The last snapshot, if it was refused as damaged. It is the replica's trouble until that has got as far.
    var damagedSnapshot: (index: LogIndex, error: ReplicationError)?
    /// Whether anyone else takes part: alone, there is nobody to hand over to.
    var hasPeers: Bool

    /// Committed entries that the state machine found no room for, or is not ready for. No more come meanwhile.
    var unapplied: [Entry] = [] { didSet { core.setApplyingPaused(!unapplied.isEmpty) } }
    /// Whether it is room that those wait for.
    var lacksRoom = false
    var nextApplyAttempt: UInt64 = 0
    /// As the core said when it was last asked.
    var isQuorumShortOfSpace = false

    let reads = ReadIndexQueue()

    var senders: [SnapshotSender] = []
    /// Snapshots that wait for the tablet's flush.
    var comingSnapshots: [ComingSnapshot] = []
    /// Followers that were sent a snapshot and have not caught up since, and the bytes that it had.
    var refills: [NodeID: UInt64] = [:]
    /// Snapshots that failed and are reported to the core later, so that a broken receiver is not tried without a pause.
    var failedSnapshots: [(peer: NodeID, reportAt: UInt64)] = []
    /// Whether the core waits for the end of a snapshot that it has asked for.
    var owesSnapshot: Bool { !senders.isEmpty || !comingSnapshots.isEmpty || !failedSnapshots.isEmpty }
    var receiver: SnapshotReceiver?
    /// How the last incoming transfer ended, for a sender that did not hear it.
    var lastReceived: (transfer: SnapshotTransfer, outcome: SnapshotMessage.Outcome)?

    func sender(of transfer: SnapshotTransfer, to peer: NodeID) -> SnapshotSender? {
        senders.first { $0.transfer == transfer && $0.peer == peer }
    }

    func receiver(of transfer: SnapshotTransfer, from peer: NodeID) -> SnapshotReceiver? {
        receiver?.transfer == transfer && receiver?.sender == peer ? receiver : nil
    }

    /// Since when the preferred leader could take over, nil when it could not.
    var preferredReadySince: UInt64?
    var nextTransferAttempt: UInt64 = 0
    /// The pause after the next handover to the preferred leader, in ``GroupHostOptions/preferredLeaderNanoseconds``.
    /// One that fails has refused writes for a while, so it is short only at first, when somebody waits for a move.
    var handoverPause = Replica.handoverPauseMax
    static let handoverPauseMax: UInt64 = 4

    /// Whether the core has something to do. Asked through an exclusive access, which reads in place where a plain one
    /// would copy the core and count every reference in it.
    @inline(__always)
    var hasReady: Bool { Self.hasReady(&core) }

    @inline(__always)
    private static func hasReady(_ core: inout RaftCore) -> Bool { core.hasReady }

    /// Asked in place for the same reason.
    @inline(__always)
    func leaseReadIndex(now: UInt64) -> LogIndex? { Self.leaseReadIndex(&core, now) }

    @inline(__always)
    private static func leaseReadIndex(_ core: inout RaftCore, _ now: UInt64) -> LogIndex? {
        guard let index = core.leaseReadIndex(now: now) else { return nil }
        core.noteLeaseRead()
        return index
    }

    init(
        group: GroupID, stateMachine: any ReplicatedStateMachine, log: GroupLog, preferredLeader: NodeID?,
        core: RaftCore, hasPeers: Bool
    ) {
        self.group = group
        self.stateMachine = stateMachine
        self.log = log
        self.preferredLeader = preferredLeader
        self.core = core
        self.hasPeers = hasPeers
    }
}

/// Finds replicas by group: an array for the small numbers that groups have, a dictionary for others.
struct GroupIndex {
    private static let denseMax: UInt32 = 1 << 14
    private var dense: [Replica?] = []
    private var sparse: [GroupID: Replica] = [:]

    @inline(__always)
    subscript(group: GroupID) -> Replica? {
        let number = Int(group.rawValue)
        if number < dense.count { return dense[number] }
        return sparse.isEmpty ? nil : sparse[group]
    }

    mutating func remove(_ group: GroupID) {
        let number = Int(group.rawValue)
        if number < dense.count { dense[number] = nil } else { sparse[group] = nil }
    }

    mutating func insert(_ replica: Replica) {
        guard replica.group.rawValue < Self.denseMax else {
            sparse[replica.group] = replica
            return
        }
        let number = Int(replica.group.rawValue)
        while dense.count <= number { dense.append(nil) }
        dense[number] = replica
    }
}
