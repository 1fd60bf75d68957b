import CairnScheduling
import NIOCore

/// Stands in front of a connection's TLS until the handshake is over, and makes its steps part of the loop's backlog. A
/// handshake takes up to some milliseconds, and thousands of sockets may be ready at once.
final class DeferredHandshake: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer

    /// Who sends more than a handshake has does not wait, so that nobody fills memory meanwhile.
    private static let heldBytesMax = 64 << 10

    private var context: ChannelHandlerContext?
    private var held: ByteBuffer?
    /// Whether the first bytes have been passed on.
    private var hasBegun = false

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var bytes = unwrapInboundIn(data)
        if held != nil {
            held!.writeBuffer(&bytes)
            if held!.readableBytes > Self.heldBytesMax { passOn() }
            return
        }
        held = bytes
        // What is no record of a handshake (RFC 8446, 5.1) costs nothing.
        guard hasBegun || bytes.readableBytesView.first == 22 else { return passOn() }
        LoopScheduler.runOrDefer(in: .handshakes(haveBegun: hasBegun)) { [self] in passOn() }
    }

    func channelInactive(context: ChannelHandlerContext) {
        // Behind the end of a handshake there may be a write whose answer nobody waits for. It cannot be deferred
        // any more, so it is lost when thousands of clients leave at once.
        if hasBegun, LoopScheduler.current?.isOverdue() != true { passOn() }
        held = nil
        context.fireChannelInactive()
    }

    /// The handshake is over, or there is none.
    func end() {
        guard let context else { return }
        passOn()
        // A handler that is removed passes nothing on, and those behind it have yet to hear that the channel has ended.
        guard context.channel.isActive else { return }
        context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
    }

    private func passOn() {
        guard let context, let bytes = held.take() else { return }
        hasBegun = true
        context.fireChannelRead(NIOAny(bytes))
        context.fireChannelReadComplete()
    }
}
