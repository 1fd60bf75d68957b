import CairnQuery
import CairnBSON
import CairnRouter
import CairnScheduling
import CairnSecurity

/// Logical sessions: an id that the client chooses or is given. What a session has written stands with the data that it
/// changed, so starting one costs nothing. Ending one ends what runs in it, its cursors and its transaction: on
/// the node that is asked when its client is done with it, and on all nodes when it is killed.
enum SessionCommands {
    static var all: [Command] {
        [
            .local(
                CommandSpecification(
                    [DeclaredField("startSession")],
                    help: "makes a session id", effect: .administers, access: .anyUser)
            ) { _, _ in
                // A version 4 UUID.
                var id = randomBytes(16)
                (id[6], id[8]) = (id[6] & 0x0F | 0x40, id[8] & 0x3F | 0x80)
                return ["id": ["id": .binary(Binary(id, subtype: .uuid))], "timeoutMinutes": .int32(30), "ok": 1.0]
            },
            .local(
                CommandSpecification(
                    [DeclaredField("endSessions", .array)],
                    help: "ends sessions, with what runs in them and their cursors", effect: .administers,
                    access: .anyUser, traits: [.stable])
            ) { invocation, node in
                let selection = own(try await sessions(invocation), invocation, node)
                await node.dispatcher.sessions.end(selection, besides: invocation.connection.id)
                return ["ok": .double(1)]
            },
            .local(
                CommandSpecification(
                    [DeclaredField("refreshSessions", .array)],
                    help: "keeps sessions alive, and their cursors", effect: .administers, access: .anyUser,
                    traits: [.stable])
            ) { invocation, node in
                let ids = try await sessions(invocation)
                await node.dispatcher.sessions.refresh(ids, by: invocation.connection.login.account?.name)
                return ["ok": .double(1)]
            },
            .local(
                CommandSpecification(
                    [DeclaredField("killSessions", .array)],
                    help: "ends sessions, with what runs in them and their cursors; all of them when none is named",
                    effect: .administers, access: .anyUser)
            ) {
                invocation, node in
                let ids = try await sessions(invocation)
                return try await kill([own(ids.isEmpty ? nil : ids, invocation, node)], invocation, node)
            },
            .local(
                CommandSpecification(
                    [DeclaredField("killAllSessions", .array)],
                    help: "ends the sessions of some users, or of all", effect: .administers,
                    access: .cluster([.killAnySession])), killAll),
            .local(
                CommandSpecification(
                    [DeclaredField("killAllSessionsByPattern", .array)],
                    help: "ends the sessions that match a pattern", effect: .administers,
                    access: .cluster([.killAnySession])), killByPattern),
        ]
    }

    /// Sessions of the caller's own.
    private static func own(_ ids: [Binary]?, _ invocation: Invocation, _ node: isolated NodeLoop) -> SessionSelection {
        SessionSelection(
            ids: ids, of: node.dispatcher.access.enforcedAccount(on: invocation.connection).map { [$0.name] })
    }

    /// Ends sessions here and on all other nodes.
    ///
    /// - Throws: code 6 when a node has not answered. They have ended on the others then.
    private static func kill(
        _ selections: [SessionSelection], _ invocation: Invocation, _ node: isolated NodeLoop
    ) async throws -> Document {
        for selection in selections { await node.dispatcher.sessions.end(selection, besides: invocation.connection.id) }
        let requests = await WorkerPools.offload { selections.flatMap(\.batches).map(\.request) }
        try await node.router.caller.askOtherNodes(requests, to: "end the sessions")
        return ["ok": .double(1)]
    }

    private static func killAll(_ invocation: Invocation, _ node: isolated NodeLoop) async throws -> Document {
        let argument = invocation.body.first?.value
        let names = try await WorkerPools.offload { Result { Set<Name?>(try users(in: argument)) } }.get()
        return try await kill([SessionSelection(ids: nil, of: names.isEmpty ? nil : names)], invocation, node)
    }

    private static func killByPattern(_ invocation: Invocation, _ node: isolated NodeLoop) async throws -> Document {
        guard let patterns = invocation.body.first?.value.asArray else {
            throw QueryError(.typeMismatch, "killAllSessionsByPattern takes an array of patterns, which may be empty")
        }
        await node.dispatcher.users.refresh()
        let directory = node.shared.users.directory
        let selections = try await node.router.offload { () throws(QueryError) in
            var reader = SessionPatterns(directory)
            return try reader.selections(of: patterns)
        }
        return try await kill(selections, invocation, node)
    }

    static func users(in list: Value?) throws(QueryError) -> [Name?] {
        let wrong = QueryError(.typeMismatch, "users are an array of documents {user: <name>, db: <database>}")
        guard let list = list?.asArray else { throw wrong }
        var names: [Name?] = []
        for user in list {
            guard let name = user.asDocument?["user"]?.asString, let database = user.asDocument?["db"]?.asString
            else { throw wrong }
            names.append(Name(name, in: database))
        }
        return names
    }

    /// The ids that a command lists.
    private static func sessions(_ invocation: Invocation) async throws -> [Binary] {
        guard case .array(let sessions)? = invocation.argument else {
            throw QueryError(.typeMismatch, "\(invocation.name) takes an array of session ids")
        }
        guard invocation.body.byteCount > LargeMessages.byteCount else { return try ids(of: sessions) }
        return try await WorkerPools.offload { Result { try ids(of: sessions) } }.get()
    }

    private static func ids(of sessions: BSONArray) throws -> [Binary] { try sessions.map { try id(of: $0) } }

    static func id(of session: Value) throws(QueryError) -> Binary {
        guard case .binary(let uuid)? = session.asDocument?["id"], uuid.data.count == 16 else {
            throw QueryError(.typeMismatch, "a session id is a document {id: <UUID>}")
        }
        return uuid
    }
}
