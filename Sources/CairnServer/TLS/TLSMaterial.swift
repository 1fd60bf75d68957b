import CairnCertificates
import CairnNetwork
import CairnProtocol
import Foundation
import NIOCore
import NIOSSL

/// The contents of a node's ``TLSFiles`` at one moment.
struct TLSSources: Equatable, Sendable {
    /// By the key of the configuration that names each.
    private(set) var contents: [String: [UInt8]] = [:]
    private var paths: [String: String] = [:]

    private static let bytesMax = 16 << 20

    /// Reads from the disk, so not on an event loop.
    init(_ files: TLSFiles) throws(ConfigurationError) {
        let named = [
            ("security.certificate", files.certificate), ("security.private-key", files.privateKey),
            ("security.authority", files.authority), ("security.revoked", files.revoked),
            ("security.key-file", files.sharedKey),
        ]
        for case (let key, let path?) in named {
            paths[key] = path
            guard let file = FileHandle(forReadingAtPath: path) else {
                throw refusal(key, "it cannot be read", "check its name and its permissions")
            }
            defer { try? file.close() }
            contents[key] = Array((try? file.read(upToCount: Self.bytesMax)) ?? Data())
            if key == "security.key-file", isReadableByAll(path) {
                throw refusal(key, "every user of the machine can read it", "run chmod 600 on it")
            }
        }
    }

    func refusal(_ key: String, _ problem: String, _ fix: String) -> ConfigurationError {
        ConfigurationError(key: key, problem: paths[key].map { "\($0): \(problem)" } ?? problem, fix: fix)
    }

    /// What `read` makes of a file in PEM.
    func parse<Value>(_ key: String, _ read: (PEM) throws -> Value) throws(ConfigurationError) -> Value {
        guard let bytes = contents[key] else {
            throw refusal(
                key, "TLS needs it, and it is not set", "'cairn cert ca' and 'cairn cert node' make the files")
        }
        do { return try read(try PEM(bytes)) } catch {
            throw refusal(key, "\(error)", "'cairn cert show' says what a file holds")
        }
    }
}

/// All that connections are secured with, until the files change.
struct TLSMaterial: Sendable {
    /// For clients and browsers, who may show a certificate.
    private(set) var forClients: NIOSSLContext?
    private(set) var forPeers: (accepting: NIOSSLContext, calling: NIOSSLContext)?
    private(set) var own: CertificateFacts?
    /// When the node's certificate ends, or its last authority.
    private(set) var ends: Date?
    private(set) var trust = Trust(authorities: [])
    private(set) var revoked = Revocations()
    let hasSharedKey: Bool

    init(_ sources: TLSSources, for configuration: NodeConfiguration) throws(ConfigurationError) {
        hasSharedKey = sources.contents["security.key-file"] != nil
        let peersUseCertificates = configuration.peerMode != .off && !hasSharedKey
        if configuration.tls != .off || peersUseCertificates { try takeCertificates(sources) }
        if peersUseCertificates, configuration.nodes.count > 1, own?.canNameNode != true {
            throw sources.refusal(
                "security.certificate", "nodes cannot know each other by it",
                "its subject needs an O, OU or DC, and it has to be for servers and clients; or set security.key-file")
        }
        if peersUseCertificates, configuration.nodes.count > 1, own?.isAccepted(at: configuration.address.peer) != true
        {
            throw sources.refusal(
                "security.certificate", "it is not for \(configuration.address.peer.host), where peers call this node",
                "make one with 'cairn cert node' and this node's hosts")
        }
        if hasSharedKey { try takeSharedKey(sources) }
    }

