import CairnBSON

package struct User: Sendable {
    package let name: Name
    /// Tells it from an earlier user of its name.
    let id: [UInt8]
    /// Sixteen bytes that no command shows; see ``Account/session(_:)``.
    let sessionKey: [UInt8]
    package var credentials: [Mechanism: StoredCredential] = [:]
    var roles: [Name] = []
    var restrictions = Restrictions()
    var customData: Document?
}

/// A role that somebody has made.
package struct Role: Sendable {
    let name: Name
    var privileges: [Privilege] = []
    var roles: [Name] = []
    var restrictions = Restrictions()
}

/// One step in the history of a ``Directory``. Each is one document in the meta group, so it happens whole.
package enum DirectoryChange: Sendable {
    /// The first of all. The secret makes the salts that unknown users are shown.
    case begin(secret: [UInt8])
    /// Makes a user, or replaces it.
    case user(User)
    case role(Role)
    /// Drops a user, or without a name all users of the database.
    case dropUsers(BSONString?, database: BSONString)
    /// The same for roles, which it also takes from all who have them.
    case dropRoles(BSONString?, database: BSONString)

    /// The module's catalogue has the fields.
    package var document: Document {
        func named(_ kind: Value, _ name: BSONString?, _ database: BSONString) -> Document {
            ["kind": kind, "name": name.map(Value.string) ?? .null, "db": .string(database)]
        }
        switch self {
        case .begin(let secret): return ["kind": "begin", "secret": .binary(Binary(secret))]
        case .user(let user):
            var document = named("user", user.name.name, user.name.database)
            document.append("id", .binary(Binary(user.id)))
            document.append("sessionKey", .binary(Binary(user.sessionKey)))
            document.append("credentials", .document(user.credentials.document))
            document.append("roles", user.roles.value(.role))
            document.append("restrictions", user.restrictions.value)
            if let data = user.customData { document.append("customData", .document(data)) }
            return document
        case .role(let role):
            var document = named("role", role.name.name, role.name.database)
            document.append("privileges", role.privileges.value)
            document.append("roles", role.roles.value(.role))
            document.append("restrictions", role.restrictions.value)
            return document
        case .dropUsers(let name, let database): return named("dropUsers", name, database)
        case .dropRoles(let name, let database): return named("dropRoles", name, database)
        }
    }

    /// - Throws: when it cannot be read. To pass it over might leave somebody a right that it takes away.
    package init(parsing stored: Document) throws(QueryError) {
        let document = stored.compacted()
        let damaged = QueryError(.internalError, "change \(document["_id"] ?? .null) of the users cannot be read")
        func bytes(_ field: String) throws(QueryError) -> [UInt8] {
            guard let data = document[field]?.asBinary?.data, data.count >= 16 else { throw damaged }
            return Array(data)
        }
        let (name, database) = (document["name"]?.asString, document["db"]?.asString)
        switch (document["kind"]?.stringValue, name, database) {
        case ("begin", _, _): self = .begin(secret: try bytes("secret"))
        case ("user", let name?, let database?):
            guard let credentials = [Mechanism: StoredCredential](document["credentials"]?.asDocument) else {
                throw damaged
            }
            self = .user(
                User(
                    name: Name(name, in: database), id: try bytes("id"), sessionKey: try bytes("sessionKey"),
                    credentials: credentials, roles: try Name.roles(document["roles"], in: database),
                    restrictions: try Restrictions(parsing: document["restrictions"] ?? .null),
                    customData: document["customData"]?.asDocument))
        case ("role", let name?, let database?):
            self = .role(
                Role(
                    name: Name(name, in: database), privileges: try Privilege.list(document["privileges"]),
                    roles: try Name.roles(document["roles"], in: database),
                    restrictions: try Restrictions(parsing: document["restrictions"] ?? .null)))
        case ("dropUsers", _, let database?): self = .dropUsers(name, database: database)
        case ("dropRoles", _, let database?): self = .dropRoles(name, database: database)
        default: throw damaged
        }
    }
}
