import CairnQuery

/// The keys under `audit`. A list that is empty lets all events pass.
public struct AuditConfiguration: Sendable {
    /// A file, or `-` for standard output; nil for no audit log.
    public var path: String?
    /// Each as `NAME@DATABASE`.
    public var users: [String] = []
    /// Each a database, or `database.collection`.
    public var namespaces: [String] = []
    private var kinds: Set<AuditEvent.Kind> = []

    mutating func setKinds(_ names: [String]) throws(ConfigurationError) {
        for name in names {
            guard let kind = AuditEvent.Kind(rawValue: name) else {
                throw ConfigurationError(
                    key: "audit.kinds", problem: "'\(name)' is no kind of event",
                    fix: "choose from \(AuditEvent.Kind.allCases.map(\.rawValue).joined(separator: ", "))")
            }
            kinds.insert(kind)
        }
    }

    /// Refuses what no event could match, which would leave the log empty in silence.
    func validate() throws(ConfigurationError) {
        func isDatabase(_ name: Substring) -> Bool { !name.isEmpty && !name.contains { "./\\ \"*".contains($0) } }
        for user in users {
            let parts = user.split(separator: "@", omittingEmptySubsequences: false)
            guard parts.count == 1 || parts[0].isEmpty || !isDatabase(parts[parts.count - 1]) else { continue }
            throw ConfigurationError(
                key: "audit.users", problem: "'\(user)' is not NAME@DATABASE",
                fix: "add the user's database, as in ada@admin; a name with commas or spaces needs a list in the file")
        }
        for namespace in namespaces
        where !isDatabase(namespace.prefix { $0 != "." }) || namespace.hasSuffix(".") || namespace.hasSuffix("*") {
            throw ConfigurationError(
                key: "audit.namespaces", problem: "'\(namespace)' is no database and no collection",
                fix: "write shop for all of a database, or shop.stones")
        }
        guard path == nil, !(kinds.isEmpty && users.isEmpty && namespaces.isEmpty) else { return }
        throw ConfigurationError(
            key: "audit.path", problem: "events are chosen, and nothing says where they go", fix: "name a file, or -")
    }

    func wants(_ event: AuditEvent) -> Bool {
        (kinds.isEmpty || kinds.contains(event.kind))
            && (users.isEmpty || event.user.map { users.contains($0.description) } == true)
            && (namespaces.isEmpty
                || namespaces.contains { $0 == event.namespace || event.namespace.isBelow($0) })
    }
}
