import CairnBSON

/// The users and roles of a cluster, after the changes up to one number.
///
/// Changes are numbered from 1 without gaps. Whoever makes one works it out from the directory at number n and stores
/// it as n + 1, which only one can. So no change rests on a state that was gone by then.
///
/// - Invariant: every role that a user or a role has exists, and no role inherits from itself.
package struct Directory: Sendable {
    package static let usersMax = 100_000
    package static let rolesMax = 10_000
    /// Of a user or a role as it is stored.
    package static let entryBytesMax = 256 << 10
    static let tooLarge = QueryError(
        .bsonObjectTooLarge, "a user, a role and a command about them have at most \(entryBytesMax) bytes")

    package private(set) var number: Int64 = 0
    /// Empty before the first change.
    package private(set) var secret: [UInt8] = []
    package private(set) var users: [Name: User] = [:]
    private(set) var roles: [Name: Role] = [:]
    /// The change that has each user and each role as it is now.
    private var userNumbers: [Name: Int64] = [:]
    private var roleNumbers: [Name: Int64] = [:]

    package init() {}

    /// - Returns: the earlier changes that no reader needs any more. They may be emptied, so the keys of old passwords
    ///   do not stay.
    @discardableResult
    package mutating func apply(_ change: DirectoryChange, numbered next: Int64) -> [Int64] {
        precondition(next > number, "change \(next) comes after change \(number)")
        number = next
        switch change {
        case .begin(let given):
            secret = given
            return []
        case .user(let user):
            users[user.name] = user
            return userNumbers.updateValue(next, forKey: user.name).map { [$0] } ?? []
        case .role(let role):
            roles[role.name] = role
            return roleNumbers.updateValue(next, forKey: role.name).map { [$0] } ?? []
        case .dropUsers(let name, let database):
            let dropped = name.map { [Name($0, in: database)] } ?? users.keys.filter { $0.database == database }
            for name in dropped { users[name] = nil }
            return dropped.compactMap { userNumbers.removeValue(forKey: $0) }
        case .dropRoles(let name, let database):
            // By the name and not by ``roles``: a reader of the history may have met the role's own change empty.
            func isDropped(_ role: Name) -> Bool {
                role.database == database && (name ?? role.name) == role.name
                    && BuiltInRoles.privileges(of: role) == nil
            }
            let dropped = roles.keys.filter(isDropped)
            for name in dropped { roles[name] = nil }
            for index in roles.indices { roles.values[index].roles.removeAll(where: isDropped) }
            for index in users.indices { users.values[index].roles.removeAll(where: isDropped) }
            return dropped.compactMap { roleNumbers.removeValue(forKey: $0) }
        }
    }

    func privileges(of role: Name) -> [Privilege]? { BuiltInRoles.privileges(of: role) ?? roles[role]?.privileges }

    /// These roles and all that they inherit from, each once.
    func closure(of given: [Name]) -> [Name] {
        var found = given.unique
        var seen = Set(found)
        var next = 0
        while next < found.count {
            found += (roles[found[next]]?.roles ?? []).filter { seen.insert($0).inserted }
            next += 1
        }
        return found
    }

    /// The users who have one of these roles, also by inheritance.
    package func holders(of wanted: [Name]) -> [Name] {
        let wanted = Set(wanted)
        return users.values.filter { !wanted.isDisjoint(with: closure(of: $0.roles)) }.map(\.name)
    }

    func rights(of roles: [Name]) -> Rights { Rights(roles.flatMap { privileges(of: $0) ?? [] }) }

    /// False for a change that is known to take nothing from anybody.
    package func mayLoseRight(by change: DirectoryChange) -> Bool {
        switch change {
        case .begin: false
        case .user(let user): users[user.name].map { !Set(user.roles).isSuperset(of: $0.roles) } ?? false
        case .role(let role): roles[role.name] != nil
        case .dropUsers, .dropRoles: true
        }
    }

    /// Refuses a change after which nobody could make users any more, or anybody on a node's machine could.
    ///
    /// - Throws: code 20.
    /// - Complexity: linear in the users and roles.
    package func requireAdministrator(after change: DirectoryChange) throws(QueryError) {
        var next = self
        next.apply(change, numbered: number + 1)
        guard next.users.isEmpty && !users.isEmpty || !next.hasAdministrator && hasAdministrator else { return }
        throw QueryError(
            .illegalOperation,
            "no user would be left who can make users; first give another the role userAdminAnyDatabase or root")
    }

    /// Whether a user can make users with any role. Only roles of `admin` have rights there.
    private var hasAdministrator: Bool {
        var seen: Set<[Name]> = []
        return users.values.contains { user in
            let held = user.roles.filter { $0.database == "admin" }
            return seen.insert(held).inserted
                && rights(of: closure(of: held)).allow([.createUser, .grantRole], on: "admin")
        }
    }

    func restrictions(of roles: [Name]) -> [Restrictions] {
        roles.compactMap { self.roles[$0]?.restrictions }.filter { !$0.isEmpty }
    }
}

/// A user with all that its roles give it, as one node has worked it out.
package final class Account: Sendable {
    package let name: Name
    /// Inherited ones too.
    package let roles: [Name]
    package let rights: Rights
    /// The number of the change since which the user has lost no right, as far as this node has seen. A cursor that was
    /// opened in another tenure may hold what its user must not read any more.
    package let tenure: Int64
    private let sessionKey: [UInt8]
    private let id: [UInt8]
    private let restrictions: [Restrictions]

    /// - Parameter former: the account that the node had for that name before.
    package init?(_ name: Name, in directory: Directory, after former: Account? = nil) {
        guard let user = directory.users[name] else { return nil }
        let roles = directory.closure(of: user.roles)
        let rights = directory.rights(of: roles)
        self.name = name
        self.roles = roles
        self.rights = rights
        id = user.id
        restrictions = [user.restrictions] + directory.restrictions(of: roles)
        sessionKey = user.sessionKey
        // The roles themselves count too: a view may filter by `$$USER_ROLES`.
        if let former, former.id == user.id, rights.include(former.rights), Set(roles).isSuperset(of: former.roles) {
            tenure = former.tenure
        } else {
            tenure = directory.number
        }
    }

    /// Whether both are one user, and not two that had one name.
    package func isSameUser(as other: Account) -> Bool { id == other.id }

    /// The 16 bytes by which groups know one of its sessions: a keyed hash of the id. They may be shown to anybody,
    /// since no other user can find an id that gives the same.
    package func session(_ id: [UInt8]) -> ArraySlice<UInt8> {
        Mechanism.scramSHA256.sign(id, key: sessionKey).prefix(16)
    }

    /// The same as nodes of level 6 and below work it out. Whoever sees one can aim at another user's.
    package func mixedSession(_ id: [UInt8]) -> ArraySlice<UInt8> { zip(id, sessionKey).map { $0 ^ $1 }[...] }

    /// Whether the restrictions of the user and those of each of its roles let it in.
    package func mayLogIn(from client: IPAddress?, at server: IPAddress?) -> Bool {
        restrictions.allSatisfy { $0.admit(client: client, server: server) }
    }

    /// `$$USER_ROLES`.
    package var rolesVariable: Value {
        .list(roles.map { ["_id": $0.identifier, "role": .string($0.name), "db": .string($0.database)] })
    }
}
