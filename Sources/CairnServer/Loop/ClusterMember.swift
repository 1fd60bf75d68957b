import CairnControl
import CairnProtocol
import CairnReplica
import CairnReplication
import CairnRouter

/// What an event loop of a node has, and one of a router lacks: the data folder, the peers, and the `NodeRuntime` that
/// keeps the loop's replicas as the layout wants them.
///
/// - Note: not `Sendable`; its ``NodeLoop`` owns it.
final class ClusterMember {
    let storage: NodeStorage
    let peers: PeerNetwork
    let platform: LoopPlatform
    let runtime: NodeRuntime
    /// What the ``BackupService`` reads, on the loop that it uses.
    var archiveFeed: ArchiveFeed?
    private let transport: NodeTransport
    /// The joint reader holds it weakly.
    private let localReplicas: LoopReplicas

    /// Opens the replicas that live on `loop`.
    ///
    /// - Throws: what keeps a replica from being opened.
    init(on loop: isolated NodeLoop, storage: NodeStorage, peers: PeerNetwork) throws {
        (self.storage, self.peers) = (storage, peers)
        loop.router.cursors.spill = storage.spill
        transport = NodeTransport(eventLoop: loop.eventLoop)
        transport.use(peers.hostConnections())
        let host = try storage.makeHost(on: loop, transport: transport)
        loop.replicas.open(on: host)
        platform = LoopPlatform(loop: loop, storage: storage, peers: peers)
        runtime = try NodeRuntime(
            ControlSettings(loop.shared, loop: loop.index, of: loop.siblings.count), platform: platform,
            clock: loop.clock, router: loop.router, host: host, replicas: loop.replicas.table, folders: storage.folders)
        localReplicas = LoopReplicas(loop)
        loop.replicas.table.jointReader = JointReader(
            leaders: loop.router, replicas: localReplicas, clock: loop.clock, readers: storage.makeReaders(for: loop))
    }

    /// Goes by a newer layout, which the network has already.
    func adopt(_ layout: ClusterLayout) {
        transport.use(peers.hostConnections())
        runtime.adopt(layout)
    }
}
