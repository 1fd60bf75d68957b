import CairnBase
import CairnProtocol

/// What one event loop of a node knows of the cluster at one moment.
struct NodeReport {
    /// By the monotonic clock, in nanoseconds.
    var now: UInt64
    var layout: ClusterLayout
    var levels: ClusterLevel
    var peers: [NodeID: PeerReport] = [:]
    /// The index rules that all nodes had when they last answered, as the node's disk remembers; nil if they differed.
    var sharedIndexRules: String?
    /// Whether the meta group is led on this loop.
    var leadsMeta = false
}

/// The state of the replicas on one event loop, as far as the controller acts on it.
struct ReplicaReport {
    /// The groups whose replicas here do not lead.
    var followers: [GroupID] = []
    /// The groups that belong on other nodes, and go on without their replicas here.
    var movedAway: [GroupID] = []
    /// The groups whose replicas here have lost their logs, and are no voters any more.
    var released: [GroupID] = []
    /// The groups whose leaders here hold transactions that no router will finish or forget.
    var needTransactionRecovery: [GroupID] = []
    /// Whether there are retired replicas, and the shared log has durably forgotten them.
    var canDeleteRetired = false
    /// Whether the last attempt to open the replicas of the layout failed.
    var isIncomplete = false
}

/// What a node has heard from a peer since its own start. Each part is nil until the peer has told it.
package struct PeerReport: Sendable {
    /// When the peer last sent anything, by the monotonic clock.
    package var lastHeard: UInt64?
    /// The version of the rules by which the peer makes index keys.
    package var indexRules: String?
    package var protections: Set<Protection>?

    package init(lastHeard: UInt64? = nil, indexRules: String? = nil, protections: Set<Protection>? = nil) {
        self.lastHeard = lastHeard
        self.indexRules = indexRules
        self.protections = protections
    }
}

/// A collection that lives in one group and is above ``ControlSettings/shardAtBytes``.
struct OutgrownCollection {
    var descriptor: CollectionDescriptor
    var tableBytes: UInt64
    /// Shows a bulk load better than `tableBytes`, which grow by leaps and shrink in compactions.
    var documentBytes: UInt64
}
