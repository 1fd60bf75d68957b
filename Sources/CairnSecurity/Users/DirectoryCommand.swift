import CairnBSON

/// A command that changes users or roles, with its arguments read.
package struct DirectoryCommand: Sendable {
    package enum Verb: String, CaseIterable, Sendable {
        case createUser, updateUser, dropUser, dropAllUsersFromDatabase, grantRolesToUser, revokeRolesFromUser
        case createRole, updateRole, dropRole, dropAllRolesFromDatabase, grantRolesToRole, revokeRolesFromRole
        case grantPrivilegesToRole, revokePrivilegesFromRole
    }

    package let verb: Verb
    /// Whom it is about. The name is empty where it is about all of a database.
    let subject: Name
    let roles: [Name]?
    let privileges: [Privilege]?
    let restrictions: Restrictions?
    /// A null takes it away.
    let customData: Value?
    let mechanisms: [Mechanism]?
    let password: Password?
    /// What ``derive(iterations:random:)`` makes of the password, or what a dump has.
    private var credentials: [Mechanism: StoredCredential]?

    package init(_ verb: Verb, _ body: Document, in database: BSONString) throws(QueryError) {
        try self.init(verb, body, in: database, credentials: nil)
    }

    /// Makes or replaces a user or a role as a document of `admin.system.users` or `admin.system.roles` has it.
    init(_ verb: Verb, restoring stored: Document, as name: Name) throws(QueryError) {
        let body: Document = [
            verb.rawValue: .string(name.name), "roles": stored["roles"] ?? [], "privileges": stored["privileges"] ?? [],
            "authenticationRestrictions": stored["authenticationRestrictions"] ?? [],
            "customData": stored["customData"] ?? .null,
        ]
        guard verb == .createUser || verb == .updateUser, name.database != Name.external else {
            try self.init(verb, body, in: name.database, credentials: nil)
            return
        }
        guard let keys = [Mechanism: StoredCredential](stored["credentials"]?.asDocument), !keys.isEmpty,
            keys.allSatisfy({ $0.value.isUsable(for: $0.key) })
        else { throw QueryError(.badValue, "its credentials are not those of SCRAM-SHA-1 or SCRAM-SHA-256") }
        try self.init(verb, body, in: name.database, credentials: keys)
    }

    private init(_ verb: Verb, _ body: Document, in database: BSONString, credentials: [Mechanism: StoredCredential]?)
        throws(QueryError)
    {
        (self.verb, self.credentials) = (verb, credentials)
        guard body.byteCount <= Directory.entryBytesMax else { throw Directory.tooLarge }
        let name = body.first?.value.asString ?? ""
        subject = Name(name, in: database)
        if verb != .dropAllUsersFromDatabase, verb != .dropAllRolesFromDatabase {
            guard (1...Name.bytesMax).contains(name.utf8.count), !name.utf8.contains(0) else {
                throw QueryError(.badValue, "\(verb) takes a name of 1 to \(Name.bytesMax) bytes without a zero byte")
            }
        }
        func given(_ field: String) -> Value? { body[field].flatMap { $0 == .null ? Value?.none : $0 } }
        let required: [String] =
            switch verb {
            case .createUser: database == Name.external || credentials != nil ? ["roles"] : ["roles", "pwd"]
            case .createRole: ["roles", "privileges"]
            case .grantRolesToUser, .revokeRolesFromUser, .grantRolesToRole, .revokeRolesFromRole: ["roles"]
            case .grantPrivilegesToRole, .revokePrivilegesFromRole: ["privileges"]
            default: []
            }
        if database == Name.external, given("pwd") != nil || verb == .createRole {
            throw QueryError(.badValue, "$external has no roles, and its users have certificates and no passwords")
        }
        for field in required where given(field) == nil {
            throw QueryError(.missingRequiredField, "BSON field '\(verb).\(field)' is missing but a required field")
        }
        roles = if let value = given("roles") { try Name.roles(value, in: database) } else { nil }
        privileges = if let value = given("privileges") { try Privilege.list(value) } else { nil }
        restrictions =
            if let value = given("authenticationRestrictions") { try Restrictions(parsing: value) } else { nil }
        customData = body["customData"]?.compacted()
        mechanisms = if let value = given("mechanisms") { try Mechanism.list(value) } else { nil }
        let isDigested = given("digestPassword")?.isTruthy == false
        password = if let text = given("pwd")?.stringValue { try Password(text, isDigested: isDigested) } else { nil }
    }

    /// Makes the keys of the password, which is slow on purpose.
    package mutating func derive(iterations: Int, random: (Int) -> [UInt8]) throws(QueryError) {
        guard let password else { return }
        var made: [Mechanism: StoredCredential] = [:]
        for mechanism in mechanisms ?? (password.isDigested ? [.scramSHA1] : Mechanism.allCases) {
            let salt = random(mechanism.saltByteCount)
            let keys = try SaltedKeys(password, of: subject.name, mechanism, salt: salt, iterations: iterations)
            made[mechanism] = StoredCredential(keys)
        }
        credentials = made
    }

    /// The change that carries it out.
    ///
    /// - Throws: MongoDB's errors for what is missing, is there already, or would break the directory's invariant.
    package func change(of directory: Directory, random: (Int) -> [UInt8]) throws(QueryError) -> DirectoryChange {
        for role in roles ?? [] where directory.privileges(of: role) == nil {
            throw QueryError(.roleNotFound, "Could not find role: \(role)")
        }
        let change: DirectoryChange
        switch verb {
        case .dropAllUsersFromDatabase: change = .dropUsers(nil, database: subject.database)
        case .dropAllRolesFromDatabase: change = .dropRoles(nil, database: subject.database)
        case .createUser, .updateUser, .dropUser, .grantRolesToUser, .revokeRolesFromUser:
            let user = try changed(try user(in: directory, random))
            change = verb == .dropUser ? .dropUsers(subject.name, database: subject.database) : .user(user)
        default:
            let role = try changed(try role(in: directory), in: directory)
            change = verb == .dropRole ? .dropRoles(subject.name, database: subject.database) : .role(role)
        }
        guard change.document.byteCount <= Directory.entryBytesMax else { throw Directory.tooLarge }
        return change
    }

    /// How many it drops; nil for a command whose reply does not say so.
    package func count(in directory: Directory) -> Int? {
        switch verb {
        case .dropAllUsersFromDatabase: directory.users.keys.count { $0.database == subject.database }
        case .dropAllRolesFromDatabase: directory.roles.keys.count { $0.database == subject.database }
        default: nil
        }
    }

    private func user(in directory: Directory, _ random: (Int) -> [UInt8]) throws(QueryError) -> User {
        guard verb == .createUser else {
            if let user = directory.users[subject] { return user }
            throw QueryError(.userNotFound, "User \(subject) not found")
        }
        guard directory.users[subject] == nil else {
            throw QueryError(ErrorCode(51003), "User \"\(subject)\" already exists")
        }
        try checkRoom(directory.users.count, Directory.usersMax, "users")
        var id = random(16)
        // The marks of a version 4 UUID.
        (id[6], id[8]) = (id[6] & 0x0F | 0x40, id[8] & 0x3F | 0x80)
        return User(name: subject, id: id, sessionKey: random(16))
    }

    private func role(in directory: Directory) throws(QueryError) -> Role {
        guard BuiltInRoles.privileges(of: subject) == nil else {
            throw QueryError(
                verb == .createRole || verb == .dropRole ? .badValue : .invalidRoleModification,
                "\(subject) is a built-in role")
        }
        guard verb == .createRole else {
            if let role = directory.roles[subject] { return role }
            throw QueryError(.roleNotFound, "Could not find role: \(subject)")
        }
        guard directory.roles[subject] == nil else {
            throw QueryError(ErrorCode(51002), "Role \"\(subject)\" already exists")
        }
        try checkRoom(directory.roles.count, Directory.rolesMax, "roles")
        return Role(name: subject)
    }

    private func checkRoom(_ count: Int, _ limit: Int, _ what: String) throws(QueryError) {
        guard subject.database != "local" else { throw QueryError(.badValue, "the database local has no \(what)") }
        guard count < limit else { throw QueryError(.overflow, "a cluster has at most \(limit) \(what)") }
    }

    private func changed(_ held: [Name]) -> [Name] {
        guard let roles else { return held }
        switch verb {
        case .grantRolesToUser, .grantRolesToRole: return (held + roles).unique
        case .revokeRolesFromUser, .revokeRolesFromRole:
            let revoked = Set(roles)
            return held.filter { !revoked.contains($0) }
        default: return roles
        }
    }

    private func changed(_ former: User) throws(QueryError) -> User {
        var user = former
        if verb == .updateUser, password == nil, roles == nil, restrictions == nil, customData == nil, mechanisms == nil
        {
            throw QueryError(.badValue, "Must specify at least one field to update in updateUser")
        }
        user.roles = changed(user.roles)
        if let restrictions { user.restrictions = restrictions }
        if let customData { user.customData = customData.asDocument }
        precondition(password == nil || credentials != nil, "the password's keys were not derived")
        if let credentials {
            user.credentials = credentials
        } else if let mechanisms {
            guard mechanisms.allSatisfy({ user.credentials[$0] != nil }) else {
                throw QueryError(.badValue, "mechanisms field must be a subset of previously set mechanisms")
            }
            user.credentials = user.credentials.filter { mechanisms.contains($0.key) }
        }
        return user
    }

    private func changed(_ former: Role, in directory: Directory) throws(QueryError) -> Role {
        var role = former
        if verb == .updateRole, roles == nil, privileges == nil, restrictions == nil {
            throw QueryError(.badValue, "Must specify at least one field to update in updateRole")
        }
        role.roles = changed(role.roles)
        if let restrictions { role.restrictions = restrictions }
        switch (verb, privileges) {
        case (_, nil): break
        case (.grantPrivilegesToRole, let granted?): role.privileges = (role.privileges + granted).merged
        case (.revokePrivilegesFromRole, let revoked?):
            let taken = Dictionary(uniqueKeysWithValues: revoked.map { ($0.resource, $0.actions) })
            role.privileges =
                role.privileges.map { Privilege($0.resource, $0.actions - (taken[$0.resource] ?? [])) }.merged
        case (_, let given?): role.privileges = given
        }
        guard !directory.closure(of: role.roles).contains(subject) else {
            throw QueryError(.invalidRoleModification, "\(subject) would inherit from itself")
        }
        // Whoever manages one database must not reach others by way of its roles.
        guard
            subject.database == "admin"
                || role.roles.allSatisfy({ $0.database == subject.database })
                    && role.privileges.allSatisfy({ $0.resource.database == subject.database })
        else {
            throw QueryError(
                .invalidRoleModification,
                "only a role of the database admin may have roles and privileges of other databases")
        }
        return role
    }
}

