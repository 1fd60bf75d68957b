import CairnBSON

/// `usersInfo` and `rolesInfo`, with their arguments read.
package struct DirectoryQuery: Sendable {
    private enum Scope {
        case named([Name])
        case database
        case allDatabases
    }

    private static let replyBytesMax = 16 << 20

    private let kind: Name.Kind
    private let scope: Scope
    private let database: BSONString
    private let body: Document

    package init(_ kind: Name.Kind, _ body: Document, in database: BSONString) throws(QueryError) {
        (self.kind, self.body, self.database) = (kind, body, database)
        guard body.byteCount <= Directory.entryBytesMax else { throw Directory.tooLarge }
        let argument = body.first?.value ?? .null
        if argument.isNumber || argument.asBool != nil {
            scope = .database
        } else if kind == .user, argument.asDocument?["forAllDBs"] != nil {
            scope = .allDatabases
        } else {
            var names: [Name] = []
            for item in argument.asArray.map(Array.init) ?? [argument] {
                names.append(try Name(kind, parsing: item, in: database))
            }
            scope = .named(names.unique)
        }
    }

    /// Everybody may look at itself and at its own roles, but not at its keys.
    package func isGranted(to account: Account) -> Bool {
        let action: Actions = kind == .user ? [.viewUser] : [.viewRole]
        switch scope {
        case .allDatabases: return account.rights.allow(onCluster: action)
        case .database: return account.rights.allow(action, on: database)
        case .named(let names):
            let own = kind == .role ? Set(account.roles) : shows("showCredentials") ? [] : [account.name]
            return names.allSatisfy { own.contains($0) || account.rights.allow(action, on: $0.database) }
        }
    }

    /// - Parameter matches: evaluates the command's `filter`.
    package func reply(
        from directory: Directory, where matches: (Document) throws(QueryError) -> Bool = { _ in true }
    ) throws(QueryError) -> Document {
        var found: [Value] = []
        var byteCount = 0
        for name in names(in: directory) {
            guard let document = kind == .user ? user(name, directory) : role(name, directory), try matches(document)
            else { continue }
            byteCount += document.byteCount + 8
            guard byteCount <= Self.replyBytesMax else {
                throw QueryError(.bsonObjectTooLarge, "the \(kind)s do not fit into one reply; ask for fewer")
            }
            found.append(.document(document))
        }
        return Document().appending("\(kind)s", .list(found)).appending("ok", 1.0)
    }

    /// All users or roles as MongoDB stores them in `admin.system.users` and `admin.system.roles`.
    package static func stored(_ kind: Name.Kind, in directory: Directory) throws(QueryError) -> [Document] {
        guard kind == .role else {
            let query = try DirectoryQuery(.user, ["usersInfo": 1, "showCredentials": true], in: "admin")
            return directory.users.sorted { $0.key < $1.key }.compactMap { name, user in
                query.user(name, directory).map { restricted($0.removing("mechanisms"), by: user.restrictions) }
            }
        }
        return directory.roles.sorted { $0.key < $1.key }.map { name, role in
            let document: Document = [
                "_id": name.identifier, "role": .string(name.name), "db": .string(name.database),
                "privileges": role.privileges.value, "roles": role.roles.value(.role),
            ]
            return restricted(document, by: role.restrictions)
        }
    }

    private static func restricted(_ document: Document, by restrictions: Restrictions) -> Document {
        restrictions.isEmpty ? document : document.appending("authenticationRestrictions", restrictions.value)
    }

    private func shows(_ option: String) -> Bool { body[option]?.isTruthy == true }

    private func names(in directory: Directory) -> [Name] {
        switch scope {
        case .named(let names): return names
        case .allDatabases: return directory.users.keys.sorted()
        case .database:
            let all = kind == .user ? Array(directory.users.keys) : Array(directory.roles.keys)
            return all.filter { $0.database == database }.sorted()
                + (shows("showBuiltinRoles") ? BuiltInRoles.names(in: database) : [])
        }
    }

    private func user(_ name: Name, _ directory: Directory) -> Document? {
        guard let user = directory.users[name] else { return nil }
        var document: Document = [
            "_id": name.identifier, "userId": .binary(Binary(user.id, subtype: .uuid)), "user": .string(name.name),
            "db": .string(name.database), "roles": user.roles.value(.role),
            "mechanisms": .list(Mechanism.allCases.filter { user.credentials[$0] != nil }.map { .text($0.rawValue) }),
        ]
        if shows("showCredentials") { document.append("credentials", .document(user.credentials.document)) }
        if let data = user.customData, body["showCustomData"]?.isTruthy ?? true {
            document.append("customData", .document(data))
        }
        guard shows("showPrivileges") || shows("showAuthenticationRestrictions") else { return document }
        let roles = directory.closure(of: user.roles)
        document.append("inheritedRoles", roles.value(.role))
        document.append("inheritedPrivileges", directory.rights(of: roles).privileges.value)
        append(user.restrictions, inheriting: directory.restrictions(of: roles), to: &document)
        return document
    }

    private func role(_ name: Name, _ directory: Directory) -> Document? {
        guard let privileges = directory.privileges(of: name) else { return nil }
        let made = directory.roles[name]
        let inherited = directory.closure(of: made?.roles ?? [])
        var document: Document = [
            "_id": name.identifier, "role": .string(name.name), "db": .string(name.database),
            "isBuiltin": .bool(made == nil), "roles": (made?.roles ?? []).value(.role),
            "inheritedRoles": inherited.value(.role),
        ]
        if shows("showPrivileges") {
            document.append("privileges", privileges.merged.value)
            document.append("inheritedPrivileges", directory.rights(of: [name] + inherited).privileges.value)
        }
        if shows("showAuthenticationRestrictions") {
            append(
                made?.restrictions ?? Restrictions(), inheriting: directory.restrictions(of: [name] + inherited),
                to: &document)
        }
        return document
    }

    private func append(_ own: Restrictions, inheriting inherited: [Restrictions], to document: inout Document) {
        document.append("authenticationRestrictions", own.value)
        document.append("inheritedAuthenticationRestrictions", .list(inherited.map(\.value)))
    }
}
