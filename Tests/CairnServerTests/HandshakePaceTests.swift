import NIOCore
import NIOEmbedded
import NIOPosix
import Testing

@testable import CairnServer

@Suite struct HandshakePaceTests {
    /// In the place of TLS: the second piece completes its handshake.
    private final class TwoPieces: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer

        private let pace: HandshakePace
        private(set) var pieces = 0
        private(set) var hasEnded = false

        init(behind pace: HandshakePace) { self.pace = pace }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            pieces += 1
            if pieces == 2 { pace.end() }
        }

        func channelInactive(context: ChannelHandlerContext) { hasEnded = true }
    }

    @Test func F08_aClientThatLeavesWhileTheEndOfItsHandshakeWaitsIsSeenToLeave() async throws {
        let observer = LoopTurns.Observer()
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1, metricsDelegate: observer)
        let eventLoop = group.next()
        try await eventLoop.submit {
            let turns = LoopTurns(eventLoop: eventLoop, histogram: HoldHistogram())
            observer.observe(turns, of: eventLoop)
            for _ in 0..<RushWatch.countMin { turns.herdWatch.rush.noteConnection(at: .max / 2) }
        }.get()
        // Nothing waits before the loop's first turn has ended.
        var hasEnded: Bool?
        for _ in 0..<100 where hasEnded == nil {
            let attempt = eventLoop.scheduleTask(in: .milliseconds(5)) { try Self.leaveEarly() }
            hasEnded = try await attempt.futureResult.get()
        }
        #expect(hasEnded == true)
        try await group.shutdownGracefully()
    }

    /// - Returns: whether TLS has heard of the end; nil when the second piece did not wait.
    private static func leaveEarly() throws -> Bool? {
        let pace = HandshakePace()
        let tls = TwoPieces(behind: pace)
        let channel = EmbeddedChannel()
        try channel.pipeline.syncOperations.addHandlers([pace, tls])
        channel.connect(to: try SocketAddress(ipAddress: "127.0.0.1", port: 1), promise: nil)
        for _ in 0..<2 { try channel.writeInbound(ByteBuffer(bytes: [0])) }
        let hasWaited = tls.pieces == 1
        _ = try channel.finish()
        return hasWaited ? tls.hasEnded : nil
    }
}