extension DirectoryCommand {
    /// Whether the user may give it, by the sections "Required Access" of MongoDB's manual.
    package func isGranted(to account: Account) -> Bool {
        let rights = account.rights
        func here(_ action: Action) -> Bool { rights.allow([action], on: subject.database) }
        func onNamed(_ action: Action) -> Bool {
            (roles ?? []).allSatisfy { rights.allow([action], on: $0.database) }
                && (privileges ?? []).allSatisfy { rights.allow([action], on: $0.resource.database ?? "admin") }
        }
        let mayRestrict = restrictions == nil || here(.setAuthenticationRestriction)
        // To replace a list may take away anything.
        let mayReplace = rights.allow(onAllDatabases: [.revokeRole]) && onNamed(.grantRole)
        switch verb {
        case .createUser: return here(.createUser) && onNamed(.grantRole) && mayRestrict
        case .createRole: return here(.createRole) && onNamed(.grantRole) && mayRestrict
        case .updateUser:
            let isOwn = account.name == subject
            let mayChangePassword = here(.changePassword) || isOwn && here(.changeOwnPassword)
            let mayChangeData = here(.changeCustomData) || isOwn && here(.changeOwnCustomData)
            let changesSomething = password != nil || mechanisms != nil || customData != nil || roles != nil
            return (password == nil && mechanisms == nil || mayChangePassword) && (customData == nil || mayChangeData)
                && (roles == nil || mayReplace) && mayRestrict
                && (changesSomething || restrictions != nil || mayChangePassword)
        case .updateRole: return mayReplace && mayRestrict
        case .dropUser, .dropAllUsersFromDatabase: return here(.dropUser)
        case .dropRole, .dropAllRolesFromDatabase: return here(.dropRole)
        case .grantRolesToUser, .grantRolesToRole, .grantPrivilegesToRole: return namesSomething && onNamed(.grantRole)
        case .revokeRolesFromUser, .revokeRolesFromRole, .revokePrivilegesFromRole:
            return namesSomething && onNamed(.revokeRole)
        }
    }

    /// With empty lists there is nothing to check, and the answer would say whether the user exists.
    private var namesSomething: Bool { roles?.isEmpty == false || privileges?.isEmpty == false }
}
