import CairnNetwork
import CairnSecurity

/// A `mongodb://` address: the hosts that lead into a cluster.
///
/// Any of them will do: the client asks the first that answers for all the nodes there are.
public struct ConnectionString: Hashable, Sendable {
    public var hosts: [(host: String, port: Int)] { parsed.map { ($0.host, $0.port) } }
    var addresses: [String] { parsed.map(\.description) }
    /// The database of the path, if one is named.
    public var database: String?
    /// Nil for connections in the clear without a user.
    package private(set) var credentials: Credentials?
    private var parsed: [HostPort]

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
            let hasPort = part.contains(":") && !part.hasSuffix("]")
            guard let host = HostPort(parsing: hasPort ? String(part) : "\(part):27017") else {
                throw ClientError(.badAddress, "'\(part)' is not HOST:PORT")
            }
            parsed.append(host)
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
}
