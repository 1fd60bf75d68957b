import CairnBSON
import CairnBase
import CairnDatabase
import CairnProtocol
import CairnRaft
import CairnReplication
import CairnRouter
import CairnScheduling
import Logging
import NIOCore
import Synchronization

/// A node's outgoing connections: to each peer one for Raft and one for snapshots, shared by all loops, one for
/// requests from each loop, and one of the ``Watchdog``. Peers come and go with the layout.
final class PeerNetwork: Sendable {
    private struct Peer {
        let address: String
        let raft: PeerConnection
        let bulk: PeerConnection
        let watchdog: PeerConnection
        /// In the order of the loops.
        let requests: [PeerConnection]

        var all: [PeerConnection] { [raft, bulk, watchdog] + requests }
    }

    private let identity: NodeIdentity
    private let acquaintances: PeerAcquaintances
    private let run = UInt64.random(in: 0 ... .max)
    private let loops: [NodeLoop]
    private let watchdogLoop: any EventLoop
    private let barrier: PeerBarrier
    private let shared: NodeShared
    private let peers = Mutex<[NodeID: Peer]>([:])
    private let liveness: PeerLiveness
    let levels: NodeLevels

    init(storage: NodeStorage, loops: [NodeLoop], watchdog: Watchdog, barrier: PeerBarrier, shared: NodeShared) {
        identity = storage.identity
        acquaintances = storage.acquaintances
        levels = NodeLevels(node: identity.node, newest: shared.configuration.newestLevel, level: identity.level)
        self.loops = loops
        watchdogLoop = watchdog.eventLoop
        self.barrier = barrier
        self.shared = shared
        liveness = PeerLiveness(clock: shared.clock)
        shared.clock.review(in: shared.layout)
    }

    /// Connects to the nodes that are new in the layout, and ends the connections to those that are gone.
    func adopt(_ layout: ClusterLayout) {
        let wanted = layout.nodes.filter { $0.id != identity.node }
        let (added, removed) = peers.withLock { peers in
            var added: [Peer] = []
            var removed: [Peer] = []
            for (id, peer) in peers where !wanted.contains(where: { $0.id == id && $0.peerAddress == peer.address }) {
                removed.append(peer)
                peers[id] = nil
            }
            for node in wanted where peers[node.id] == nil {
                guard let endpoint = SocketEndpoint(parsing: node.peerAddress) else {
                    shared.logger.error("a peer's address cannot be read", metadata: ["address": "\(node.peerAddress)"])
                    continue
                }
                let peer = makePeer(node, endpoint)
                peers[node.id] = peer
                added.append(peer)
            }
            return (added, removed)
        }
        for connection in added.flatMap(\.all) { connection.onLoop { $0.start() } }
        for connection in removed.flatMap(\.all) { connection.onLoop { $0.close() } }
    }

    private func makePeer(_ node: NodeDescription, _ endpoint: SocketEndpoint) -> Peer {
        let (loops, liveness, shared) = (loops, liveness, shared)
        // The peer may have voted this node into a group without having heard where it is, and when the meta group has
        // no leader nobody else can tell it.
        let introduction: @Sendable () -> [UInt8] = { [run, acquaintances] in
            let own = Introduction(
                run: run, generation: acquaintances.generation, protections: shared.configuration.protections)
            return Array(shared.layout.document.appending(Introduction.field, .document(own.document)).bytes)
        }
        func connection(on eventLoop: any EventLoop, for purpose: LinkHello.Purpose) -> PeerConnection {
            PeerConnection(
                eventLoop: eventLoop, peer: node.id, endpoint: endpoint,
                hello: LinkHello(
                    purpose: purpose, sender: identity.node.rawValue, receiver: node.id.rawValue,
                    folder: identity.folder, cluster: identity.link.text),
                barrier: barrier, logger: shared.logger, liveness: liveness, levels: levels, tls: shared.tls,
                introduction: introduction,
                onDisconnect: { peer in
                    guard purpose == .raft else { return }
                    for loop in loops { loop.onLoop { $0.replicas.peerDisconnected(peer) } }
                })
        }
        let first = loops[0].eventLoop
        // The watchdog connects as `.bulk`: every build accepts that, and no group reacts when it breaks.
        return Peer(
            address: node.peerAddress, raft: connection(on: first, for: .raft), bulk: connection(on: first, for: .bulk),
            watchdog: connection(on: watchdogLoop, for: .bulk),
            requests: loops.map { connection(on: $0.eventLoop, for: .requests) })
    }

    /// The connections for requests of the loop with that number.
    func requestConnections(ofLoop index: Int) -> [NodeID: PeerConnection] {
        peers.withLock { $0.mapValues { $0.requests[index] } }
    }

