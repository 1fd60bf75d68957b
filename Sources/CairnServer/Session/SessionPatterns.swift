import CairnQuery
import CairnBSON
import CairnSecurity

/// Reads the patterns of `killAllSessionsByPattern`. Each has `lsid`, `uid`, `users` or `roles`, and all that it has
/// must hold for a session.
struct SessionPatterns {
    private let directory: Directory
    /// The `uid` of each user, and that of clients that have not logged in.
    private lazy var usersByDigest: [[UInt8]: Name?] = Dictionary(
        ([nil] + directory.users.keys.map(Optional.some)).map { (Name.digest(of: $0), $0) }
    ) { first, _ in first }

    init(_ directory: Directory) { self.directory = directory }

    /// No pattern at all means all sessions.
    mutating func selections(of patterns: BSONArray) throws(QueryError) -> [SessionSelection] {
        var whole: Set<Name?> = []
        var named: [Set<Name?>?: [Binary]] = [:]
        var isEverything = patterns.isEmpty
        for pattern in patterns {
            guard let pattern = pattern.asDocument else { throw QueryError(.typeMismatch, "a pattern is a document") }
            let users = try users(of: pattern)
            if let session = pattern["lsid"] {
                named[users, default: []].append(try SessionCommands.id(of: session))
            } else if let users {
                whole.formUnion(users)
            } else {
                isEverything = true
            }
        }
        if isEverything { return [SessionSelection(ids: nil, of: nil)] }
        return [SessionSelection(ids: nil, of: whole)] + named.map { SessionSelection(ids: $0.value, of: $0.key) }
    }

    /// Nil when the pattern leaves open whose the sessions are.
    private mutating func users(of pattern: Document) throws(QueryError) -> Set<Name?>? {
        var users: Set<Name?>?
        for element in pattern {
            let meant: [Name?]
            switch element.name {
            case "lsid":
                guard let digest = element.value.asDocument?["uid"] else { continue }
                meant = try self.users(withDigest: digest)
            case "uid": meant = try self.users(withDigest: element.value)
            case "users": meant = try SessionCommands.users(in: element.value)
            case "roles": meant = directory.holders(of: try Name.roles(element.value, in: "admin"))
            default: throw DeclaredField.unknown("killAllSessionsByPattern.\(element.name)")
            }
            users = users?.intersection(meant) ?? Set(meant)
        }
        return users
    }

    private mutating func users(withDigest digest: Value) throws(QueryError) -> [Name?] {
        guard let bytes = digest.asBinary?.data else { throw QueryError(.typeMismatch, "a uid is binary data") }
        return usersByDigest[Array(bytes)].map { [$0] } ?? []
    }
}
