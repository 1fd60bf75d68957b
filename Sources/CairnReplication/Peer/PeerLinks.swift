import CairnBase
import CairnRaft

/// A host's links to its peers: the frames that gather for each, and the signs of life that go both ways.
///
/// Each host shows itself to every other one once a heartbeat interval (``NodeSign``), whatever the number of groups.
/// A peer that is not heard of for an election timeout is *absent*. The time of a host that was stopped counts only in
/// part, as in the core: signs may be waiting in its sockets.
final class PeerLinks {
    private struct Link {
        let peer: NodeID
        var watch: PeerWatch
        var raft: FrameBuilder
        var bulk: FrameBuilder
    }

    /// Whether all peers can read the promise in an answer to a heartbeat. Older ones would refuse the frame.
    var peersReadPromises = true
    private(set) var absent: [NodeID] = []

    private let node: NodeID
    private let cluster: UInt64
    private let transport: any PeerTransport
    private let timeout: UInt64
    private let signInterval: UInt64
    private var links: [Link] = []
    /// The clock by which peers are waited for.
    private var patience: UInt64 = 0
    private var sign: NodeSign
    private var nextSign: UInt64 = 0

    /// - Parameter hostNumber: see ``NodeSign/host``.
    init(node: NodeID, hostNumber: UInt64, transport: any PeerTransport, options: GroupHostOptions) {
        self.node = node
        self.transport = transport
        cluster = options.cluster
        timeout = options.raft.electionTimeout.nanoseconds
        signInterval = options.raft.heartbeatInterval.nanoseconds
        sign = NodeSign(host: hostNumber, resignations: 0)
    }

    var peers: [NodeID] { links.map(\.peer) }

    func contains(_ peer: NodeID) -> Bool { position(of: peer) != nil }

    func add(_ peer: NodeID) {
        guard peer != node, !GroupHost.nobody.contains(peer), !contains(peer) else { return }
        links.append(
            Link(
                peer: peer, watch: PeerWatch(since: patience),
                raft: FrameBuilder(cluster: cluster, node: node, peer: peer, channel: .raft),
                bulk: FrameBuilder(cluster: cluster, node: node, peer: peer, channel: .bulk)))
    }

    func keepOnly(_ peers: Set<NodeID>) { links.removeAll { !peers.contains($0.peer) } }

    // MARK: Messages

    func send(_ message: Message, of group: GroupID) {
        guard let link = position(of: message.to) else { return }
        var message = message
        if !peersReadPromises, case .heartbeatResponse(var response) = message.kind {
            response.promise = 0
            message.kind = .heartbeatResponse(response)
        }
        links[link].raft.add(message, of: group, to: transport)
    }

    func send(_ message: SnapshotMessage, to peer: NodeID, of group: GroupID) {
        guard let link = position(of: peer) else { return }
        links[link].bulk.add(group: group, byteCount: message.byteCountHint, to: transport) { frame in
            message.append(to: &frame)
        }
    }

    /// Sends the frames that have gathered.
    func finishFrames() {
        for link in links.indices {
            links[link].raft.finish(transport)
            links[link].bulk.finish(transport)
        }
    }

    // MARK: Signs of life

    /// Sends this host's sign when it is due.
    ///
    /// - Returns: whether ``absent`` has changed.
    func tick(now: UInt64, elapsed: UInt64) -> Bool {
        patience += min(elapsed, timeout / 2)
        if now >= nextSign {
            nextSign = now + signInterval
            for link in links.indices {
                links[link].raft.add(group: .node, byteCount: NodeSign.byteCount, to: transport, sign.append)
            }
        }
        let silent = links.filter { $0.watch.isSilent(at: patience, timeout: timeout) }.map(\.peer)
        return exchange(&absent, with: silent) != silent
    }

    /// Notes that a replica here does not lead any more and knows of nobody who does. Its followers may be quiet.
    func noteResignation() { sign.resignations += 1 }

    /// Takes a peer's sign; true when what that peer vouched for before may not hold any more.
    func take(_ sign: NodeSign, from peer: NodeID) -> Bool {
        position(of: peer).map { links[$0].watch.take(sign, at: patience) } ?? false
    }

    /// Takes a peer's ``BusySign``; false when its election grace is used up.
    func takeBusySign(from peer: NodeID) -> Bool {
        position(of: peer).map { links[$0].watch.excuse(at: patience, timeout: timeout) } ?? false
    }

    private func position(of peer: NodeID) -> Int? { links.firstIndex { $0.peer == peer } }
}
