import CairnBase
import CairnProtocol

/// What a router has learned from earlier reads about the ways that are worth a try; see ``ReadRoute``.
struct ReadMemory {
    var joint = JointReads()
    /// Joint reads fail where they turn out too long.
    var short = AttemptBackoff<ReadShape>()
    /// Reads of several groups without an agreed version fail where the groups' moments differ.
    var settled = AttemptBackoff<CollectionID>()

    mutating func note(_ outcome: ReadRoute.Outcome, ofJoint request: GroupRequest, now: UInt64) {
        switch outcome {
        case .nodeFailed: joint.doubt(now: now)
        case .answered, .tooLong: short.note(succeeded: outcome == .answered, ReadShape(request))
        case .refused, .momentsDiffer, .quotasTooSmall: break
        }
    }
}

/// Which node is asked for several groups together, and when none is.
struct JointReads {
    /// Until when nobody is asked, because somebody could not answer.
    private var pausedUntil: UInt64 = 0
    private var choice: (layout: UInt64, groups: [GroupID], node: NodeID?)?

    private static let pauseNanoseconds: UInt64 = 1_000_000_000

    func mayTry(now: UInt64) -> Bool { now >= pausedUntil }

    /// The node could not answer: after a while another one is asked, if there is one.
    mutating func doubt(now: UInt64) {
        pausedUntil = now + Self.pauseNanoseconds
        choice = nil
    }

    /// A node that is to have replicas of all groups: the router's own, if it is one, else always the same, because
    /// requests that come together cost less.
    mutating func node(
        with groups: [GroupID], in layout: ClusterLayout, own: NodeID?, random: () -> UInt64
    ) -> NodeID? {
        if let choice, choice.layout == layout.version, choice.groups == groups { return choice.node }
        var nodes = layout.nodes.filter { $0.state == .active }.map(\.id)
        for group in groups {
            let voters = layout.group(group)?.voters ?? []
            nodes.removeAll { !voters.contains($0) }
        }
        let node =
            if let own, nodes.contains(own) { own } else {
                nodes.isEmpty ? nil : nodes[Int(random() % UInt64(nodes.count))]
            }
        choice = (layout.version, groups, node)
        return node
    }
}
