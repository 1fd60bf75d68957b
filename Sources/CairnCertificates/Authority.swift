import Foundation
internal import CX509

/// A cluster's own certificate authority. All keys that it makes are P-256, which every driver's TLS has.
///
/// Safety: pointers are used only while ``CryptoObject/with(_:)`` lends them, and libcrypto copies what it is given.
package struct Authority {
    package enum Holder {
        /// The names and addresses by which clients and peers reach it.
        case node(hosts: [String])
        case user(String)
    }

    private let certificate: CertificateFacts
    private let key: CryptoObject

    /// Makes a new authority, which signs its own certificate.
    package init(organization: String, until end: Date) throws {
        let draft = try CertificateDraft(until: end)
        try draft.addToSubject(NID_organizationName, organization)
        try draft.addToSubject(NID_commonName, "Cairn authority")
        try draft.sign(
            as: draft.certificate, with: draft.key,
            extensions: [
                (NID_basic_constraints, "critical,CA:TRUE,pathlen:0"), (NID_key_usage, "critical,keyCertSign,cRLSign"),
                (NID_subject_key_identifier, "hash"),
            ])
        (certificate, key) = (CertificateFacts(object: draft.certificate), draft.key)
    }

    package init(certificate: PEM, key: PEM) throws {
        guard let der = certificate.blocks("CERTIFICATE").first, let text = key.privateKey else {
            throw CertificateError("an authority needs its certificate and its private key")
        }
        let parsed = unsafe text.withCString { text in
            let stream = unsafe BIO_new_mem_buf(text, -1)
            defer { unsafe BIO_free(stream) }
            return unsafe CryptoObject(PEM_read_bio_PrivateKey(stream, nil, nil, nil), free: EVP_PKEY_free)
        }
        guard let parsed else { throw CertificateError("the authority's key is damaged") }
        (self.certificate, self.key) = (try CertificateFacts(der: der), parsed)
        let match = unsafe self.certificate.object.with { own in
            unsafe parsed.with { unsafe X509_check_private_key(own, $0) }
        }
        guard match == 1 else { throw CertificateError("the authority's key is not that of its certificate") }
    }

    package func certificateText() throws -> String { try Self.text(ofCertificate: certificate.object) }

    package func keyText() throws -> String { try Self.text(ofKey: key) }

    /// A certificate and its new private key in one text, as drivers and nodes take them.
    package func issue(to holder: Holder, until end: Date) throws -> String {
        let (unit, name, hosts, uses): (String, String, [String], String) =
            switch holder {
            case .node(let hosts): ("nodes", String(hosts[0].prefix(64)), hosts, "serverAuth,clientAuth")
            case .user(let name): ("users", name, [], "clientAuth")
            }
        var extensions = [
            (NID_basic_constraints, "critical,CA:FALSE"), (NID_key_usage, "critical,digitalSignature"),
            (NID_ext_key_usage, uses), (NID_subject_key_identifier, "hash"),
        ]
        if unsafe certificate.object.with({ unsafe X509_get0_subject_key_id($0) != nil }) {
            extensions.append((NID_authority_key_identifier, "keyid"))
        }
        if !hosts.isEmpty {
            extensions.append((NID_subject_alt_name, try hosts.map(Self.alternativeName).joined(separator: ",")))
        }
        let draft = try CertificateDraft(until: min(end, certificate.ends))
        try draft.copyOrganizations(of: certificate)
        try draft.addToSubject(NID_organizationalUnitName, unit)
        try draft.addToSubject(NID_commonName, name)
        try draft.sign(as: certificate.object, with: key, extensions: extensions)
        return try Self.text(ofCertificate: draft.certificate) + Self.text(ofKey: draft.key)
    }

    /// A host in the syntax of x509v3_config(5). None of the characters that pass has a meaning there.
    private static func alternativeName(of host: String) throws -> String {
        var address = [UInt8](repeating: 0, count: 16)
        // Safety: each call writes at most 16 bytes.
        if unsafe inet_pton(AF_INET, host, &address) == 1 || inet_pton(AF_INET6, host, &address) == 1 {
            return "IP:\(host)"
        }
        guard !host.isEmpty, host.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "-_.*".contains($0)) })
        else {
            throw CertificateError("'\(host)' is no host name and no IP address; leave the port out")
        }
        return "DNS:\(host)"
    }

    private static func text(ofCertificate certificate: CryptoObject) throws -> String {
        unsafe try text(of: certificate, by: PEM_write_bio_X509)
    }

    private static func text(ofKey key: CryptoObject) throws -> String {
        unsafe try text(of: key) { unsafe PEM_write_bio_PrivateKey($0, $1, nil, nil, 0, nil, nil) }
    }

    private static func text(of object: CryptoObject, by write: (OpaquePointer?, OpaquePointer?) -> Int32) throws
        -> String
    {
        let text = unsafe object.with { object in unsafe printed { unsafe write($0, object) == 1 ? 0 : -1 } }
        guard !text.isEmpty else { throw CertificateError("libcrypto cannot write PEM") }
        return text
    }
}

