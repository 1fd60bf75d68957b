import CairnBSON
import CairnQuery
import CairnRouter
import CairnSecurity
import NIOCore

// What ``NodeLoop/admit(_:as:checked:on:)`` asks about who is calling.
extension NodeLoop {
    /// The user whose rights bound what a connection does; nil where nothing does.
    func heldAccount(on connection: ClientConnection) -> Account? {
        shared.users.mode == .off ? nil : connection.login.account
    }

    /// Whether the client has to log in, and has not.
    func isStranger(on connection: ClientConnection) -> Bool {
        shared.users.mode == .require && connection.login.account == nil
    }

    /// - Throws: code 13 for a stranger, unless the command is for anyone.
    func requireLogin(for command: Command, _ request: ClientRequest, on connection: ClientConnection)
        throws(QueryError)
    {
        guard connection.login.account == nil else { return }
        if case .anyone = command.specification.access { return }
        // The command asks once more, of the directory that it changes.
        if command.name == DirectoryCommand.Verb.createUser.rawValue, request.database == "admin",
            mayMakeFirstUser(on: connection, in: shared.users.directory)
        {
            return
        }
        throw QueryError(.unauthorized, "Command \(command.name) requires authentication")
    }

    func mayMakeFirstUser(on connection: ClientConnection, in directory: Directory) -> Bool {
        directory.users.isEmpty && connection.channel.isLocal
    }

    /// - Throws: code 13 when the user lacks a right, and 6 when the node cannot know.
    func authorize(_ request: ClientRequest, as command: Command, by account: Account) throws(QueryError) -> Clearance {
        guard let clearance = command.clearance(of: request, for: account) else {
            throw QueryError(
                .unauthorized,
                "not authorized on \(request.database) to execute command \(command.name) as \(account.name)")
        }
        // A node's own commands go on, because they show what is wrong.
        guard shared.users.isOutdated.load(ordering: .relaxed) else { return clearance }
        if case .local = command.action { return clearance }
        throw QueryError(.hostUnreachable, "this node cannot reach the meta group, which says what users may do")
    }

    /// Drivers pack no message that has a secret, because its length would give the secret away. Nor do they pack
    /// `hello`, or use a compressor that it has not agreed on: a stranger is held to that too.
    func checkCompression(of request: ClientRequest, as command: Command, on connection: ClientConnection)
        throws(QueryError)
    {
        let isStranger = isStranger(on: connection)
        if command.specification.traits.contains(.secret) || request.body["speculativeAuthenticate"] != nil
            || isStranger && ["hello", "isMaster", "authenticate"].contains(command.name)
        {
            throw QueryError(.protocolError, "\(command.name) must not be compressed")
        }
        guard isStranger, !connection.compressors.contains(where: { $0 == request.envelope.compressor }) else { return }
        throw QueryError(.protocolError, "hello has not agreed on the compressor of this message")
    }

    /// What a node that stands aside has may be given up, so it answers only for itself.
    func refuseWhileAside(_ command: Command) throws(QueryError) {
        if case .local = command.action { return }
        if let explanation = shared.standing.explanation { throw QueryError(.hostUnreachable, explanation) }
    }

    /// Ends the connections of strangers who say nothing, about once a second.
    ///
    /// A driver's monitor never logs in, and asks for `hello` every ten seconds. So a stranger may stay while it
    /// completes messages, unless the node is short of connections for users.
    func dismissStrangers() {
        let now = NIODeadline.now()
        let count = shared.connectionCount
        let isCrowded = count.placesTaken * 10 >= shared.configuration.connectionsMax * 9 || count.lacksDescriptors
        var dismissed = 0
        for connection in sessions.connections.values where connection.login.account == nil {
            // A `hello` that waits for news is a message too.
            let isSpeaking =
                connection.isAnswering && connection.isWritable
                || connection.login.seen?.answers != connection.answerCount
            guard let seen = connection.login.seen, isCrowded || !isSpeaking else {
                connection.login.seen = (connection.answerCount, now)
                continue
            }
            guard now - seen.at >= .seconds(isCrowded ? 2 : seen.answers == 0 ? 10 : 300) else { continue }
            connection.channel.close(promise: nil)
            // To close costs a system call, and the next second is soon enough.
            dismissed += 1
            if dismissed == 500 { break }
        }
        guard dismissed > 0 else { return }
        shared.logger.notice("connections that did not log in were ended", metadata: ["count": "\(dismissed)"])
    }
}

extension Command {
    /// Nil when the user lacks a right.
    func clearance(of request: ClientRequest, for account: Account) -> Clearance? {
        specification.access.clearance(
            for: Demand(
                by: account, database: BSONString(request.database), body: request.body,
                sequences: request.sequences.map { ($0.name, $0.documents) }))
    }
}
