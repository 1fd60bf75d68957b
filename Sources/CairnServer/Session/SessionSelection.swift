import CairnBSON
import CairnProtocol
import CairnSecurity

/// Sessions that are to end. Between nodes it is the field `sessions` of a request to interrupt.
struct SessionSelection: Sendable {
    /// Nil for all.
    let ids: [Binary]?
    /// Whose they have to be; nil for anybody's. A nil among them stands for clients that have not logged in.
    let users: Set<Name?>?

    init(ids: [Binary]?, of users: Set<Name?>?) { (self.ids, self.users) = (ids, users) }

    func includes(_ user: Name?) -> Bool { users?.contains(user) ?? true }

    /// In parts that each fit into a time slice.
    var batches: [SessionSelection] {
        guard let ids else { return [self] }
        return stride(from: 0, to: ids.count, by: 1_000).map { Self(ids: Array(ids[$0...].prefix(1_000)), of: users) }
    }

    // MARK: Between nodes

    /// Whether a request is for the node that gets it, and not for a group.
    static func isAsked(by request: GroupRequest) -> Bool {
        request.operation == .interrupt && request.body["sessions"] != nil
    }

    var request: GroupRequest {
        var fields = Document()
        if let ids { fields.append("ids", .array(BSONArray(ids.map { Value.binary($0) }))) }
        if let users {
            let names = users.map { user -> Value in user.map { .document($0.document(.user)) } ?? .null }
            fields.append("users", .array(BSONArray(names)))
        }
        return GroupRequest(.interrupt, collection: .system, body: ["sessions": .document(fields)])
    }

    init(_ request: GroupRequest) {
        let fields = request.body["sessions"]?.asDocument
        ids = fields?["ids"]?.asArray.map { $0.compactMap(\.asBinary) }
        users = fields?["users"]?.asArray.map { Set($0.map { try? Name(.user, parsing: $0, in: "admin") }) }
    }
}
