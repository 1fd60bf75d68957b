internal import CX509

/// What a file of revocation lists and of revoked certificates refuses.
///
/// The file is the owner's, and all that it can do is refuse. So an authority needs no list, and a list counts also
/// after its end and where its signer is not known.
///
/// Safety: pointers are used only while ``CryptoObject/with(_:)`` lends them.
package struct Revocations: Sendable {
    private var certificates: [CertificateFacts] = []
    private var lists: [(list: CryptoObject, signer: CertificateFacts?)] = []

    package init() {}

    /// - Parameter authorities: where two of them have one name, a list's signature tells whose it is.
    package init(_ pem: PEM, authorities: [CertificateFacts]) throws {
        certificates = try CertificateFacts.all(in: pem)
        for der in pem.blocks("X509 CRL") {
            let list = unsafe der.withUnsafeBufferPointer { bytes in
                var next = bytes.baseAddress
                return unsafe CryptoObject(d2i_X509_CRL(nil, &next, bytes.count), free: X509_CRL_free)
            }
            guard let list else { throw CertificateError("a revocation list is damaged") }
            lists.append((list, authorities.first { unsafe Self.has($0, signed: list, by: X509_CRL_verify) }))
        }
    }

    /// The first certificate of a chain that is revoked. All below it fall with it.
    package func first(in chain: [CertificateFacts]) -> CertificateFacts? {
        chain.first { certificate in
            certificates.contains(where: certificate.isSame)
                || lists.contains { Self.has($0.list, signedBy: $0.signer, entryFor: certificate) }
        }
    }

    /// libcrypto compares the issuer's name and the serial number.
    private static func has(
        _ list: CryptoObject, signedBy signer: CertificateFacts?, entryFor certificate: CertificateFacts
    ) -> Bool {
        let found = unsafe list.with { list in
            unsafe certificate.object.with { unsafe X509_CRL_get0_by_cert(list, nil, $0) }
        }
        return found == 1 && signer.map { unsafe has($0, signed: certificate.object, by: X509_verify) } != false
    }

    private static func has(
        _ authority: CertificateFacts, signed object: CryptoObject, by verify: (OpaquePointer?, OpaquePointer?) -> Int32
    ) -> Bool {
        defer { ERR_clear_error() }
        return unsafe authority.object.with { authority in
            unsafe object.with { unsafe verify($0, X509_get0_pubkey(authority)) == 1 }
        }
    }
}
