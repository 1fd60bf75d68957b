import CairnBSON
import CairnBase
import CairnDatabase
import CairnDefects
import CairnFiles
import CairnRaft
import CairnReplication
import CairnRouter
import CairnScheduling
import CairnStorage
import Logging
import NIOCore
import NIOPosix
import ServiceLifecycle

/// A whole node: its data folder, its event loops, its listeners.
///
/// As a service it runs until it is told to shut down: then it hands its leaderships to other nodes, lets its clients go,
/// and closes its tablets.
public final class Node: Service {
    let shared: NodeShared
    let barrier: PeerBarrier
    let loops: [NodeLoop]
    var replicas: ReplicaReports { ReplicaReports(loops: loops) }
    private let eventLoops: MultiThreadedEventLoopGroup
    private let watchdog: Watchdog
    private let iterationObserver = LoopScheduler.Observer()

    /// - Parameter arguments: the command line, for `getCmdLineOpts`.
    public init(configuration: NodeConfiguration, arguments: [String], logger: Logger) {
        shared = NodeShared(
            configuration: configuration, layout: configuration.layout, arguments: arguments, logger: logger)
        eventLoops = MultiThreadedEventLoopGroup(
            numberOfThreads: configuration.eventLoops, metricsDelegate: iterationObserver)
        barrier = PeerBarrier(standing: shared.standing)
        watchdog = Watchdog()
        let shared = shared
        loops = eventLoops.makeIterator().enumerated().map { NodeLoop(eventLoop: $1, index: $0, shared: shared) }
    }

    /// Opens the data folder, serves, and returns after a clean shutdown.
    ///
    /// - Throws: what the node cannot start with: a folder in use or of another node, a port that is taken, damage.
    public func run() async throws {
        let configuration = shared.configuration
        FreedMemory.limitHeaps()
        FreedMemory.relieveLoops()
        if configuration.hasSecrets { CoreFiles.forbid() }
        let files = FileDescriptorLimit.raise()
        // Two a tablet, a few for tables that are read, and one a connection.
        let wanted = 4 * (configuration.dataGroups + 1) + configuration.connectionsMax + 100
        FileDescriptorLimit.reserve(min(files, wanted))
        if files < wanted {
            shared.logger.notice(
                "the process may not open as many files as it might want to; raise its limit of open files",
                metadata: ["limit": "\(files)", "wanted": "\(wanted)"])
        }
        if !configuration.defects.list.isEmpty {
            shared.logger.warning(
                "this node has deliberate bugs and loses data",
                metadata: ["defects": "\(configuration.defects.list.map(\.rawValue).joined(separator: ","))"])
        }
        if let warning = configuration.exposure { shared.logger.warning("\(warning)") }
        // Before anything is written to the folder, which may be one that has to be encrypted.
        try StoredLayout.read(in: configuration.dataDirectory, PosixFileSystem())?.requirements
            .check(configuration.protections)
        try shared.audit?.open()
        try shared.tls.load()
        let renewal = Task { [tls = shared.tls] in await tls.watch() }
        defer { renewal.cancel() }
        let rotation = shared.audit.map { log in Task { await log.followHangUps() } }
        defer { rotation?.cancel() }
        let storage = try await NodeStorage.open(configuration, logger: shared.logger)
        shared.dataKeys.withLock { $0 = storage.dataKeys }
        try takeLayout(from: storage)
        let backupService = try await BackupService(shared, loops: loops)
        try await storage.prepareTablets(of: shared.layout)
        let peers = PeerNetwork(storage: storage, loops: loops, watchdog: watchdog, barrier: barrier, shared: shared)
        peers.adopt(shared.layout)
        await loops.start { NodeGateway(loop: $0, node: configuration.node, network: peers) }
        for loop in loops {
            try await loop.host(in: storage, peers: peers)
            // Opening the replicas held nobody up: no port is open yet.
            await loop.observeIterations(with: iterationObserver)
        }
        let heartbeat = TimeAmount.milliseconds(Int64(configuration.heartbeatMilliseconds))
        watchdog.watch(loops, of: storage.identity, every: heartbeat, peers: peers)
        let peerListener = try await configuration.address.peer.listen(for: "peer") {
            try await PeerListener(
                node: configuration.node, link: storage.identity.link, acquaintances: storage.acquaintances,
                levels: peers.levels,
                inbox: NodeInbox(loops: loops, shared: shared, clusterNumber: storage.identity.link.number),
                barrier: barrier, logger: shared.logger, door: TLSDoor(.peer, shared)
            ).start(on: $0, group: eventLoops)
        }
        // A node that is alone is closed for good before its first client comes.
        if shared.layout.nodes.count == 1 { await loops.settleRequirements() }
        let generations = Task { [loops, standing = shared.standing] in
            await GenerationWatch(loops: loops, peers: peers, acquaintances: storage.acquaintances, standing: standing)
                .run()
        }
        let rescues = Task { [loops] in await RescueRequest(in: configuration.dataDirectory).watch(on: loops[0]) }
        let backups = Task { await backupService.run() }
        defer { for task in [generations, rescues, backups] { task.cancel() } }
        let clients = ClientListener(
            loops: loops, connectionsMax: configuration.connectionsMax, connectionCount: shared.connectionCount,
            logger: shared.logger, door: TLSDoor(.client, shared))
        var clientListeners: [any Channel] = []
        for endpoint in configuration.clientEndpoints {
            let key = configuration.listenAddresses.isEmpty ? "cluster.nodes" : "node.listen"
            clientListeners.append(
                try await endpoint.listen(for: "client", key: key) {
                    try await clients.start(on: $0, group: eventLoops)
                })
        }
        let admin = AdminEndpoint(node: self).application { [shared] in
            shared.logger.info(
                "node is up",
                metadata: [
                    "node": "\(configuration.node.rawValue)", "client": "\(configuration.address.client)",
                    "data": "\(configuration.dataDirectory)",
                ])
        }
        try await configuration.address.http.listen(for: "HTTP") { _ in try await Self.runUntilShutdown(admin) }
        shared.logger.info("shutting down", metadata: ["node": "\(configuration.node.rawValue)"])
        for listener in clientListeners { try? await listener.close() }
        for task in [generations, rescues, backups] { task.cancel() }
        // The node still leads its groups during this second. Had it handed them over, peers would try to give them
        // back, and take no writes while they try.
        await loops.quiesce()
        await loops.drainReplicas()
        await loops.drainClients()
        for task in [generations, rescues, backups] { await task.value }
        for loop in loops { await loop.stop() }
        await peers.stop()
        try? await peerListener.close()
        for loop in loops { await loop.closeGroups() }
        // What computes for long there was interrupted, with the commands of this node's clients and with its groups.
        await shared.workers.shutDown()
        // Peers that stop at the same time have named their last generations meanwhile.
        try? storage.acquaintances.rememberGenerations(advancing: false)
        await storage.close()
        await shared.audit?.close()
        try await eventLoops.shutdownGracefully()
        try await watchdog.stop()
        shared.logger.info("node is down", metadata: ["node": "\(configuration.node.rawValue)"])
    }

