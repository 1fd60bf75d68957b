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

    func wants(_ event: AuditEvent) -> Bool {
        (kinds.isEmpty || kinds.contains(event.kind))
            && (users.isEmpty || event.user.map { users.contains($0.description) } == true)
            && (namespaces.isEmpty
                || namespaces.contains { $0 == event.namespace || event.namespace.hasPrefix("\($0).") })
    }
}
