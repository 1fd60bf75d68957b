import Foundation
import SwiftASN1
import X509

/// What Cairn reads of a certificate. Whether to believe it is for TLS to say.
package struct CertificateFacts: Sendable {
    /// In the form of RFC 4514, which is also the name of the user that logs in with it.
    package let subject: String
    package let issuer: String
    package let serialNumber: SerialNumber
    package let begins: Date
    package let ends: Date
    package let hosts: [String]
    package let isAuthority: Bool
    /// Whether it may stand at the accepting end of a connection, and at the calling end.
    package let mayServe: Bool
    package let mayCall: Bool
    /// The subject's organisation, unit and domain components, in order.
    private let home: [String]

    package init(der: [UInt8]) throws { try self.init(Certificate(derEncoded: der)) }

    init(_ certificate: Certificate) throws {
        subject = certificate.subject.description
        issuer = certificate.issuer.description
        serialNumber = SerialNumber(certificate.serialNumber.bytes)
        (begins, ends) = (certificate.notValidBefore, certificate.notValidAfter)
        hosts = try (certificate.extensions.subjectAlternativeNames ?? SubjectAlternativeNames()).compactMap { name in
            switch name {
            case .dnsName(let host): host
            case .ipAddress(let address): Self.text(ofAddress: Array(address.bytes))
            default: nil
            }
        }
        isAuthority =
            if case .isCertificateAuthority? = try certificate.extensions.basicConstraints { true } else { false }
        let uses = try certificate.extensions.extendedKeyUsage
        (mayServe, mayCall) = (uses?.contains(.serverAuth) ?? true, uses?.contains(.clientAuth) ?? true)
        let kinds: [ASN1ObjectIdentifier] = [
            .RDNAttributeType.organizationName, .RDNAttributeType.organizationalUnitName,
            .RDNAttributeType.domainComponent,
        ]
        home = certificate.subject.joined().filter { kinds.contains($0.type) }.map(\.description).sorted()
    }

    /// The certificates of a file in PEM.
    package static func all(in pem: PEM) throws -> [CertificateFacts] {
        try pem.blocks("CERTIFICATE").map(CertificateFacts.init(der:))
    }

    /// Whether nodes could know each other by it.
    package var canNameNode: Bool { !home.isEmpty && mayServe && mayCall && !isAuthority }

    /// Whether it is that of a node of the same cluster as `own`. An authority signs for users and for other services
    /// too, so its signature is not enough. As in MongoDB, the subjects have to agree in O, OU and DC.
    package func isOfNode(beside own: CertificateFacts) -> Bool { canNameNode && home == own.home }

    private static func text(ofAddress bytes: [UInt8]) -> String {
        guard bytes.count == 16 else { return bytes.map { "\($0)" }.joined(separator: ".") }
        let words = stride(from: 0, to: 16, by: 2).map { Int(bytes[$0]) << 8 | Int(bytes[$0 + 1]) }
        return words.map { String($0, radix: 16) }.joined(separator: ":")
    }
}

package struct SerialNumber: Hashable, Sendable, CustomStringConvertible {
    private let bytes: [UInt8]

    /// Big-endian; leading zeros do not count.
    init(_ bytes: some Collection<UInt8>) { self.bytes = Array(bytes.drop { $0 == 0 }) }

    package var description: String { bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined() }

    /// Those that a file revokes. It has revocation lists, or the certificates themselves. A list's signature is not
    /// checked: the file is the owner's, and all that it can do is refuse.
    package static func revoked(in pem: PEM) throws -> Set<SerialNumber> {
        var numbers = Set(try CertificateFacts.all(in: pem).map(\.serialNumber))
        func parts(_ node: ASN1Node?) -> [ASN1Node] {
            if case .constructed(let parts)? = node?.content { Array(parts) } else { [] }
        }
        for list in pem.blocks("X509 CRL") {
            // RFC 5280, 5.1: the sequences of a list are its algorithm, its issuer, and its entries if it has any.
            let sequences = parts(parts(try DER.parse(list)).first).filter { $0.identifier == .sequence }
            for entry in parts(sequences.dropFirst(2).first) {
                guard case .primitive(let number)? = parts(entry).first?.content else {
                    throw CertificateError("an entry of the revocation list has no serial number")
                }
                numbers.insert(SerialNumber(number))
            }
        }
        return numbers
    }
}

package struct CertificateError: Error, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}