    private mutating func takeCertificates(_ sources: TLSSources) throws(ConfigurationError) {
        func certificates(_ pem: PEM) throws -> (all: [NIOSSLCertificate], facts: [CertificateFacts]) {
            let facts = try CertificateFacts.all(in: pem)
            guard !facts.isEmpty else { throw CertificateError("it has no certificate") }
            return (try pem.blocks("CERTIFICATE").map { try NIOSSLCertificate(bytes: $0, format: .der) }, facts)
        }
        let chain = try sources.parse("security.certificate", certificates)
        let authorities = try sources.parse("security.authority", certificates)
        guard !chain.facts[0].hasPSSKey else {
            throw sources.refusal(
                "security.certificate", "its own key is of the type RSA-PSS, which Cairn's TLS does not have",
                "make it with an RSA, ECDSA or Ed25519 key; its authority may sign with RSA-PSS")
        }
        trust = Trust(authorities: authorities.facts)
        let keyFile = sources.contents["security.private-key"] == nil ? "security.certificate" : "security.private-key"
        let key = try sources.parse(keyFile) { pem in
            guard let text = pem.privateKey else { throw CertificateError("it has no private key") }
            return try NIOSSLPrivateKey(bytes: Array(text.utf8), format: .pem)
        }
        if sources.contents["security.revoked"] != nil {
            revoked = try sources.parse("security.revoked") { try Revocations($0, authorities: authorities.facts) }
        }
        let own = chain.facts[0]
        guard own.ends > Date(), own.mayServe else {
            let problem = own.mayServe ? "it has ended on \(own.ends.ISO8601Format())" : "it is a client's certificate"
            throw sources.refusal("security.certificate", problem, "make one with 'cairn cert node'")
        }
        (self.own, ends) = (own, min(own.ends, authorities.facts.map(\.ends).max() ?? own.ends))
        var common = TLSConfiguration.makeServerConfiguration(
            certificateChain: chain.all.map { .certificate($0) }, privateKey: .privateKey(key)
        ).restricted
        func context(_ verification: CertificateVerification) throws(ConfigurationError) -> NIOSSLContext {
            common.certificateVerification = verification
            do { return try NIOSSLContext(configuration: common) } catch {
                throw sources.refusal(
                    keyFile, "the private key is not that of the certificate", "name the two that belong together")
            }
        }
        forClients = try context(.optionalVerification)
        forPeers = (try context(.noHostnameVerification), try context(.fullVerification))
    }

    /// TLS with a pre-shared key (RFC 7905). It has an ephemeral exchange too, so the key opens no recorded traffic.
    private mutating func takeSharedKey(_ sources: TLSSources) throws(ConfigurationError) {
        // What editors add to a file is no part of the key.
        let secret = (sources.contents["security.key-file"] ?? []).filter { (0x21...0x7E).contains($0) }
        guard secret.count >= 32 else {
            throw sources.refusal(
                "security.key-file", "it has fewer than 32 characters", "fill it with 'cairn key generate'")
        }
        let key = NIOSSLSecureBytes(Digest.of(secret[...]))
        var common = TLSConfiguration.makePreSharedKeyConfiguration().restricted
        (common.maximumTLSVersion, common.cipherSuites) = (.tlsv12, "ECDHE-PSK-CHACHA20-POLY1305")
        var (accepting, calling) = (common, common)
        accepting.pskServerProvider = { _ in PSKServerIdentityResponse(key: key) }
        calling.pskClientProvider = { _ in PSKClientIdentityResponse(key: key, identity: "cairn") }
        do { forPeers = (try NIOSSLContext(configuration: accepting), try NIOSSLContext(configuration: calling)) } catch
        {
            throw sources.refusal("security.key-file", "TLS cannot be made from it (\(error))", "use certificates")
        }
    }
}

extension CertificateFacts {
    /// A caller compares the name that it was given, and the address that it has reached. A name that does not
    /// resolve is refused in better words when the node listens.
    fileprivate func isAccepted(at endpoint: SocketEndpoint) -> Bool {
        names(endpoint.host)
            || (try? SocketAddress.makeAddressResolvingHost(endpoint.host, port: endpoint.port))?.ipAddress.map(names)
                != false
    }
}
