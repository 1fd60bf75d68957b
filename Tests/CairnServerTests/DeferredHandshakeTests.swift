import CairnScheduling
import NIOCore
import NIOEmbedded
import NIOPosix
import Testing

@testable import CairnServer

@Suite struct DeferredHandshakeTests {
    /// In the place of TLS: the second piece completes its handshake.
    private final class TwoPieces: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer

        private let deferral: DeferredHandshake
        private(set) var pieces = 0
        private(set) var hasEnded = false

        init(behind deferral: DeferredHandshake) { self.deferral = deferral }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            pieces += 1
            if pieces == 2 { deferral.end() }
        }

        func channelInactive(context: ChannelHandlerContext) { hasEnded = true }
    }

    @Test func F08_aClientThatLeavesWhileTheEndOfItsHandshakeWaitsIsSeenToLeave() async throws {
        let observer = LoopScheduler.Observer()
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1, metricsDelegate: observer)
        let eventLoop = group.next()
        let hasEnded = try await eventLoop.submit {
            let scheduler = LoopScheduler(eventLoop: eventLoop)
            observer.observe(scheduler)
            scheduler.deferStep(in: .handshakes(haveBegun: true)) {}
            return try Self.leaveEarly()
        }.get()
        #expect(hasEnded == true)
        try await group.shutdownGracefully()
    }

    /// - Returns: whether TLS has heard of the end; nil when the second piece did not wait.
    private static func leaveEarly() throws -> Bool? {
        let deferral = DeferredHandshake()
        let tls = TwoPieces(behind: deferral)
        let channel = EmbeddedChannel()
        try channel.pipeline.syncOperations.addHandlers([deferral, tls])
        channel.connect(to: try SocketAddress(ipAddress: "127.0.0.1", port: 1), promise: nil)
        for _ in 0..<2 { try channel.writeInbound(ByteBuffer(bytes: [0])) }
        let hasWaited = tls.pieces == 1
        _ = try channel.finish()
        return hasWaited ? tls.hasEnded : nil
    }
}
