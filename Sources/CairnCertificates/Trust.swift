import Synchronization
internal import CX509

/// The authorities that one end of a connection believes. libcrypto verifies each chain up to one of them as RFC 5280
/// has it: signatures, times, uses, and the constraints of every authority, the topmost included.
///
/// Safety: each pointer is that of an object which lives until its function returns.
package final class Trust: Sendable {
    /// The end of the connection at which a certificate is shown.
    package enum Role: String, Sendable {
        case server = "ssl_server"
        case client = "ssl_client"
    }

    /// A stranger chooses how many certificates it shows, and each takes time to read.
    private static let shownMax = 10

    private let store: CryptoObject
    /// The intermediate authorities of the chains that have been verified.
    private let intermediates = Mutex<[CertificateFacts]>([])

    /// - Parameter authorities: nil for those of the system.
    package init(authorities: [CertificateFacts]?) {
        guard let store = unsafe CryptoObject(X509_STORE_new(), free: X509_STORE_free) else {
            preconditionFailure("libcrypto has no memory for a store of certificates")
        }
        // An authority that is not added is not believed, and the refusal of its chains says so.
        unsafe store.with { store in
            if authorities == nil { unsafe X509_STORE_set_default_paths(store) }
            for authority in authorities ?? [] {
                _ = unsafe authority.object.with { unsafe X509_STORE_add_cert(store, $0) }
            }
        }
        self.store = store
    }

    /// The way from the first of the certificates that the other end has shown, in DER, up to an authority.
    package func chain(from shown: [[UInt8]], as role: Role) throws -> [CertificateFacts] {
        let chain = try verify(try shown.prefix(Self.shownMax).map { try CertificateFacts(der: $0) }, as: role)
        intermediates.withLock { known in
            for authority in chain.dropFirst().dropLast() where !known.contains(where: authority.isSame) {
                known.append(authority)
            }
        }
        return chain
    }

    /// The same for a session of TLS that is resumed, which remembers only the first certificate.
    package func chain(resuming own: [UInt8], as role: Role) throws -> [CertificateFacts] {
        try verify([try CertificateFacts(der: own)] + intermediates.withLock { $0 }, as: role)
    }

    private func verify(_ shown: [CertificateFacts], as role: Role) throws -> [CertificateFacts] {
        guard let own = shown.first else { throw CertificateError("no certificate was shown") }
        let (context, others) = unsafe (X509_STORE_CTX_new(), OPENSSL_sk_new_null())
        defer {
            unsafe X509_STORE_CTX_free(context)
            unsafe OPENSSL_sk_free(others)
            ERR_clear_error()
            withExtendedLifetime((shown, store)) {}
        }
        for other in shown.dropFirst() {
            _ = unsafe other.object.with { unsafe OPENSSL_sk_push(others, UnsafeRawPointer($0)) }
        }
        let begun = unsafe store.with { store in
            unsafe own.object.with { unsafe context == nil ? 0 : X509_STORE_CTX_init(context, store, $0, others) }
        }
        guard begun == 1, unsafe X509_STORE_CTX_set_default(context, role.rawValue) == 1 else {
            throw CertificateError("libcrypto has no memory to verify a certificate")
        }
        // No signature by MD5 or SHA-1, and no RSA key below 1,024 bits.
        unsafe X509_VERIFY_PARAM_set_auth_level(X509_STORE_CTX_get0_param(context), 1)
        guard unsafe X509_verify_cert(context) == 1 else {
            let reason = unsafe String(cString: X509_verify_cert_error_string(Int(X509_STORE_CTX_get_error(context))))
            throw CertificateError("certificate verify failed: \(reason)")
        }
        let chain = unsafe X509_STORE_CTX_get0_chain(context)
        return try (0..<(unsafe OPENSSL_sk_num(chain))).map { index in
            guard let link = unsafe CertificateFacts(sharing: OpaquePointer(OPENSSL_sk_value(chain, index))) else {
                throw CertificateError("libcrypto cannot share a certificate")
            }
            return link
        }
    }
}
