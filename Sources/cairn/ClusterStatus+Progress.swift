import CairnBase
import CairnClient
import CairnRaft
import CairnReplication
import CairnRouter

// What is, beside what is planned.
extension ClusterStatus {
    /// The nodes that answer and lack some of what they are to hold.
    ///
    /// - Parameter earlier: the status of a moment ago. While clients write, no follower has the very last entry.
    func nodesCatchingUp(since earlier: ClusterStatus?) -> [UInt64] {
        nodes.filter { $0.reply != nil }.map(\.id).filter { node in
            let id = NodeID(rawValue: node)
            return layout.node(id)?.isAwaited == true
                || zip(groups, layout.groups).contains { group, planned in
                    guard planned.voters.contains(id) else { return false }
                    guard let lag = group.lag[node], group.voters.contains(node) else { return true }
                    let wanted = earlier?.groups.first { $0.id == group.id }?.commitIndex ?? group.commitIndex
                    return group.commitIndex - lag < wanted
                }
        }
    }

    /// How many groups have their votes where they belong.
    var placedGroups: Int {
        zip(groups, layout.groups).count { Set($0.voters) == Set($1.voters.map(\.rawValue)) }
    }

    /// Says so when groups have fewer copies than the nodes would allow.
    func warningOfFewCopies(address: String) -> String? {
        let active = layout.nodes.count { $0.state == .active }
        let few = groups.filter { $0.leader != nil && $0.voters.count < min(active, max(layout.replicas, 3)) }
        guard let least = few.map(\.voters.count).min() else { return nil }
        let advice =
            if layout.replicas >= 3 { "more are being made" } else if active < 3 {
                "add a third node"
            } else { "make three: cairn cluster replicas 3 \(address)" }
        return "warning: \(few.count) of \(groupCount) groups have "
            + (least == 1 ? "one copy, so losing a node loses data" : "\(least) copies only") + "; \(advice)"
    }
}