    /// Goes by the layout that the folder has, once the configuration's addresses are known to agree with it.
    private func takeLayout(from storage: NodeStorage) throws {
        let configuration = shared.configuration
        let stored = try storage.storedLayout()
        // Until a founder has met a peer, its lines may be put right.
        let first = storage.identity.acquaintances.isEmpty ? [] : storage.identity.addresses
        let known = KnownAddresses(
            nodes: stored?.nodes.compactMap { NodeAddress($0) } ?? first, areOfLayout: stored != nil)
        let hasMoved = try known.areReplaced(by: configuration)
        if hasMoved, known.nodes.count > 1 {
            shared.logger.warning("cluster.nodes has moved every node: start all of them with these addresses")
        }
        // A node starts on a full disk too, and writes the addresses at its next start.
        guard let stored else {
            try? storage.acquaintances.remember(configuration.nodes)
            return
        }
        let layout = hasMoved ? stored.relocated(to: configuration.layout.nodes) : stored
        if hasMoved { try? storage.store(layout) }
        _ = shared.adopt(layout)
    }

    /// Runs the HTTP server, and cancels it a second after a graceful shutdown has begun. By itself it would wait for
    /// ever for a client that reads no responses.
    private static func runUntilShutdown(_ server: some Service) async throws {
        try await withThrowingTaskGroup { group in
            group.addTask { try await server.run() }
            group.addTask {
                try? await gracefulShutdown()
                try? await Task.sleep(for: .seconds(1))
            }
            defer { group.cancelAll() }
            do { try await group.next() } catch is CancellationError {}
        }
    }
}
