import CairnScheduling
import CairnWire
import Glibc
import Logging
import NIOCore
import NIOPosix
import Synchronization

/// Accepts clients and hands their messages to the node loop that owns the connection's event loop.
struct ClientListener: Sendable {
    let loops: [NodeLoop]
    let connectionsMax: Int
    let connectionCount: ConnectionCount
    let logger: Logger
    let door: TLSDoor?

    /// Binds the client port.
    func start(on endpoint: SocketEndpoint, group: any EventLoopGroup) async throws -> any Channel {
        // A connection storm waits in the kernel. This is as much as Linux allows by default (`net.core.somaxconn`).
        let acceptor = Acceptor(backlog: 4096, door: door)
        return try await acceptor.bind(endpoint, group: group) { [self] channel in
            guard !connectionCount.lacksDescriptors else {
                throw refusal("the node needs its last file descriptors; raise its limit of open files")
            }
            guard connectionCount.open(limit: connectionsMax) else { throw refusal("node.connections are in use") }
            channel.closeFuture.whenComplete { [connectionCount] _ in connectionCount.close() }
            if let options = channel.syncOptions { try Self.set(options) }
            guard let loop = loops.first(where: { $0.eventLoop === channel.eventLoop }) else {
                preconditionFailure("a client channel is on a loop of another group")
            }
            try channel.pipeline.syncOperations.addHandler(ClientChannelHandler(loop: loop, logger: logger))
        }
    }

    private func refusal(_ reason: String) -> TooManyConnections {
        if connectionCount.isRefusalNews(at: monotonicNanoseconds()) {
            logger.warning(
                "clients are turned away",
                metadata: [
                    "reason": "\(reason)", "connections": "\(connectionCount.open)",
                    "openFilesMax": "\(FileDescriptorLimit.current)",
                ])
        }
        return TooManyConnections()
    }

    private static func set(_ options: any NIOSynchronousChannelOptions) throws {
        // A client that reads as fast as the loop writes would have it for 16 calls in a row.
        try options.setOption(.writeSpin, value: 1)
        // A machine that vanished says nothing. After four minutes without an answer its connection no longer counts.
        try options.setOption(.socketOption(.so_keepalive), value: 1)
        try options.setOption(.tcpOption(.init(rawValue: TCP_KEEPIDLE)), value: 120)
        try options.setOption(.tcpOption(.init(rawValue: TCP_KEEPINTVL)), value: 20)
        try options.setOption(.tcpOption(.init(rawValue: TCP_KEEPCNT)), value: 6)
        // Above the higher mark nothing more is done for a client until it has taken all but the lower one.
        try options.setOption(.writeBufferWaterMark, value: .init(low: 32 << 10, high: 64 << 10))
    }
}

/// More clients than the configuration or the limit of open files allows; the connection is closed at once.
struct TooManyConnections: Error {}

/// How many clients are connected now, and were in all.
final class ConnectionCount: Sendable {
    private let current = Atomic(0)
    private let total = Atomic(0)
    private let unfinished = Atomic(0)
    private let refusedAt = Atomic(UInt64.max)

    /// So many get in even where the node's own files reach into the reserve, so that its owner can still ask it.
    private static let welcomeCount = 16

    /// Whether a further client would take a file descriptor that the node needs for itself.
    var lacksDescriptors: Bool { open >= Self.welcomeCount && FileDescriptorLimit.isAtReserve }

    /// True once in ten seconds, however many knock.
    func isRefusalNews(at nanoseconds: UInt64) -> Bool {
        let period = nanoseconds / 10_000_000_000
        return refusedAt.exchange(period, ordering: .relaxed) != period
    }

    /// Counts a new connection unless there are `limit` already, with those that are ``draining``.
    func open(limit: Int) -> Bool {
        if current.wrappingAdd(1, ordering: .relaxed).newValue + draining > limit {
            current.wrappingSubtract(1, ordering: .relaxed)
            return false
        }
        total.wrappingAdd(1, ordering: .relaxed)
        return true
    }

    func close() { current.wrappingSubtract(1, ordering: .relaxed) }

    func beginDraining() { unfinished.wrappingAdd(1, ordering: .relaxed) }

