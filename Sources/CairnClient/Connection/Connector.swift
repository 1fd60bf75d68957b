package import NIOCore
import NIOPosix

/// Opens every outgoing connection, a client's and a node's. What all of them need is set here once.
package struct Connector: Sendable {
    package var timeout: TimeAmount

    package init(timeout: TimeAmount) { self.timeout = timeout }

    /// - Parameter setUp: sets the options of the connection's purpose and adds its handlers, before anything is read.
    package func connect(
        host: String, port: Int, on eventLoop: any EventLoop, setUp: @escaping @Sendable (any Channel) throws -> Void
    ) -> EventLoopFuture<any Channel> {
        ClientBootstrap(group: eventLoop)
            .connectTimeout(timeout)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelInitializer { channel in channel.eventLoop.makeCompletedFuture { try setUp(channel) } }
            .connect(host: host, port: port)
    }
}
