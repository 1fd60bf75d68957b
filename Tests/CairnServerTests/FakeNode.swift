import CairnBSON
import CairnBase
import CairnProtocol
import CairnRaft
import CairnRouter
import CairnWire
import NIOCore
import NIOPosix
import Testing

/// Takes connections, and answers what `reply` answers.
struct FakeNode {
    let address: String
    private let channel: any Channel

    static func start(_ reply: @escaping @Sendable (Document) -> Document?) async throws -> FakeNode {
        let channel = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(Answerer(reply))
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        return FakeNode(address: "127.0.0.1:\(channel.localAddress?.port ?? 0)", channel: channel)
    }

    func stop() async throws { try await channel.close() }

    var description: NodeDescription { Self.description(of: address) }

    static func description(of address: String) -> NodeDescription {
        NodeDescription(
            id: NodeID(rawValue: 1), clientAddress: address, peerAddress: "127.0.0.1:1", httpAddress: "127.0.0.1:2")
    }
}

private final class Answerer: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let reply: (Document) -> Document?
    private var decoder = FrameDecoder()

    init(_ reply: @escaping (Document) -> Document?) { self.reply = reply }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        unwrapInboundIn(data).withUnsafeReadableBytes { decoder.feed($0) }
        do {
            while let frame = try decoder.next() {
                let header = try MessageHeader(parsing: frame)
                guard let answer = reply(try OpMsg(parsing: frame).body) else { continue }
                let bytes = OpMsg(body: answer).encoded(requestID: 1, responseTo: header.requestID)
                context.writeAndFlush(wrapOutboundOut(ByteBuffer(bytes: bytes)), promise: nil)
            }
        } catch {
            Issue.record(error)
        }
    }
}
