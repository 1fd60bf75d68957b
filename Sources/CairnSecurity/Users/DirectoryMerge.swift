import CairnBSON

/// The commands that bring a dump's users and roles into a ``Directory``, as `_mergeAuthzCollections` does.
///
/// Each is one change, and after each the directory's invariant holds: roles come before whoever has them, and drops
/// come last. All are tried on a copy first, so a dump that cannot be taken changes nothing.
package struct DirectoryMerge: Sendable {
    package private(set) var steps: [DirectoryCommand] = []

    /// - Parameters:
    ///   - users, roles: documents of `admin.system.users` and `admin.system.roles`; nil leaves that kind alone.
    ///   - database: the only one whose users and roles count; nil for all.
    ///   - replaces: whether those of the dump replace their namesakes, and all others are dropped. Otherwise those of
    ///     the directory stay as they are.
    ///   - keepsAdministrator: whether to refuse a merge after which nobody could make users.
    /// - Throws: the error of the first user or role that cannot be taken, with its name.
    package init(
        users: [Document]?, roles: [Document]?, of database: BSONString?, into directory: Directory, replaces: Bool,
        keepsAdministrator: Bool, random: (Int) -> [UInt8]
    ) throws(QueryError) {
        let dumpedRoles = try Self.named(.role, roles ?? [], in: database)
        let dumpedUsers = try Self.named(.user, users ?? [], in: database)
        var merged = directory
        func add(_ name: Name, _ make: () throws(QueryError) -> DirectoryCommand) throws(QueryError) {
            do throws(QueryError) {
                let step = try make()
                let change = try step.change(of: merged, random: random)
                if keepsAdministrator, merged.mayLoseRight(by: change) {
                    try merged.requireAdministrator(after: change)
                }
                merged.apply(change, numbered: merged.number + 1)
                steps.append(step)
            } catch {
                throw QueryError(error.code, "no user or role was restored, because of \(name): \(error.message)")
            }
        }
        for name in Self.inOrderOfInheritance(dumpedRoles) where replaces || directory.roles[name] == nil {
            let verb: DirectoryCommand.Verb = directory.roles[name] == nil ? .createRole : .updateRole
            try add(name) { () throws(QueryError) in try DirectoryCommand(verb, restoring: dumpedRoles[name]!, as: name)
            }
        }
        // New users first: one of them may be the administrator that another ceases to be.
        let names = dumpedUsers.keys.sorted()
        let (new, known) = (names.filter { directory.users[$0] == nil }, names.filter { directory.users[$0] != nil })
        for (verb, names) in [(DirectoryCommand.Verb.createUser, new), (.updateUser, replaces ? known : [])] {
            for name in names {
                try add(name) { () throws(QueryError) in
                    try DirectoryCommand(verb, restoring: dumpedUsers[name]!, as: name)
                }
            }
        }
        guard replaces else { return }
        let dropped: [(DirectoryCommand.Verb, [Name])] = [
            (.dropUser, directory.users.keys.filter { users != nil && dumpedUsers[$0] == nil }),
            (.dropRole, directory.roles.keys.filter { roles != nil && dumpedRoles[$0] == nil }),
        ]
        for (verb, names) in dropped {
            for name in names.sorted() where name.database == database ?? name.database {
                try add(name) { () throws(QueryError) in
                    try DirectoryCommand(verb, [verb.rawValue: .string(name.name)], in: name.database)
                }
            }
        }
    }

    /// Whether the user may merge: who can make any user with any role can do all that a dump does.
    package static func isGranted(replacing: Bool, by rights: Rights) -> Bool {
        rights.allow(onAllDatabases: [.createUser, .createRole, .grantRole, .revokeRole])
            && (!replacing || rights.allow(onAllDatabases: [.dropUser, .dropRole]))
    }

    private static func named(
        _ kind: Name.Kind, _ documents: [Document], in database: BSONString?
    ) throws(QueryError) -> [Name: Document] {
        var named: [Name: Document] = [:]
        for document in documents {
            let name = try Name(kind, parsing: .document(document), in: "")
            if name.database == database ?? name.database { named[name] = document }
        }
        return named
    }

    /// Each role behind those that it inherits from (Kahn's algorithm). Those of a cycle come last, and are refused.
    private static func inOrderOfInheritance(_ roles: [Name: Document]) -> [Name] {
        let names = roles.keys.sorted()
        var (heirs, waiting) = ([Name: [Name]](), [Name: Int]())
        for name in names {
            let parents = ((try? Name.roles(roles[name]?["roles"], in: name.database)) ?? []).filter {
                roles[$0] != nil
            }
            waiting[name] = parents.count
            for parent in parents { heirs[parent, default: []].append(name) }
        }
        var ordered = names.filter { waiting[$0] == 0 }
        var next = 0
        while next < ordered.count {
            for heir in heirs[ordered[next]] ?? [] {
                waiting[heir, default: 0] -= 1
                if waiting[heir] == 0 { ordered.append(heir) }
            }
            next += 1
        }
        return ordered + names.filter { waiting[$0] != 0 }
    }
}
