import HummingbirdCore
import Logging
import NIOCore

/// Hummingbird's HTTP behind a ``TLSDoor``.
struct ProtectedChannel<Base: ServerChildChannel>: ServerChildChannel {
    let base: Base
    let door: TLSDoor

    func setup(channel: any Channel, logger: Logger) -> EventLoopFuture<Base.Value> {
        channel.eventLoop.makeCompletedFuture { try door.protect(channel) }
            .flatMap { base.setup(channel: channel, logger: logger) }
    }

    @concurrent func handle(value: Base.Value, logger: Logger) async { await base.handle(value: value, logger: logger) }
}

extension ServerChildChannel {
    func behind(_ door: TLSDoor?) -> any ServerChildChannel {
        door.map { ProtectedChannel(base: self, door: $0) } ?? self
    }
}