    func endDraining() { unfinished.wrappingSubtract(1, ordering: .relaxed) }

    var open: Int { current.load(ordering: .relaxed) }
    /// Closed connections whose requests are not done. If they gave up their places, clients that write and leave could
    /// pile up work without end.
    var draining: Int { unfinished.load(ordering: .relaxed) }
    var placesTaken: Int { open + draining }
    var everOpened: Int { total.load(ordering: .relaxed) }
}

/// The socket's end of a client connection: cuts bytes into messages, and turns away who speaks something else.
final class ClientChannelHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let loop: NodeLoop
    private let logger: Logger
    private var decoder = FrameDecoder()
    private var connection: ConnectionID?
    /// Whether a message has come.
    private var hasSpoken = false
    /// Whether what comes means nothing any more.
    private var isOver = false

    init(loop: NodeLoop, logger: Logger) {
        self.loop = loop
        self.logger = logger
    }

    func channelActive(context: ChannelHandlerContext) {
        let channel = context.channel
        connection = loop.assumeIsolated { $0.connections.open(channel) }
        if loop.shared.users.mode == .require { decoder.messageBytesMax = Login.strangerBytesMax }
        context.fireChannelActive()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard let connection, !isOver else { return }
        if decoder.messageBytesMax == Login.strangerBytesMax,
            loop.assumeIsolated({ $0.connections[connection]?.login.account != nil })
        {
            decoder.messageBytesMax = WireLimits.messageBytesMax
        }
        let buffer = unwrapInboundIn(data)
        unsafe buffer.withUnsafeReadableBytes { unsafe decoder.feed($0) }
        do throws(WireError) {
            while let message = try decoder.next() {
                hasSpoken = true
                if decoder.messageBytesMax == Login.strangerBytesMax,
                    let unpacked = OpCompressed.announcedByteCount(in: message), unpacked > Login.strangerBytesMax
                {
                    throw .lengthOutOfBounds(unpacked)
                }
                loop.assumeIsolated { $0.receive(message, on: connection) }
            }
            if decoder.pendingByteCount >= RequestMemory.PartialMessage.bytesMin {
                let pending = decoder.pending
                loop.assumeIsolated { loop in
                    if let open = loop.connections[connection] {
                        loop.requestMemory.notePartialMessage(pending, on: open)
                    }
                }
            }
        } catch {
            isOver = true
            refuse(because: error, context: context)
            loop.assumeIsolated { $0.connections[connection]?.end() }
        }
    }

    /// Says in the log what came instead of a message, and to whom it can be said where to go instead.
    private func refuse(because error: WireError, context: ChannelHandlerContext) {
        var metadata: Logger.Metadata = [
            "client": "\(context.remoteAddress.map { "\($0)" } ?? "unknown")", "reason": "\(error)",
        ]
        guard !hasSpoken, let spoken = ForeignProtocol(firstBytes: decoder.pending) else {
            logger.warning("client sent what is no message", metadata: metadata)
            return
        }
        metadata["protocol"] = "\(spoken)"
        metadata["reason"] = nil
        logger.warning("client speaks another protocol than this port", metadata: metadata)
        guard spoken == .http else { return }
        let page = loop.assumeIsolated { $0.member == nil ? nil : $0.shared.configuration.address.http }
        let text =
            "This port is for MongoDB's drivers."
            + (page.map { " The pages of this node are at http://\($0)/" } ?? "") + "\r\n"
        let answer =
            "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nContent-Length: \(text.utf8.count)\r\n"
            + "Connection: close\r\n\r\n\(text)"
        context.writeAndFlush(wrapOutboundOut(ByteBuffer(string: answer)), promise: nil)
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        // Replies that are ready leave at once: the client goes on while the loop serves its other connections.
        if let connection { loop.assumeIsolated { $0.connections[connection]?.readComplete() } }
        context.fireChannelReadComplete()
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if let connection { loop.assumeIsolated { $0.writabilityChanged(on: connection) } }
        context.fireChannelWritabilityChanged()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

    func channelInactive(context: ChannelHandlerContext) {
        if let connection { loop.assumeIsolated { $0.close(connection) } }
        connection = nil
        context.fireChannelInactive()
    }
}
