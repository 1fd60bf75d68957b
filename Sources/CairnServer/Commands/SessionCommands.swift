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
                try await end(try sessions(invocation), invocation, node)
            },
            .local(
                CommandSpecification(
                    [CommandField("refreshSessions", .array)],
                    help: "keeps sessions alive, and their cursors", effect: .administers, access: .anyUser,
                    traits: [.stable])
            ) { invocation, node in
                let ids = try sessions(invocation)
                for loop in node.siblings { await loop.noteUse(ofSessions: ids) }
                return ["ok": .double(1)]
            },
            .local(
                CommandSpecification(
                    [CommandField("killSessions", .array)],
                    help: "ends sessions, with what runs in them and their cursors; all of them when none is named",
                    effect: .administers, access: .anyUser)
            ) {
                invocation, node in
                let ids = try sessions(invocation)
                return try await end(ids.isEmpty ? nil : ids, invocation, node)
            },
            .local(
                CommandSpecification(
                    [CommandField("killAllSessions", .array)],
                    help: "ends the sessions of some users, or of all", effect: .administers,
                    access: .cluster([.killAnySession])), killAll),
        ]
    }

    private static func end(
        _ ids: [Binary]?, _ invocation: Invocation, _ node: isolated NodeLoop
    ) async throws -> Document {
        let connection = invocation.connection.id
        for loop in node.siblings { await loop.endSessions(ids, besides: connection) }
        return ["ok": .double(1)]
    }

    /// Without access control all sessions are nobody's, and only those that are asked for by no name are meant.
    private static func killAll(_ invocation: Invocation, _ node: isolated NodeLoop) async throws -> Document {
        guard case .array(let users)? = invocation.argument else {
            throw QueryError(.typeMismatch, "killAllSessions takes an array of users, which may be empty")
        }
        for user in users {
            guard case .document(let name) = user, name["user"]?.stringValue != nil, name["db"]?.stringValue != nil
            else {
                throw QueryError(.typeMismatch, "a user is a document {user: <name>, db: <database>}")
            }
        }
        return users.isEmpty ? try await end(nil, invocation, node) : ["ok": .double(1)]
    }

    /// The ids that a command lists.
    private static func sessions(_ invocation: Invocation) throws -> [Binary] {
        guard case .array(let sessions)? = invocation.argument else {
            throw QueryError(.typeMismatch, "\(invocation.name) takes an array of session ids")
        }
        return try sessions.map { session in
            guard case .document(let id) = session, case .binary(let uuid)? = id["id"], uuid.data.count == 16 else {
                throw QueryError(.typeMismatch, "a session id is a document {id: <UUID>}")
            }
            return uuid
        }
    }
}
