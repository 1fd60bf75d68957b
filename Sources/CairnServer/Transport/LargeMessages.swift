import Glibc
import NIOCore

/// Work on messages so long that a loop has better things to do: to copy, check or compress 16 MiB takes milliseconds,
/// and on its way from a client to a disk and back a document is copied some times.
enum LargeMessages {
    /// Above this a message is put together and taken apart on another thread.
    static let byteCount = 1 << 20
    /// Bytes that a socket takes beyond those on their way. Without a bound it takes megabytes in one call, and
    /// whatever is written next waits behind them.
    static let unsentBytesMax: SocketOptionValue = 256 << 10
    static let unsentBytes = ChannelOptions.Types.SocketOption(level: .tcp, name: .init(rawValue: TCP_NOTSENT_LOWAT))
    /// Bytes that have arrived and are not read yet. Linux doubles the number, for its own records.
    static let unreadBytesMax: SocketOptionValue = 512 << 10

    /// Bounds what a short message can find ahead of it at this end of a connection to a peer. Left to itself the
    /// kernel gathers megabytes of pieces there whenever the loop is slower than the sender.
    ///
    /// - Parameter roundTrip: beyond it the buffer is left to the kernel. It also bounds the bytes on their way, and a
    ///   distant peer needs more of those.
    @discardableResult
    static func boundUnread(
        in channel: any Channel, ifWithin roundTrip: TimeAmount = .milliseconds(1)
    ) -> EventLoopFuture<Void> {
        let done = channel.eventLoop.makeSucceededVoidFuture()
        guard let socket = channel as? any SocketOptionProvider else { return done }
        return socket.getTCPInfo().flatMap { facts in
            .microseconds(Int64(facts.tcpi_rtt)) < roundTrip
                ? channel.setOption(.socketOption(.so_rcvbuf), value: unreadBytesMax) : done
        }
    }
}
