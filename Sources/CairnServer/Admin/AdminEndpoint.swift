import CairnBase
import CairnRaft
import CairnReplication
import Hummingbird
import HummingbirdCore
import Logging
import NIOCore

/// The node's console and its endpoints for probes, metrics and fault injection.
struct AdminEndpoint: Sendable {
    let node: Node

    /// Where a request comes from decides whether it may break things.
    struct Context: RequestContext, RemoteAddressRequestContext {
        var coreContext: CoreRequestContextStorage
        let remoteAddress: SocketAddress?
        let channel: any Channel

        init(source: ApplicationRequestContextSource) {
            coreContext = .init(source: source)
            remoteAddress = source.channel.remoteAddress
            channel = source.channel
        }
    }

    func application(whenListening: @escaping @Sendable () -> Void) -> some ApplicationProtocol {
        let router = Router(context: Context.self)
        router.add(middleware: BrowserGuard<Context>(shared: node.shared))
        router.get("/healthz") { _, _ in "ok\n" }
        router.get("/readyz") { _, _ in
            let reason = await node.reasonNotReady()
            return Response(
                status: reason == nil ? .ok : .serviceUnavailable, headers: [.contentType: "text/plain"],
                body: .init(byteBuffer: ByteBuffer(string: "\(reason ?? "ready")\n")))
        }
        let console = ConsoleRoutes(node)
        router.get("/metrics") { request, context in
            guard console.viewer(of: request, context).mayMonitor else {
                throw HTTPError(
                    .forbidden, message: "ask from the node's machine, or with a certificate of 'cairn cert client'")
            }
            return Response(
                status: .ok, headers: [.contentType: "text/plain; version=0.0.4"],
                body: .init(byteBuffer: ByteBuffer(string: await MetricsPage.text(of: node))))
        }
        console.add(to: router)
        if let secret = node.shared.configuration.partitionSecret { addPartitions(to: router, behind: secret) }
        let address = node.shared.configuration.address.http
        let door = TLSDoor(.http, node.shared)
        let server = HTTPServerBuilder { responder in
            HTTP1Channel(responder: responder).behind(door)
        }
        return Application(
            router: router, server: server,
            configuration: .init(address: .hostname(address.host, port: address.port), serverName: "cairn"),
            onServerRunning: { _ in whenListening() }, logger: quiet(node.shared.logger))
    }

    private func addPartitions(to router: Router<Context>, behind secret: PartitionSecret) {
        // Each call adds to what is cut; healing mends everything.
        router.post("/test/partition") { request, context -> HTTPResponse.Status in
            try require(secret, in: request, context)
            var cut = node.barrier.current
            cut.outgoing.formUnion(try nodes(request.uri.queryParameters["outgoing"]))
            cut.incoming.formUnion(try nodes(request.uri.queryParameters["incoming"]))
            node.barrier.set(cut)
            return .ok
        }
        router.post("/test/heal") { request, context -> HTTPResponse.Status in
            try require(secret, in: request, context)
            node.barrier.set(.init())
            return .ok
        }
    }

    private func require(_ secret: PartitionSecret, in request: Request, _ context: Context) throws {
        guard let address = context.remoteAddress?.ipAddress, address == "127.0.0.1" || address == "::1" else {
            throw HTTPError(.forbidden, message: "test commands are for this machine only")
        }
        guard secret.isShown(in: request.headers[.authorization]) else {
            throw HTTPError(.forbidden, message: "partitions need the cluster's secret; use scripts/cluster")
        }
    }

    private func nodes(_ list: Substring?) throws -> [NodeID] {
        try (list ?? "").split(separator: ",").map {
            guard let number = UInt64($0) else { throw HTTPError(.badRequest, message: "'\($0)' is not a node number") }
            return NodeID(rawValue: number)
        }
    }

    private func quiet(_ logger: Logger) -> Logger {
        var logger = logger
        logger.logLevel = max(logger.logLevel, .warning)
        return logger
    }
}
