import CairnBase
import CairnProtocol

/// What a router has learned from earlier reads about the ways that are worth a try; see ``ReadRoute``.
struct ReadMemory {
    var joint = JointReads()
    var settled = SettledScans()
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

/// Where it is worth a try to read several groups without an agreement on the version.
struct SettledScans {
    private struct Misses {
        /// How often in a row it failed.
        var count: Int
        /// How many scans go by before the next try.
        var pause: Int
    }

    private var misses: [CollectionID: Misses] = [:]
    private static let collectionsMax = 1_000
    private static let pauseMax = 64

    /// Whether the next scan of the collection is to be tried so. Counts it.
    mutating func mayTry(_ collection: CollectionID) -> Bool {
        guard let pause = misses[collection]?.pause, pause > 0 else { return true }
        misses[collection]!.pause = pause - 1
        return false
    }

    mutating func note(_ succeeded: Bool, _ collection: CollectionID) {
        if succeeded {
            if !misses.isEmpty { misses[collection] = nil }
            return
        }
        if misses.count >= Self.collectionsMax { misses = [:] }
        let count = min((misses[collection]?.count ?? 0) + 1, 16)
        // Once may be for want of a promise, which comes with the agreement.
        misses[collection] = Misses(count: count, pause: min(1 << (count - 1), Self.pauseMax) - 1)
    }
}
