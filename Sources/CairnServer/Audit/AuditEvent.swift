import CairnBSON
import CairnSecurity

/// Who did what, from where, on what, and with what result.
struct AuditEvent: Sendable {
    enum Kind: String, CaseIterable, Sendable {
        case login, refusal, user, collection, index, member, key, server
    }

    let kind: Kind
    let action: String
    let user: Name?
    let client: String
    /// A database, or `database.collection`.
    let namespace: String
    /// MongoDB's error code, or 0.
    let result: Int32
    var details = Document()

    /// Arguments that name something. All others stay out: they may hold passwords, keys or parts of documents.
    private static let naming = [
        "to", "toCollection", "viewOn", "roles", "privileges", "mechanisms", "authenticationRestrictions", "node",
        "group", "client", "replicas", "op",
    ]
    private static let detailBytesMax = 16 << 10
    private static let nameBytesMax = 600

    /// A name that a stranger has chosen must not fill the disk.
    private static func shortened(_ name: String) -> String {
        String(decoding: name.utf8.prefix(nameBytesMax), as: UTF8.self)
    }
}

extension AuditEvent {
    init(_ kind: Kind, _ request: ClientRequest, _ command: Command, reply: Document, on connection: ClientConnection) {
        let code = reply["ok"]?.isTruthy == true ? 0 : reply["code"]?.int64Exactly ?? 1
        let own = command.specification.collection(of: request.body).map(Self.shortened)
        // The commands of `admin` that are about a collection give its full name.
        let isFullName = command.specification.traits.contains(.adminOnly)
        let database = Self.shortened(request.database)
        self.init(
            kind: kind, action: command.name, user: connection.login.account?.name, client: connection.remote,
            namespace: own.flatMap { !command.isRouted ? nil : isFullName ? $0 : "\(database).\($0)" } ?? database,
            result: Int32(truncatingIfNeeded: code))
        if let own, command.audit == .user { details.append("name", .text(own)) }
        guard kind != .refusal else { return }
        for name in Self.naming {
            guard let value = request.body[name] else { continue }
            let longer = details.appending(name, value)
            details = longer.byteCount <= Self.detailBytesMax ? longer : details.appending(name, "too long")
        }
        if request.body["pwd"] != nil { details.append("setsPassword", true) }
        let indexes =
            request.body["indexes"]?.asArray?.prefix(64).map { $0.asDocument?["name"] } ?? [request.body["index"]]
        let names = indexes.compactMap { $0?.stringValue.map { Value.text(Self.shortened($0)) } }
        if !names.isEmpty { details.append("indexes", .array(BSONArray(names))) }
    }

    /// A login or a logout.
    init(_ action: String, by user: Name, failure: ErrorCode? = nil, on connection: ClientConnection) {
        self.init(
            kind: .login, action: action, user: user, client: connection.remote, namespace: user.database.string,
            result: failure?.rawValue ?? 0)
    }
}
