import Foundation
internal import CX509

/// What Cairn reads of a certificate. Whether to believe it is for ``Trust`` to say.
///
/// Safety: pointers into a certificate are used only while ``CryptoObject/with(_:)`` lends it.
package struct CertificateFacts: Sendable {
    let object: CryptoObject

    package init(der: [UInt8]) throws(CertificateError) {
        let parsed = unsafe der.withUnsafeBufferPointer { bytes in
            var next = bytes.baseAddress
            return unsafe CryptoObject(d2i_X509(nil, &next, bytes.count), free: X509_free)
        }
        guard let parsed else { throw CertificateError("a certificate is damaged") }
        object = parsed
    }

    init(object: CryptoObject) { self.object = object }

    /// Takes a reference of its own.
    init?(sharing certificate: OpaquePointer?) {
        guard unsafe X509_up_ref(certificate) == 1, let shared = unsafe CryptoObject(certificate, free: X509_free)
        else { return nil }
        object = shared
    }

    /// The certificates of a file in PEM.
    package static func all(in pem: PEM) throws -> [CertificateFacts] {
        try pem.blocks("CERTIFICATE").map { try CertificateFacts(der: $0) }
    }

    /// As `openssl x509 -nameopt RFC2253` prints it, which is also the name of the user that logs in with it.
    package var subject: String { unsafe object.with { unsafe Self.text(ofName: X509_get_subject_name($0)) } }

    package var issuer: String { unsafe object.with { unsafe Self.text(ofName: X509_get_issuer_name($0)) } }

    /// In hexadecimal digits.
    package var serialNumber: String {
        let bytes = unsafe object.with { unsafe Self.bytes(of: X509_get0_serialNumber($0)) }
        return bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
    }

    package var ends: Date {
        unsafe object.with { certificate in
            var time = unsafe tm()
            guard unsafe ASN1_TIME_to_tm(X509_get0_notAfter(certificate), &time) == 1 else { return .distantPast }
            return Date(timeIntervalSince1970: TimeInterval(unsafe timegm(&time)))
        }
    }

    /// The names and addresses among its alternative names.
    package var hosts: [String] {
        unsafe object.with { certificate in
            let names = unsafe OpaquePointer(X509_get_ext_d2i(certificate, NID_subject_alt_name, nil, nil))
            defer { unsafe GENERAL_NAMES_free(names) }
            return (0..<max(0, unsafe OPENSSL_sk_num(names))).compactMap { index -> String? in
                var kind: Int32 = 0
                let name = unsafe OPENSSL_sk_value(names, index)?.assumingMemoryBound(to: GENERAL_NAME.self)
                let value = unsafe GENERAL_NAME_get0_value(name, &kind)
                guard kind == GEN_DNS || kind == GEN_IPADD else { return nil }
                let bytes = unsafe Self.bytes(of: value?.assumingMemoryBound(to: ASN1_STRING.self))
                return kind == GEN_DNS ? String(decoding: bytes, as: UTF8.self) : Self.text(ofAddress: bytes)
            }
        }
    }

    /// Whether a caller who wants that name or address accepts it.
    package func names(_ host: String) -> Bool {
        unsafe object.with { unsafe X509_check_ip_asc($0, host, 0) == 1 || X509_check_host($0, host, 0, 0, nil) == 1 }
    }

    package var isAuthority: Bool {
        unsafe object.with { unsafe X509_get_extension_flags($0) & UInt32(EXFLAG_CA) != 0 }
    }

    /// Whether it may stand at the accepting end of a connection.
    package var mayServe: Bool { hasUse(XKU_SSL_SERVER) }

    /// Whether its own key is one that signs with RSA-PSS alone, as against an RSA key.
    package var hasPSSKey: Bool {
        unsafe object.with { certificate in
            guard let key = unsafe X509_get0_pubkey(certificate) else { return false }
            return unsafe EVP_PKEY_get_base_id(key) == NID_rsassaPss
        }
    }

    /// Whether nodes could know each other by it.
    package var canNameNode: Bool { !home.isEmpty && mayServe && hasUse(XKU_SSL_CLIENT) && !isAuthority }

    /// Whether it is that of a node of the same cluster as `own`. An authority signs for users and for other services
    /// too, so its signature is not enough. As in MongoDB, the subjects have to agree in O, OU and DC.
    package func isOfNode(beside own: CertificateFacts) -> Bool { canNameNode && home == own.home }

    /// Whether both have one issuer, number and key. Their bytes may differ: anybody can turn a signature of ECDSA
    /// into a second one that holds too.
    func isSame(as other: CertificateFacts) -> Bool {
        unsafe object.with { own in
            unsafe other.object.with { other in
                unsafe X509_issuer_and_serial_cmp(own, other) == 0
                    && X509_PUBKEY_eq(X509_get_X509_PUBKEY(own), X509_get_X509_PUBKEY(other)) == 1
            }
        }
    }

    private func hasUse(_ use: Int32) -> Bool {
        unsafe object.with { unsafe X509_get_extended_key_usage($0) & UInt32(use) != 0 }
    }

    /// The subject's organisations, units and domain components, sorted.
    private var home: [String] {
        unsafe object.with { certificate in
            let name = unsafe X509_get_subject_name(certificate)
            return (0..<(unsafe X509_NAME_entry_count(name))).compactMap { index -> String? in
                let entry = unsafe X509_NAME_get_entry(name, index)
                let kind = unsafe OBJ_obj2nid(X509_NAME_ENTRY_get_object(entry))
                guard [NID_organizationName, NID_organizationalUnitName, NID_domainComponent].contains(kind) else {
                    return nil
                }
                let value = unsafe printed {
                    unsafe ASN1_STRING_print_ex($0, X509_NAME_ENTRY_get_data(entry), cairn_rfc2253_flags())
                }
                return "\(kind)=\(value)"
            }.sorted()
        }
    }

    private static func text(ofName name: OpaquePointer?) -> String {
        unsafe printed { unsafe X509_NAME_print_ex($0, name, 0, cairn_rfc2253_flags()) }
    }

    static func bytes(of string: UnsafePointer<ASN1_STRING>?) -> [UInt8] {
        unsafe Array(UnsafeBufferPointer(start: ASN1_STRING_get0_data(string), count: Int(ASN1_STRING_length(string))))
    }

    private static func text(ofAddress bytes: [UInt8]) -> String {
        guard bytes.count == 16 else { return bytes.map { "\($0)" }.joined(separator: ".") }
        let words = stride(from: 0, to: 16, by: 2).map { Int(bytes[$0]) << 8 | Int(bytes[$0 + 1]) }
        return words.map { String($0, radix: 16) }.joined(separator: ":")
    }
}

package struct CertificateError: Error, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}
