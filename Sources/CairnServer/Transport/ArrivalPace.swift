import NIOCore

/// Has a listening socket accept a rush of connections in shares, like any other large piece of work.
///
/// NIO accepts four at a time and then asks whether to read on. That question waits behind the handshakes and closings
/// that the loop still has to do. It does not wait for long, or a loop with many large requests would let nobody in.
final class ArrivalPace: ChannelDuplexHandler {
    typealias InboundIn = NIOAny
    typealias OutboundIn = NIOAny

    private let pauseMax: TimeAmount
    private var isPausing = false
    private var timer: Scheduled<Void>?

    init(pauseMax: TimeAmount) { self.pauseMax = pauseMax }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        LoopTurns.noteConnectionHere()
        context.fireChannelRead(data)
    }

    func read(context: ChannelHandlerContext) {
        guard !exchange(&isPausing, with: true) else { return }
        LoopTurns.admit(isUrgent: false) { self.readOn(context) }
        guard isPausing else { return }
        timer = context.eventLoop.assumeIsolated().scheduleTask(in: pauseMax) { self.readOn(context) }
    }

    private func readOn(_ context: ChannelHandlerContext) {
        timer.take()?.cancel()
        if exchange(&isPausing, with: false), context.channel.isActive { context.read() }
    }
}
