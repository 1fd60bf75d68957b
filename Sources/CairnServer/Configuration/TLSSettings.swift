/// `security.tls` and `security.peers`. A running cluster goes through them in this order, node by node.
public enum TLSMode: String, Sendable {
    case off
    /// Takes connections with and without TLS, and calls peers without.
    case allow
    /// Takes both, and calls peers with TLS.
    case prefer
    case require

    init(parsing word: String, key: String) throws(ConfigurationError) {
        guard let mode = TLSMode(rawValue: word.lowercased()) else {
            throw ConfigurationError(
                key: key, problem: "'\(word)' is no mode", fix: "write off, allow, prefer or require")
        }
        self = mode
    }
}

/// The files that TLS is made from.
public struct TLSFiles: Sendable {
    /// The node's certificate and the chain above it, in PEM; also its key unless ``privateKey`` has that.
    public var certificate: String?
    public var privateKey: String?
    /// The certificates by which peers and users are believed.
    public var authority: String?
    /// Revocation lists, or certificates, that are refused.
    public var revoked: String?
    /// A secret of all nodes. With it, they know each other without certificates.
    public var sharedKey: String?
}

extension NodeConfiguration {
    /// The mode between nodes.
    var peerMode: TLSMode { peerTLS ?? (tls == .off && tlsFiles.sharedKey != nil ? .require : tls) }

    var hasSecrets: Bool { encryption != nil || users != .off || tls != .off || peerMode != .off }

    /// Refuses a file that no port would use: who names one believes that the node is closed by it.
    func refuseUnusedTLSFiles() throws(ConfigurationError) {
        if tlsFiles.sharedKey != nil, peerMode == .off {
            throw ConfigurationError(
                key: "security.key-file", problem: "it is not used while security.peers is off",
                fix: "set security.peers to allow, prefer or require, or leave the file out")
        }
        guard tls == .off, peerMode == .off || tlsFiles.sharedKey != nil else { return }
        let named = [
            ("security.certificate", tlsFiles.certificate), ("security.private-key", tlsFiles.privateKey),
            ("security.authority", tlsFiles.authority), ("security.revoked", tlsFiles.revoked),
        ]
        guard let (key, _) = named.first(where: { $0.1 != nil }) else { return }
        throw ConfigurationError(
            key: key, problem: "it is not used while security.tls is off, so clients would talk in the clear",
            fix: "set security.tls to allow, prefer or require, or leave the file out")
    }
}