/// A certificate for a new key, until it is signed.
private struct CertificateDraft {
    let certificate: CryptoObject
    let key: CryptoObject

    /// Clocks differ, so a certificate begins a day before it is made.
    private static let earlier: TimeInterval = 86_400
    /// A serial number is positive and has at most 20 bytes (RFC 5280, 4.1.2.2).
    private static let serialBits: Int32 = 159

    init(until end: Date) throws {
        guard let certificate = unsafe CryptoObject(X509_new(), free: X509_free),
            let key = unsafe CryptoObject(cairn_new_p256_key(), free: EVP_PKEY_free),
            let serial = unsafe CryptoObject(BN_new(), free: BN_free)
        else { throw CertificateError("libcrypto cannot make a key") }
        (self.certificate, self.key) = (certificate, key)
        let start = min(Date(), end) - Self.earlier
        unsafe try change { own in
            unsafe X509_set_version(own, Int(X509_VERSION_3)) == 1
                && key.with { unsafe X509_set_pubkey(own, $0) == 1 }
                && serial.with { unsafe BN_rand($0, Self.serialBits, BN_RAND_TOP_ANY, BN_RAND_BOTTOM_ANY) == 1 }
                && serial.with { unsafe BN_to_ASN1_INTEGER($0, X509_get_serialNumber(own)) != nil }
        }
        unsafe try change { own in
            unsafe ASN1_TIME_set(X509_getm_notBefore(own), time_t(start.timeIntervalSince1970)) != nil
                && ASN1_TIME_set(X509_getm_notAfter(own), time_t(end.timeIntervalSince1970)) != nil
        }
    }

    func addToSubject(_ kind: Int32, _ value: String) throws {
        unsafe try change {
            unsafe X509_NAME_add_entry_by_NID(X509_get_subject_name($0), kind, V_ASN1_UTF8STRING, value, -1, -1, 0) == 1
        }
    }

    /// Begins the subject with each relative name of the authority's that has an organisation.
    func copyOrganizations(of authority: CertificateFacts) throws {
        let kept = authority.relativeNames.filter { $0.contains { $0.kind == NID_organizationName } }
        for (place, attribute) in kept.flatMap({ $0.enumerated() }) {
            unsafe try change { own in
                unsafe authority.object.with {
                    let entry = unsafe X509_NAME_get_entry(X509_get_subject_name($0), attribute.index)
                    // 0 begins a relative name, and -1 adds to the last one.
                    return unsafe X509_NAME_add_entry(X509_get_subject_name(own), entry, -1, place == 0 ? 0 : -1) == 1
                }
            }
        }
    }

    /// - Parameter extensions: each in the syntax of x509v3_config(5).
    func sign(as issuer: CryptoObject, with key: CryptoObject, extensions: [(kind: Int32, value: String)]) throws {
        unsafe try change { own in
            unsafe issuer.with { issuer in
                var context = unsafe X509V3_CTX()
                unsafe X509V3_set_ctx(&context, issuer, own, nil, nil, 0)
                return unsafe X509_set_issuer_name(own, X509_get_subject_name(issuer)) == 1
                    && extensions.allSatisfy { kind, value in
                        let made = unsafe X509V3_EXT_nconf_nid(nil, &context, kind, value)
                        defer { unsafe X509_EXTENSION_free(made) }
                        return unsafe made != nil && X509_add_ext(own, made, -1) == 1
                    }
            }
        }
        unsafe try change { own in
            unsafe key.with { key in
                // The larger curves get a digest of their strength; nil is SHA-256, or none for Ed25519.
                let bits = unsafe EVP_PKEY_get_bits(key)
                return unsafe X509_sign(own, key, bits == 384 ? EVP_sha384() : bits == 521 ? EVP_sha512() : nil) > 0
            }
        }
    }

    private func change(_ succeeds: (OpaquePointer) -> Bool) throws {
        guard unsafe !certificate.with(succeeds) else { return }
        let reason = unsafe ERR_reason_error_string(ERR_get_error()).map { unsafe String(cString: $0) }
        throw CertificateError("libcrypto cannot make the certificate: \(reason ?? "it gives no reason")")
    }
}
