import CairnBSON
import CairnQuery
import CairnRouter
import CairnScheduling
import CairnSecurity

/// The commands that make, change, list and drop users and roles.
enum UserCommands {
    static var all: [Command] {
        let roles = DeclaredField("roles", .array)
        let privileges = DeclaredField("privileges", .array)
        let restrictions = DeclaredField("authenticationRestrictions", .array)
        let user = [
            DeclaredField("pwd", .string), roles, DeclaredField("customData", .object), restrictions,
            DeclaredField("mechanisms", .array), DeclaredField("digestPassword", .flag),
        ]
        let shown = [DeclaredField("showPrivileges", .flag), DeclaredField("showAuthenticationRestrictions", .flag)]
        return [
            change(.createUser, user, "makes a user"),
            change(.updateUser, user, "changes a user's password, roles or data"),
            change(.dropUser, [], "drops a user"),
            change(.dropAllUsersFromDatabase, [], "drops the users of a database"),
            change(.grantRolesToUser, [roles], "gives a user more roles"),
            change(.revokeRolesFromUser, [roles], "takes roles from a user"),
            change(.createRole, [privileges, roles, restrictions], "makes a role"),
            change(.updateRole, [privileges, roles, restrictions], "replaces a role's privileges or roles"),
            change(.dropRole, [], "drops a role, and takes it from all who have it"),
            change(.dropAllRolesFromDatabase, [], "drops the roles of a database"),
            change(.grantRolesToRole, [roles], "lets a role inherit from more roles"),
            change(.revokeRolesFromRole, [roles], "takes inherited roles from a role"),
            change(.grantPrivilegesToRole, [privileges], "gives a role more privileges"),
            change(.revokePrivilegesFromRole, [privileges], "takes privileges from a role"),
            query(
                .user, "lists users",
                [DeclaredField("usersInfo")] + shown + [
                    DeclaredField("showCredentials", .flag), DeclaredField("showCustomData", .flag),
                    DeclaredField("filter", .object),
                ]),
            query(
                .role, "lists roles", [DeclaredField("rolesInfo")] + shown + [DeclaredField("showBuiltinRoles", .flag)]),
        ]
    }

    private static func change(_ verb: DirectoryCommand.Verb, _ fields: [DeclaredField], _ help: String) -> Command {
        let access = Access.rule { demand in
            // One that cannot be read does nothing, and its answer says what is wrong with it.
            (try? DirectoryCommand(verb, demand.body, in: demand.database))?.isGranted(to: demand.account) ?? true
        }
        let isSecret = fields.contains { $0.name == "pwd" }
        return .local(
            CommandSpecification(
                [DeclaredField(verb.rawValue)] + fields, help: help, effect: .administers, access: access,
                traits: isSecret ? [.secret] : [])
        ) { invocation, node in try await carryOut(verb, invocation, node) }
    }

    private static func carryOut(
        _ verb: DirectoryCommand.Verb, _ invocation: Invocation, _ node: isolated NodeLoop
    ) async throws -> Document {
        if invocation.database != "$external" { try Namespace.check(database: invocation.database) }
        let (connection, limit) = (invocation.connection, timeLimit(of: invocation, node))
        let access = node.dispatcher.access
        let isFirst = access.lacksLogin(connection)
        let (body, database) = (invocation.body, BSONString(invocation.database))
        let iterations = node.shared.configuration.passwordIterations
        let command = try await WorkerPools.offload {
            Result {
                var command = try DirectoryCommand(verb, body, in: database)
                try command.derive(iterations: iterations, random: randomBytes)
                return command
            }
        }.get()
        let before = try await node.dispatcher.users.change(until: limit) { (directory) throws(QueryError) in
            // The caller may have lost the right while it waited.
            let isGranted =
                isFirst
                ? access.mayMakeFirstUser(on: connection, in: directory)
                : access.enforcedAccount(on: connection).map(command.isGranted) ?? (node.shared.users.mode != .require)
            guard isGranted else {
                throw QueryError(.unauthorized, "not authorized on \(database) to execute command \(verb)")
            }
            return try command.change(of: directory, random: randomBytes)
        }
        return command.count(in: before).map { ["n": .int32(Int32($0)), "ok": 1.0] } ?? ["ok": 1.0]
    }

    /// When the command's `maxTimeMS` is over, by the monotonic clock; nil when it has none.
    private static func timeLimit(of invocation: Invocation, _ node: isolated NodeLoop) -> UInt64? {
        guard let milliseconds = invocation.body["maxTimeMS"]?.int64Exactly, milliseconds > 0 else { return nil }
        return node.clock.nanoseconds + UInt64(milliseconds) * 1_000_000
    }

    private static func query(_ kind: Name.Kind, _ help: String, _ fields: [DeclaredField]) -> Command {
        let access = Access.rule { demand in
            (try? DirectoryQuery(kind, demand.body, in: demand.database))?.isGranted(to: demand.account) ?? true
        }
        return .local(CommandSpecification(fields, help: help, effect: .reads, access: access)) { invocation, node in
            let query = try DirectoryQuery(kind, invocation.body, in: BSONString(invocation.database))
            let limit = timeLimit(of: invocation, node)
            if let failure = await node.dispatcher.users.refresh(isUrgent: false, until: limit) { throw failure }
            let directory = node.shared.users.directory
            guard let filter = invocation.body["filter"] else {
                return try await WorkerPools.offload { Result { try query.reply(from: directory) } }.get()
            }
            // It may take as long as any query, and large messages must not wait for it.
            return try await node.router.offload(until: limit) { () throws(QueryError) in
                try query.reply(from: directory, where: Filter(parsing: filter.asDocument ?? Document()).matches)
            }
        }
    }
}
