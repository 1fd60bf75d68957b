import CairnBase
import CairnRaft

/// Replicas that lost what they had acknowledged: they stay out, have themselves removed, and join anew.
///
/// The host asks all peers to be taken out; the group's leader removes the node from the voters and says so. Then the
/// group is among ``GroupHost/releasedGroups``: its owner calls ``GroupHost/remove(_:)``, which puts on record that the
/// replica will join, deletes the files once the log has forgotten the group, and makes a newcomer
/// (``ReplicaFolders/prepare(_:isNew:)``), which the leader takes in as it does any other.
///
/// The damage stays on record until then, so that a restart at any point begins where this one ended.
struct LostReplicas {
    private struct Lost {
        let log: GroupLog
        /// Names the request, so that no answer to an earlier one is taken for its answer.
        let request: UInt64
        var nextRequest: UInt64
        /// True once the leader has said that the group goes on without this replica.
        var isReleased = false
    }

    private var lost: [GroupID: Lost] = [:]

    var released: [GroupID] { lost.filter(\.value.isReleased).keys.sorted() }

    /// The log of a group whose replica is lost; nil for any other.
    func log(of group: GroupID) -> GroupLog? { lost.isEmpty ? nil : lost[group]?.log }

    mutating func add(_ group: GroupID, log: GroupLog, request: @autoclosure () -> UInt64, now: UInt64) {
        if lost[group] == nil { lost[group] = Lost(log: log, request: request(), nextRequest: now) }
    }

    mutating func remove(_ group: GroupID) { lost[group] = nil }

    /// The requests for removal that are to go to all peers now; each is due again after `interval`.
    mutating func takeDueRequests(now: UInt64, interval: UInt64) -> [(group: GroupID, request: UInt64)] {
        let due = lost.filter { !$0.value.isReleased && now >= $0.value.nextRequest }.keys.sorted()
        for group in due { lost[group]!.nextRequest = now + interval }
        return due.map { ($0, lost[$0]!.request) }
    }

    /// Takes what a peer says to a lost replica. Only that the group goes on without it is of interest.
    mutating func take(_ message: PeerMessage, to node: NodeID) throws(PeerCodecError) {
        guard let kind = message.bytes.first, kind < SnapshotMessage.firstKind else { return }
        let decoded = try RaftMessageCodec.decode(message.bytes, from: message.sender, to: node)
        guard case .released(let request) = decoded.kind, request == lost[message.group]?.request else { return }
        lost[message.group]?.isReleased = true
    }
}
