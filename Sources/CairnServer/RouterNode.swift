import CairnNetwork
import CairnProtocol
import CairnReplication
import CairnRouter
import CairnScheduling
import Logging
import NIOCore
import NIOPosix
import ServiceLifecycle

/// A router without data: the same commands and the same router as on a node, in front of a cluster elsewhere.
public final class RouterNode: Service {
    private let cluster: any RemoteCluster
    private let endpoint: SocketEndpoint
    private let configuration: NodeConfiguration
    private let arguments: [String]
    private let logger: Logger

    /// - Parameters:
    ///   - endpoint: where clients connect.
    ///   - certificate: a file with the router's certificate and key; with it, clients have to use TLS.
    ///   - authority: a file with the certificates by which users are believed.
    ///   - revoked: a file with revocation lists, or certificates, that are refused.
    package init(
        cluster: any RemoteCluster, listening endpoint: SocketEndpoint, arguments: [String], logger: Logger,
        certificate: String? = nil, authority: String? = nil, revoked: String? = nil
    ) {
        self.cluster = cluster
        self.endpoint = endpoint
        self.arguments = arguments
        self.logger = logger
        var configuration = NodeConfiguration(standaloneIn: "", port: endpoint.port)
        // Otherwise it would lend its own rights to whoever reaches it.
        if cluster.logsIn { configuration.users = .require }
        if certificate != nil { (configuration.tls, configuration.peerTLS) = (.require, .off) }
        (configuration.tlsFiles.certificate, configuration.tlsFiles.authority) = (certificate, authority)
        (configuration.tlsFiles.revoked, configuration.listenAddresses) = (revoked, ["\(endpoint)"])
        self.configuration = configuration
    }

    /// Serves until it is told to shut down.
    ///
    /// - Throws: when no node of the cluster answers, and what keeps the port from being listened on.
    public func run() async throws {
        FreedMemory.limitHeaps()
        FreedMemory.relieveLoops()
        _ = FileDescriptorLimit.raise()
        let observer = LoopScheduler.Observer()
        let group = MultiThreadedEventLoopGroup(
            numberOfThreads: configuration.eventLoops, metricsDelegate: observer)
        let layout = try await cluster.initialLayout(on: group.next())
        try check(against: layout)
        let shared = NodeShared(configuration: configuration, layout: layout, arguments: arguments, logger: logger)
        try shared.tls.load()
        let renewal = Task { await shared.tls.watch() }
        defer { renewal.cancel() }
        let loops = group.makeIterator().enumerated().map { NodeLoop(eventLoop: $1, index: $0, shared: shared) }
        let (looks, reasonsToLook) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        for loop in loops { await loop.observeIterations(with: observer) }
        await loops.start { cluster.gateway(layout: layout, on: $0.eventLoop) { reasonsToLook.yield() } }
        let listener = try await endpoint.listen(for: "client", key: "--listen") {
            try await ClientListener(
                loops: loops, connectionsMax: configuration.connectionsMax, connectionCount: shared.connectionCount,
                logger: logger, door: TLSDoor(.client, shared)
            ).start(on: $0, group: group)
        }
        logger.info("router is up", metadata: ["client": "\(endpoint)", "nodes": "\(layout.nodes.count)"])
        reasonsToLook.yield()
        let following = Task {
            for await _ in looks {
                await look(shared: shared, loops: loops, on: group.next())
                // However many requests are to go to a node that is not known here.
                try? await Task.sleep(for: .milliseconds(50))
            }
        }
        let clock = group.next().scheduleRepeatedTask(initialDelay: .seconds(2), delay: .seconds(2)) { _ in
            reasonsToLook.yield()
        }
        try await gracefulShutdown()
        // Whatever still uses an event loop has to end before the loop does.
        let cancelled = group.next().makePromise(of: Void.self)
        clock.cancel(promise: cancelled)
        try await cancelled.futureResult.get()
        following.cancel()
        await following.value
        try? await listener.close()
        await loops.quiesce()
        await loops.drainClients()
        for loop in loops { await loop.stop() }
        await shared.workers.shutDown()
        try await group.shutdownGracefully()
    }

    /// Refuses to be a weaker door to the data than the nodes are. A router has no peers and no folder.
    private func check(against layout: ClusterLayout) throws(ConfigurationError) {
        let lacking = layout.requirements.unmet(by: configuration.protections)
        if lacking.contains(.users) {
            throw ConfigurationError(
                key: "--cluster", problem: "the cluster requires users (security.users), and the router has none",
                fix: "name one with the role __system: mongodb://USER@HOST:PORT/")
        }
        if lacking.contains(.tls) {
            throw ConfigurationError(
                key: "--certificate",
                problem: "the cluster requires TLS (security.tls), and the router would take clients in the clear",
                fix: "pass --certificate and --authority")
        }
    }

    /// Asks whether nodes have come or gone.
    private func look(shared: NodeShared, loops: [NodeLoop], on eventLoop: any EventLoop) async {
        guard let (layout, level) = await cluster.poll(shared.layout, on: eventLoop) else { return }
        if let level, await loops[0].perform({ $0.router.level }) < Level.known.upperBound {
            await loops.onEach { $0.router.level = min(level, Level.known.upperBound) }
        }
        guard layout.version > shared.layout.version, shared.adopt(layout) else { return }
        do throws(ConfigurationError) { try check(against: layout) } catch {
            logger.critical("the router ends", metadata: ["reason": "\(error)"])
            fatalExit()
        }
        for loop in loops { await loop.adopt(layout) }
    }
}
