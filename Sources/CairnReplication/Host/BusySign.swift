import CairnBase
import CairnRaft

/// What a node says in the place of a host whose loop is held: that it lives, and that its peers are to wait.
///
/// It travels under the number ``GroupID/node`` and is its kind alone (u8, 2). A node that does not know the kind
/// refuses the frame and goes on.
public enum BusySign {
    static let kind: UInt8 = 2

    /// Sends one in a frame of its own. It needs nothing of the host, so any thread may.
    public static func send(from node: NodeID, to peer: NodeID, cluster: UInt64, over transport: any PeerTransport) {
        var builder = FrameBuilder(cluster: cluster, node: node, peer: peer, channel: .raft)
        builder.add(group: .node, byteCount: 1, to: transport) { $0.append(kind) }
        builder.finish(transport)
    }
}
