import CairnBase
import CairnProtocol

/// Where a router believes each group's leader to be.
///
/// A belief costs nothing but a detour when it is wrong: the node that is asked refuses, and says who leads if it
/// knows.
struct LeaderHints {
    /// Whom to try, in this order: where the replicas belong, and then the others, because a group may still be on its
    /// way.
    private var candidates: [GroupID: [NodeID]] = [:]
    private var believed: [GroupID: NodeID] = [:]
    /// Whose turn it was last. Hints do not move it: a replica that was left behind names the same former leader for
    /// ever, and going on from that one could lead back to it without passing the others.
    private var tried: [GroupID: NodeID] = [:]

    init(layout: ClusterLayout) { adopt(layout) }

    /// Takes a newer layout; what is believed of groups whose leader is still in the cluster stays.
    mutating func adopt(_ layout: ClusterLayout) {
        let nodes = layout.nodes.map(\.id)
        for group in layout.groups {
            candidates[group.id] = group.voters + nodes.filter { !group.voters.contains($0) }
            if let leader = believed[group.id], nodes.contains(leader) { continue }
            believed[group.id] = group.preferredLeader
        }
    }

    /// Whom to ask next.
    func node(leading group: GroupID) -> NodeID? {
        believed[group]
    }

    mutating func note(leader: NodeID, of group: GroupID) {
        guard believed[group] != leader, candidates[group]?.contains(leader) == true else { return }
        believed[group] = leader
    }

    /// The node did not lead, or did not answer: the next in turn, unless someone else is believed in by now.
    mutating func doubt(_ node: NodeID, of group: GroupID) {
        guard believed[group] == node, let candidates = candidates[group], !candidates.isEmpty else { return }
        var position = candidates.firstIndex(of: tried[group] ?? node).map { $0 + 1 } ?? 0
        if candidates[position % candidates.count] == node { position += 1 }
        tried[group] = candidates[position % candidates.count]
        believed[group] = tried[group]
    }
}
