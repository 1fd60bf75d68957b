import CairnSecurity

/// A `mongodb://` address: the hosts that lead into a cluster.
///
/// Any of them will do: the client asks the first that answers for all the nodes there are.
public struct ConnectionString: Hashable, Sendable {
    public var hosts: [(host: String, port: Int)] { parsed.map { ($0.host, $0.port) } }
    /// The database of the path, if one is named.
    public var database: String?
    /// Nil for connections in the clear without a user.
    package private(set) var credentials: Credentials?

    private struct Host: Hashable, Sendable {
        var host: String
        var port: Int
    }
    private var parsed: [Host]

    /// Reads `mongodb://USER:PASSWORD@HOST:PORT,HOST:PORT/database?options`; all but the hosts may be left out.
    ///
    /// The options `tls`, `tlsCAFile`, `tlsCertificateKeyFile`, `authSource`, `authMechanism` and `passwordFile` are
    /// obeyed, and others are passed over.
    ///
    /// - Throws: ``ClientError`` with code `badAddress` that says what is wrong.
    public init(_ text: String) throws(ClientError) { try self.init(text) { _ in nil } }

    /// - Parameter ask: gives the password of a user where the text does not.
    package init(_ given: String, ask: (Name) -> String?) throws(ClientError) {
        let text = Self.redacted(given)
        var rest = Substring(given)
        if rest.hasPrefix("mongodb://") {
            rest = rest.dropFirst("mongodb://".count)
        } else if rest.contains("://") {
            throw ClientError(.badAddress, "'\(text)' does not begin with mongodb://")
        }
        var parts = rest.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
        let userInfo = parts[0].lastIndex(of: "@").map { parts[0][..<$0] }
        // A slash in a password would make its first half pass for a host, and for that a message would show it.
        guard userInfo != nil || !rest.prefix(while: { $0 != "?" }).contains("@") else { throw Self.unescaped }
        if let userInfo { parts[0] = parts[0][userInfo.endIndex...].dropFirst() }
        parsed = []
        for part in parts[0].split(separator: ",") {
            guard
                let host = Self.hostAndPort(part.contains(":") && !part.hasSuffix("]") ? String(part) : "\(part):27017")
            else {
                throw ClientError(.badAddress, "'\(part)' is not HOST:PORT")
            }
            parsed.append(Host(host: host.host, port: host.port))
        }
        guard !parsed.isEmpty else { throw ClientError(.badAddress, "'\(text)' names no host") }
        if parts.count > 1 {
            let name = parts[1].prefix { $0 != "?" }
            database = name.isEmpty ? nil : String(name)
        }
        let options = rest.firstIndex(of: "?").map { rest[$0...].dropFirst() } ?? ""
        credentials = try Self.credentials(userInfo, database: database, options: options, ask: ask)
    }

    /// One node of a cluster, for the same user as at the others.
    package init(node address: String, as credentials: Credentials?) throws(ClientError) {
        try self.init(address)
        self.credentials = credentials
    }

    package static func hostAndPort(_ text: String) -> (host: String, port: Int)? {
        guard let colon = text.lastIndex(of: ":"), colon > text.startIndex,
            let port = Int(text[text.index(after: colon)...]), (1...65535).contains(port)
        else { return nil }
        let host = text[..<colon]
        guard host.hasPrefix("[") else { return (String(host), port) }
        return host.hasSuffix("]") && host.count > 2 ? (String(host.dropFirst().dropLast()), port) : nil
    }

    /// What ``hostAndPort(_:)`` reads: an IPv6 address stands in brackets.
    package static func address(host: String, port: Int) -> String {
        host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
    }
}
