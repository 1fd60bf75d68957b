import CairnBase
import CairnProtocol

/// Where a ``ClusterController`` runs, and what the operator has chosen.
package struct ControlSettings: Sendable {
    package var node: NodeID
    /// The place of the controller's event loop among those of the node. The first loop acts for the whole node.
    package var loop = 0
    package var loopCount = 1
    /// When the process started, by the monotonic clock.
    package var startedAt: UInt64 = 0
    /// The time between two ticks. The controller counts its intervals in ticks, so a simulation can shorten them all.
    package var tickNanoseconds: UInt64 = 1_000_000_000
    /// For how long a node may be silent before its replicas are rebuilt elsewhere; 0 for ever.
    package var lostAfterNanoseconds: UInt64 = 0
    /// The size of its tables above which a collection is sharded; 0 shards none by size.
    package var shardAtBytes: UInt64 = 0
    package var protections: Set<Protection> = []

    package init(node: NodeID) { self.node = node }

    /// Whether the node's replica of `group` lives on this loop.
    func hosts(_ group: GroupID) -> Bool { Int(group.rawValue) % loopCount == loop }

    func ticks(_ count: UInt64) -> UInt64 { count * tickNanoseconds }
}
