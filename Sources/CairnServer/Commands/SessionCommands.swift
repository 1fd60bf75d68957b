import CairnSecurity
import CairnBSON
import CairnQuery
import CairnSharding

/// Logical sessions: an id that the client chooses or is given. What a session has written stands with the data that it
/// changed, so starting one costs nothing. Ending one ends what runs in it and closes its cursors, on the node that is
/// asked.
enum SessionCommands {
    static var all: [Command] {
        [
            .local(
                CommandSpecification(
                    [CommandField("startSession")],
                    help: "makes a session id", effect: .administers, access: .anyUser)
            ) { _, node in
                [
                    "id": ["id": .binary(Binary(node.sessions.randomUUID(), subtype: .uuid))],
                    "timeoutMinutes": .int32(30), "ok": .double(1),
                ]
            },
            .local(
                CommandSpecification(
                    [CommandField("endSessions", .array)],
                    help: "ends sessions, with what runs in them and their cursors", effect: .administers,
                    access: .anyUser, traits: [.stable])
            ) { invocation, node in
                try await end(try await sessions(invocation), invocation, node)
            },
            .local(
                CommandSpecification(
                    [CommandField("refreshSessions", .array)],
                    help: "keeps sessions alive, and their cursors", effect: .administers, access: .anyUser,
                    traits: [.stable])
            ) { invocation, node in
                let ids = try await sessions(invocation)
                let user = invocation.connection.login.account?.name
                for (number, share) in shares(of: ids).enumerated() {
                    if number > 0 { await node.clock.waitForOthers() }
                    for loop in node.siblings { await loop.noteUse(ofSessions: Array(share), by: user) }
                }
                return ["ok": .double(1)]
            },
            .local(
                CommandSpecification(
                    [CommandField("killSessions", .array)],
                    help: "ends sessions, with what runs in them and their cursors; all of them when none is named",
                    effect: .administers, access: .anyUser)
            ) {
                invocation, node in
                let ids = try await sessions(invocation)
                return try await end(ids.isEmpty ? nil : ids, invocation, node)
            },
            .local(
                CommandSpecification(
                    [CommandField("killAllSessions", .array)],
                    help: "ends the sessions of some users, or of all", effect: .administers,
                    access: .cluster([.killAnySession])), killAll),
        ]
    }

    /// Ends sessions of the caller's own.
    private static func end(
        _ ids: [Binary]?, _ invocation: Invocation, _ node: isolated NodeLoop
    ) async throws -> Document {
        await end(ids, of: node.heldAccount(on: invocation.connection).map { [$0.name] }, invocation, node)
    }

    private static func end(
        _ ids: [Binary]?, of users: Set<Name>?, _ invocation: Invocation, _ node: isolated NodeLoop
    ) async -> Document {
        let connection = invocation.connection.id
        let parts: [ArraySlice<Binary>?] = if let ids { shares(of: ids) } else { [nil] }
        for (number, share) in parts.enumerated() {
            if number > 0 { await node.clock.waitForOthers() }
            for loop in node.siblings { await loop.endSessions(share.map(Array.init), of: users, besides: connection) }
        }
        return ["ok": .double(1)]
    }

    private static func killAll(_ invocation: Invocation, _ node: isolated NodeLoop) async throws -> Document {
        guard case .array(let users)? = invocation.argument else {
            throw QueryError(.typeMismatch, "killAllSessions takes an array of users, which may be empty")
        }
        var names: Set<Name> = []
        for user in users {
            guard let name = user.asDocument?["user"]?.asString, let database = user.asDocument?["db"]?.asString
            else {
                throw QueryError(.typeMismatch, "a user is a document {user: <name>, db: <database>}")
            }
            names.insert(Name(name, in: database))
        }
        return await end(nil, of: names.isEmpty ? nil : names, invocation, node)
    }

    /// As many as one turn of a loop sees to.
    private static func shares(of ids: [Binary]) -> [ArraySlice<Binary>] {
        stride(from: 0, to: ids.count, by: 1_000).map { ids[$0...].prefix(1_000) }
    }

    /// The ids that a command lists.
    private static func sessions(_ invocation: Invocation) async throws -> [Binary] {
        guard case .array(let sessions)? = invocation.argument else {
            throw QueryError(.typeMismatch, "\(invocation.name) takes an array of session ids")
        }
        guard invocation.body.byteCount > LargeMessages.byteCount else { return try ids(of: sessions) }
        return try await LargeMessages.apart { Result { try ids(of: sessions) } }.get()
    }

    private static func ids(of sessions: BSONArray) throws -> [Binary] {
        try sessions.map { session in
            guard case .document(let id) = session, case .binary(let uuid)? = id["id"], uuid.data.count == 16 else {
                throw QueryError(.typeMismatch, "a session id is a document {id: <UUID>}")
            }
            return uuid
        }
    }
}
