package import CairnCertificates
package import NIOCore
import NIOPosix
package import NIOSSL

/// Opens every outgoing connection, a client's and a node's. What all of them need is set here once.
package struct Connector: Sendable {
    package struct TLS: Sendable {
        let context: NIOSSLContext
        let trust: Trust
        let check: @Sendable ([CertificateFacts], any Channel) throws -> Void

        /// - Parameter check: may refuse a chain that `trust` has verified.
        package init(
            _ context: NIOSSLContext, trust: Trust,
            check: @escaping @Sendable ([CertificateFacts], any Channel) throws -> Void = { _, _ in }
        ) {
            self.context = context
            self.trust = trust
            self.check = check
        }
    }

    private let timeout: TimeAmount
    private let tls: TLS?

    /// - Parameter timeout: for the connection, and once more for its handshake.
    package init(timeout: TimeAmount, tls: TLS? = nil) {
        self.timeout = timeout
        self.tls = tls
    }

    /// - Parameter setUp: sets the options of the connection's purpose and adds its handlers, before anything is read.
    /// - Returns: the channel, once the other end has proved who it is.
    package func connect(
        host: String, port: Int, on eventLoop: any EventLoop, setUp: @escaping @Sendable (any Channel) throws -> Void
    ) -> EventLoopFuture<any Channel> {
        let bootstrap = ClientBootstrap(group: eventLoop)
            .connectTimeout(timeout)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
        guard let tls else {
            return bootstrap.channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture { try setUp(channel) }
            }
            .connect(host: host, port: port)
        }
        // A name may have several addresses, so TLS begins on the channel that has won.
        return bootstrap.connect(host: host, port: port).flatMap { channel in
            let secured = eventLoop.makePromise(of: (any Channel).self)
            let handshake = Handshake(timeout: timeout, trust: tls.trust, of: .server) { chain in
                try tls.check(chain, channel)
                try setUp(channel)
            } completion: { failure in
                if let failure { secured.fail(failure) } else { secured.succeed(channel) }
            }
            do {
                // An address is no name for SNI. It is compared with the certificate all the same.
                let name = (try? SocketAddress(ipAddress: host, port: port)) == nil ? host : nil
                let handler = try NIOSSLClientHandler(
                    context: tls.context, serverHostname: name, customVerificationCallback: handshake.verify)
                try channel.pipeline.syncOperations.addHandler(handshake)
                try channel.pipeline.syncOperations.addHandler(handler, position: .first)
            } catch {
                secured.fail(error)
                channel.close(promise: nil)
            }
            return secured.futureResult
        }
    }
}
