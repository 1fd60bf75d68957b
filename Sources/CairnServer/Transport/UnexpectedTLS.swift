import CairnWire
import NIOCore

/// Stands in front of a peer port without TLS, and names the setting when a peer calls with it. A node that was away
/// while its cluster got TLS can hear of that in no other way.
final class UnexpectedTLS: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard ForeignProtocol(firstBytes: Array(unwrapInboundIn(data).readableBytesView.prefix(8))[...]) != .tls else {
            return context.fireErrorCaught(
                LinkRefusal(
                    reason: "it calls with TLS, and this node has none: give it security.tls, security.peers and "
                        + "security.key-file as the other nodes have them"))
        }
        context.fireChannelRead(data)
        context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
    }
}