    /// The connections that all loops' group hosts share.
    func hostConnections() -> (raft: [NodeID: PeerConnection], bulk: [NodeID: PeerConnection]) {
        peers.withLock { ($0.mapValues(\.raft), $0.mapValues(\.bulk)) }
    }

    func watchdogConnections() -> [NodeID: PeerConnection] { peers.withLock { $0.mapValues(\.watchdog) } }

    /// Asks every peer for a sign of life; ``lastHeard(_:)`` tells what came of it.
    func ping() {
        for peer in peers.withLock({ Array($0.values) }) { peer.requests[0].onLoop { $0.ping() } }
    }

    /// Judges the node's wall clock by what the peers have told of theirs, and asks them again.
    func compareClocks() {
        shared.clock.review(in: shared.layout)
        for peer in peers.withLock({ Array($0.values) }) { peer.requests[0].onLoop { $0.askClock() } }
    }

    /// Tells every peer of a newer layout, or of the folder's new generation.
    func announce() {
        for peer in peers.withLock({ Array($0.values) }) { peer.raft.onLoop { $0.announce() } }
    }

    /// Whether any peer has let this process in.
    var wasAdmitted: Bool { peers.withLock { Array($0.keys) }.contains { lastHeard($0) != nil } }

    /// When a peer last sent anything, by the monotonic clock; nil when it has not since this process began.
    func lastHeard(_ peer: NodeID) -> UInt64? { liveness.lastHeard(peer) }

    /// The rules for indexes that a peer last named: empty for a build that names none, nil before it has answered.
    func rules(of peer: NodeID) -> String? { liveness.rules.withLock { $0[peer] } }

    func stop() async {
        for connection in peers.withLock({ $0.values.flatMap(\.all) }) { await connection.close() }
    }
}

/// When each peer was last heard of, and which rules for indexes and which time it named.
final class PeerLiveness: Sendable {
    private let times = Mutex<[NodeID: UInt64]>([:])

    let rules = Mutex<[NodeID: String]>([:])
    let clock: NodeClock

    init(clock: NodeClock) { self.clock = clock }

    func heard(_ peer: NodeID) { times.withLock { $0[peer] = monotonicNanoseconds() } }

    func lastHeard(_ peer: NodeID) -> UInt64? { times.withLock { $0[peer] } }
}

/// Hands what peers send to the loops whose groups it concerns.
struct NodeInbox: PeerInbox {
    let loops: [NodeLoop]
    let shared: NodeShared
    let clusterNumber: UInt64

    func isMember(_ node: NodeID) -> Bool { shared.layout.node(node) != nil }

    func wasRemoved(_ node: NodeID) -> Bool { shared.layout.hasRemoved(node) }

    var layout: ClusterLayout { shared.layout }

    func learn(_ layout: ClusterLayout) throws(LinkRefusal) {
        guard layout.version > shared.layout.version else { return }
        loops[0].onLoop { $0.member?.platform.publish(layout) }
        // The first loop ends such a node. Until then no other one may store what follows on this connection.
        guard layout.requirements.unmet(by: shared.configuration.protections).isEmpty else {
            throw LinkRefusal(reason: "its layout requires more than this node has")
        }
    }

    func receive(
        _ bytes: ArraySlice<UInt8>, from peer: NodeID, over purpose: LinkHello.Purpose, on eventLoop: any EventLoop
    ) {
        let channel: PeerChannel = purpose == .bulk ? .bulk : .raft
        if loops.count == 1 {
            loops[0].onLoop { $0.replicas.receive(bytes, from: peer, over: channel) }
            return
        }
        do throws(PeerCodecError) {
            let messages = try PeerCodec.messages(
                in: bytes, cluster: clusterNumber, from: peer, to: shared.configuration.node)
            for (index, loop) in loops.enumerated() {
                let own = messages.filter { $0.group == .node || Int($0.group.rawValue) % loops.count == index }
                if !own.isEmpty { loop.onLoop { $0.replicas.receive(own) } }
            }
        } catch {
            shared.logger.warning(
                "a peer's frame was refused", metadata: ["peer": "\(peer.rawValue)", "reason": "\(error)"])
        }
    }

    func execute(
        _ request: ArraySlice<UInt8>, from peer: NodeID, answer: @escaping @Sendable (GroupAnswer) -> Void,
        on eventLoop: any EventLoop
    ) {
        guard request.count > 4 else {
            return answer(.failure(.error(QueryError(.failedToParse, "a request of \(request.count) bytes"))))
        }
        let start = request.startIndex
        let group = (0..<4).reduce(UInt32(0)) { $0 | UInt32(request[start + $1]) << (8 * UInt32($1)) }
        loops.call(request.dropFirst(4), group: GroupID(rawValue: group), by: .node, answer: answer)
    }
}
