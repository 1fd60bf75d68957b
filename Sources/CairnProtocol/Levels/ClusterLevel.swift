import CairnBase

/// One node's part in raising the cluster's level: it hears offers, and says when the level may rise.
///
/// The level rises to what all nodes know, or to what a peer has risen to already. It never sinks, so nodes need no
/// vote to agree on it. A node that is lost is not waited for: if it comes back too old, it is turned away.
///
/// - Invariant: ``level`` never decreases, and is one that this node knows.
public struct ClusterLevel: Sendable {
    /// Why two nodes cannot work together. The sentence is about the peer.
    public struct Mismatch: Error, Hashable, Sendable {
        public let reason: String
    }

    public let node: NodeID
    /// What this node tells its peers.
    public private(set) var offer: LevelOffer
    private var peers: [NodeID: LevelOffer] = [:]

    /// - Parameter level: what the node's disk remembers.
    public init(node: NodeID, known: ClosedRange<Level>, level: Level, release: String) {
        precondition(level <= known.upperBound, "a folder at level \(level) was opened at \(known.upperBound)")
        self.node = node
        offer = LevelOffer(known: known, cluster: level, release: release)
    }

    public var level: Level { offer.cluster }

    /// Takes in a peer's offer, in place of its last one.
    ///
    /// - Throws: when no level suits both nodes and the cluster.
    public mutating func hear(_ theirs: LevelOffer, from peer: NodeID) throws(Mismatch) {
        peers[peer] = nil
        let name = "node \(peer.rawValue) (\(theirs.release.map { "Cairn \($0)" } ?? "a release that names no level"))"
        let needed = max(level, offer.known.lowerBound)
        guard theirs.known.upperBound >= needed else {
            let advice =
                theirs.known.upperBound < offer.known.lowerBound
                ? "such a release cannot be upgraded node by node: stop all nodes, upgrade them, and start them"
                : "upgrade node \(peer.rawValue), or raise its node.level"
            throw Mismatch(
                reason:
                    "\(name) is too old: it knows levels up to \(theirs.known.upperBound), and node \(node.rawValue) "
                    + "needs level \(needed); \(advice)")
        }
        let asked = max(theirs.cluster, theirs.known.lowerBound)
        guard asked <= offer.known.upperBound else {
            throw Mismatch(
                reason: "\(name) is too new: it needs level \(asked), and node \(node.rawValue) knows levels up to "
                    + "\(offer.known.upperBound); upgrade node \(node.rawValue), or raise its node.level")
        }
        peers[peer] = theirs
    }

    /// The level at which this node speaks with a peer: the older of their two newest. Nil before its offer.
    public func agreed(with peer: NodeID) -> Level? {
        peers[peer].map { min($0.known.upperBound, offer.known.upperBound) }
    }

    /// The level to rise to; nil while it stays. Put it on the disk first, and then call ``rise(to:)``.
    ///
    /// - Parameter hasDialed: whether the nodes that run have had the time to make their offers. From then on a new
    ///   cluster does not wait for those that have yet to start: they hold nothing, and its first collections would
    ///   lack what the level brings.
    public func next(in layout: ClusterLayout, hasDialed: Bool = false) -> Level? {
        var others = layout.nodes.filter { $0.id != node && $0.state != .lost }
        if hasDialed, isNew(layout) { others.removeAll { peers[$0.id] == nil } }
        let knownToAll = others.reduce(offer.known.upperBound) { min($0, agreed(with: $1.id) ?? .first) }
        let reached = peers.values.reduce(knownToAll) { max($0, $1.cluster) }
        return reached > level ? reached : nil
    }

    /// Whether a majority of the meta group is heard, and no node has ever risen. A single node with an empty disk may
    /// belong to an old cluster.
    private func isNew(_ layout: ClusterLayout) -> Bool {
        guard level == .first, !peers.isEmpty, peers.values.allSatisfy({ $0.cluster == .first }) else { return false }
        let voters = layout.group(.meta)?.voters ?? []
        return 2 * voters.count { $0 == node || peers[$0] != nil } > voters.count
    }

    public mutating func rise(to level: Level) {
        precondition(level <= offer.known.upperBound, "level \(level) is not known here")
        offer.cluster = max(offer.cluster, level)
    }
}
