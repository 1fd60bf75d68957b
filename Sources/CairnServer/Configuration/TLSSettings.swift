import CairnSecurity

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

    /// What the owner has to know of a node that other machines can reach; nil when there is nothing.
    var exposure: String? {
        func isReachable(_ endpoints: [SocketEndpoint]) -> Bool {
            endpoints.contains { $0.host != "localhost" && IPAddress($0.host)?.isLoopback != true }
        }
        let (clients, peers) = (isReachable(clientEndpoints), isReachable([address.peer]))
        let gaps = [
            clients && users != .require ? "whoever reaches its client port owns the data (security.users)" : nil,
            peers && peerMode != .require ? "whoever reaches its peer port owns the data (security.tls)" : nil,
            clients && tls != .require ? "clients may talk to it in the clear (security.tls)" : nil,
        ].compactMap(\.self)
        return gaps.isEmpty ? nil : "this node listens beyond loopback, and \(gaps.joined(separator: "; "))"
    }
}
