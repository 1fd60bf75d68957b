import NIOCore
import NIOPosix

/// Takes the connections of the client port and of the peer port. What all of them need is set here once.
struct Acceptor: Sendable {
    /// Connections that may wait to be accepted.
    let backlog: Int32
    /// Nil for a port without TLS.
    let door: TLSDoor?

    /// - Parameter setUp: sets the options of the port's purpose and adds its handlers, before anything is read. When
    ///   it throws, the connection is closed.
    func bind(
        _ endpoint: SocketEndpoint, group: any EventLoopGroup, setUp: @escaping @Sendable (any Channel) throws -> Void
    ) async throws -> any Channel {
        try await ServerBootstrap(group: group)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .serverChannelOption(.backlog, value: backlog)
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelOption(LargeMessages.unsentBytes, value: LargeMessages.unsentBytesMax)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try door?.protect(channel)
                    try setUp(channel)
                }
            }
            .bind(host: endpoint.host, port: endpoint.port).get()
    }
}
