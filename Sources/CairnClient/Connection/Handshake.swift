package import NIOCore
package import NIOSSL
import NIOTLS

/// Stands behind a connection's TLS until the handshake is over. Nothing passes before `check` has accepted the other
/// end, and the handshake has a deadline.
package final class Handshake: ChannelInboundHandler, RemovableChannelHandler {
    package typealias InboundIn = ByteBuffer

    package struct Failure: Error, CustomStringConvertible {
        package let description: String

        package init(_ description: String) { self.description = description }

        /// BoringSSL's reason without its source files.
        init(_ error: any Error) {
            let text = "\(error)"
            let reason = text.firstRange(of: "OPENSSL_internal:").map { text[$0.upperBound...].prefix { $0 != " " } }
            let words = reason.map { $0.lowercased().replacing("_", with: " ") } ?? text
            description = error is NIOSSLExtraError ? "the certificate is for another host" : words
        }
    }

    private let timeout: TimeAmount
    private let check: (NIOSSLCertificate?) throws -> Void
    private var completion: ((Failure?) -> Void)?
    private var timer: Scheduled<Void>?
    private var hasPassed = false

    /// - Parameters:
    ///   - check: gets the other end's certificate, which TLS has verified.
    ///   - completion: called once; after a failure the connection is closed.
    package init(
        timeout: TimeAmount, check: @escaping (NIOSSLCertificate?) throws -> Void,
        completion: @escaping (Failure?) -> Void
    ) {
        self.timeout = timeout
        self.check = check
        self.completion = completion
    }

    package func handlerAdded(context: ChannelHandlerContext) {
        timer = context.eventLoop.assumeIsolated().scheduleTask(in: timeout) { [self] in
            end(Failure("the handshake took too long"), context)
        }
    }

    package func handlerRemoved(context: ChannelHandlerContext) { conclude(Failure("the connection was closed")) }

    package func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard case .handshakeCompleted? = event as? TLSUserEvent, completion != nil else {
            return context.fireUserInboundEventTriggered(event)
        }
        do { try check(try context.pipeline.syncOperations.nioSSL_peerCertificate()) } catch {
            return end(Failure("\(error)"), context)
        }
        hasPassed = true
        conclude(nil)
        context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
    }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if hasPassed { context.fireChannelRead(data) }
    }

    package func errorCaught(context: ChannelHandlerContext, error: any Error) { end(Failure(error), context) }

    private func end(_ failure: Failure, _ context: ChannelHandlerContext) {
        conclude(failure)
        context.close(promise: nil)
    }

    private func conclude(_ failure: Failure?) {
        timer.take()?.cancel()
        completion.take()?(failure)
    }
}

extension TLSConfiguration {
    /// With what holds for every connection of Cairn's.
    package var restricted: TLSConfiguration {
        var configuration = self
        configuration.minimumTLSVersion = .tlsv12
        configuration.cipherSuites = "ECDHE+AESGCM:ECDHE+CHACHA20"
        // Messages say how long they are, so a farewell proves nothing, and a silent peer must not delay the closing.
        configuration.shutdownTimeout = .milliseconds(50)
        return configuration
    }
}
