import NIOCore

/// Closes the connection of a client that has closed its end, once the loop has time for that.
///
/// Left to itself, NIO closes each socket as soon as it sees the end of it, and an application that stops closes
/// thousands at once. To close one costs several times as much as to see its end.
final class DeparturePace: ChannelInboundHandler {
    typealias InboundIn = NIOAny

    /// Has the ends of a connection's input reported to its handlers. The last of them has to call ``close(_:)`` then.
    ///
    /// - Parameter mayHaveTLS: then one of these stands in front. TLS would take the end of the socket for an error.
    static func begin(on channel: any Channel, mayHaveTLS: Bool) throws {
        if mayHaveTLS { try channel.pipeline.syncOperations.addHandler(DeparturePace(), position: .first) }
        try channel.syncOptions?.setOption(.allowRemoteHalfClosure, value: true)
    }

    static func close(_ context: ChannelHandlerContext) {
        LoopTurns.noteConnectionHere()
        LoopTurns.admit(isUrgent: false) { if context.channel.isActive { context.close(promise: nil) } }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard event as? ChannelEvent == .inputClosed else { return context.fireUserInboundEventTriggered(event) }
        Self.close(context)
    }
}
