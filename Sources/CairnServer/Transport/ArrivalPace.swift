import NIOCore

/// Has a listening socket accept a rush of connections in shares, like any other large piece of work.
///
/// NIO accepts four at a time and then asks whether to read on. That question waits behind the handshakes and closings
/// that the loop still has to do, so that it takes no more connections than it gets done with.
final class ArrivalPace: ChannelDuplexHandler {
    typealias InboundIn = NIOAny
    typealias OutboundIn = NIOAny

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        LoopTurns.noteConnectionHere()
        context.fireChannelRead(data)
    }

    func read(context: ChannelHandlerContext) {
        LoopTurns.admit(isUrgent: false) { if context.channel.isActive { context.read() } }
    }
}
