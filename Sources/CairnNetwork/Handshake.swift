package import CairnCertificates
package import NIOCore
package import NIOSSL
import NIOTLS

/// Stands behind a connection's TLS until the handshake is over, and verifies the other end's certificates for it.
/// Nothing passes before `check` has accepted the other end, and the handshake has a deadline.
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
    private let trust: Trust
    private let role: Trust.Role
    private let check: ([CertificateFacts]) throws -> Void
    private var chain: [CertificateFacts] = []
    private var completion: ((Failure?) -> Void)?
    private var timer: Scheduled<Void>?
    private var hasPassed = false

    /// - Parameters:
    ///   - role: that of the other end.
    ///   - check: gets the verified chain from the other end's certificate up; it is empty where none was shown.
    ///   - completion: called once; after a failure the connection is closed.
    package init(
        timeout: TimeAmount, trust: Trust, of role: Trust.Role, check: @escaping ([CertificateFacts]) throws -> Void,
        completion: @escaping (Failure?) -> Void
    ) {
        self.timeout = timeout
        self.trust = trust
        self.role = role
        self.check = check
        self.completion = completion
    }

    /// The `customVerificationCallback` of the connection's TLS. BoringSSL's own verification leaves out the
    /// constraints of the topmost authority, and does not say which chain it has found.
    package func verify(_ shown: [NIOSSLCertificate], _ verdict: EventLoopPromise<NIOSSLVerificationResult>) {
        do {
            chain = try trust.chain(from: try shown.map { try $0.toDERBytes() }, as: role)
            verdict.succeed(.certificateVerified)
        } catch {
            conclude(Failure("\(error)"))
            verdict.succeed(.failed)
        }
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
        do {
            if chain.isEmpty, let remembered = try context.pipeline.syncOperations.nioSSL_peerCertificate() {
                chain = try trust.chain(resuming: try remembered.toDERBytes(), as: role)
            }
            try check(chain)
        } catch {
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
        // BoringSSL has P-521 and Ed25519, and offers them only when it is told to.
        configuration.curves = [.x25519_MLKEM768, .x25519, .secp256r1, .secp384r1, .secp521r1]
        configuration.verifySignatureAlgorithms = [
            .ecdsaSecp256R1Sha256, .ecdsaSecp384R1Sha384, .ecdsaSecp521R1Sha512, .ed25519,
            .rsaPssRsaeSha256, .rsaPssRsaeSha384, .rsaPssRsaeSha512, .rsaPkcs1Sha256, .rsaPkcs1Sha384, .rsaPkcs1Sha512,
        ]
        // ``Handshake`` verifies. A connection that is made without it believes nobody.
        configuration.trustRoots = .certificates([])
        // Messages say how long they are, so a farewell proves nothing, and a silent peer must not delay the closing.
        configuration.shutdownTimeout = .milliseconds(50)
        return configuration
    }
}
