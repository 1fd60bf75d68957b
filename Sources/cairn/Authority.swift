import CairnCertificates
import Crypto
import Foundation
import Glibc
import SwiftASN1
import X509

/// A cluster's own certificate authority. All its keys are P-256, which every driver's TLS has.
struct Authority {
    enum Holder {
        /// The names and addresses by which clients and peers reach it.
        case node(hosts: [String])
        case user(String)
    }

    private let certificate: Certificate
    private let key: Certificate.PrivateKey

    /// Clocks differ, so a certificate begins a day before it is made.
    private static let earlier: TimeInterval = 86_400

    /// A new one.
    init(organization: String, until end: Date) throws {
        key = Certificate.PrivateKey(P256.Signing.PrivateKey())
        let name = try DistinguishedName {
            OrganizationName(organization)
            CommonName("Cairn authority")
        }
        let identifier = SubjectKeyIdentifier(hash: key.publicKey)
        certificate = try Certificate(
            version: .v3, serialNumber: Certificate.SerialNumber(), publicKey: key.publicKey,
            notValidBefore: min(Date(), end) - Self.earlier, notValidAfter: end, issuer: name, subject: name,
            extensions: try Certificate.Extensions {
                Critical(BasicConstraints.isCertificateAuthority(maxPathLength: 0))
                Critical(KeyUsage(keyCertSign: true, cRLSign: true))
                identifier
            }, issuerPrivateKey: key)
    }

    init(certificate: PEM, key: PEM) throws {
        guard let der = certificate.blocks("CERTIFICATE").first, let text = key.privateKey else {
            throw CertificateError("an authority needs its certificate and its private key")
        }
        self.certificate = try Certificate(derEncoded: der)
        self.key = try Certificate.PrivateKey(pemEncoded: text)
        guard self.key.publicKey == self.certificate.publicKey else {
            throw CertificateError("the authority's key is not that of its certificate")
        }
    }

    func certificateText() throws -> String { try certificate.serializeAsPEM().pemString + "\n" }

    func keyText() throws -> String { try key.serializeAsPEM().pemString + "\n" }

    /// A certificate and its new private key in one text, as drivers and nodes take them.
    func issue(to holder: Holder, until end: Date) throws -> String {
        let own = Certificate.PrivateKey(P256.Signing.PrivateKey())
        let (unit, name, hosts, uses): (String, String, [String], [ExtendedKeyUsage.Usage]) =
            switch holder {
            case .node(let hosts): ("nodes", String(hosts[0].prefix(64)), hosts, [.serverAuth, .clientAuth])
            case .user(let name): ("users", name, [], [.clientAuth])
            }
        var subject = DistinguishedName(
            certificate.subject.filter { $0.contains { $0.type == .RDNAttributeType.organizationName } })
        subject = try DistinguishedName(
            subject
                + DistinguishedName {
                    OrganizationalUnitName(unit)
                    CommonName(name)
                })
        let signer = try certificate.extensions.subjectKeyIdentifier?.keyIdentifier
        let issued = try Certificate(
            version: .v3, serialNumber: Certificate.SerialNumber(), publicKey: own.publicKey,
            notValidBefore: min(Date(), end) - Self.earlier, notValidAfter: min(end, certificate.notValidAfter),
            issuer: certificate.subject, subject: subject,
            extensions: try Certificate.Extensions {
                Critical(BasicConstraints.notCertificateAuthority)
                Critical(KeyUsage(digitalSignature: true))
                try ExtendedKeyUsage(uses)
                SubjectKeyIdentifier(hash: own.publicKey)
                if let signer { AuthorityKeyIdentifier(keyIdentifier: signer) }
                if !hosts.isEmpty { SubjectAlternativeNames(try hosts.map(Self.name(ofHost:))) }
            }, issuerPrivateKey: key)
        return try "\(issued.serializeAsPEM().pemString)\n\(own.serializeAsPEM().pemString)\n"
    }

    private static func name(ofHost host: String) throws -> GeneralName {
        var bytes = [UInt8](repeating: 0, count: 16)
        // Safety: each call writes at most 16 bytes.
        if unsafe inet_pton(AF_INET, host, &bytes) == 1 {
            return .ipAddress(ASN1OctetString(contentBytes: bytes[..<4]))
        }
        if unsafe inet_pton(AF_INET6, host, &bytes) == 1 {
            return .ipAddress(ASN1OctetString(contentBytes: bytes[...]))
        }
        guard !host.isEmpty, host.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "-_.*".contains($0)) })
        else {
            throw CertificateError("'\(host)' is no host name and no IP address; leave the port out")
        }
        return .dnsName(host)
    }
}
