import CairnBSON
import CairnRouter
import CairnSecurity
import NIOCore

/// Decides whether a client's request may run. No request of the client port is carried out unless it has passed
/// ``admit(_:as:checked:on:)``.
struct AccessControl {
    private let shared: NodeShared

    init(_ shared: NodeShared) { self.shared = shared }

    /// The generic arguments of an admitted request, and what it may reach; no clearance where rights are not enforced.
    typealias Admission = (generic: GenericArguments, clearance: Clearance?)

    /// - Parameter checked: what ``ClientRequest/check(as:)`` says, if it was asked before.
    func admit(
        _ request: ClientRequest, as command: Command, checked: Result<GenericArguments, QueryError>?,
        on connection: ClientConnection
    ) throws(QueryError) -> Admission {
        try request.checkEnvelope()
        if shared.users.mode == .require { try requireLogin(for: command, request, on: connection) }
        if request.envelope.compressor != nil { try checkCompression(of: request, as: command, on: connection) }
        if shared.standing.isAside { try refuseWhileAside(command) }
        let generic = if let checked { try checked.get() } else { try request.check(as: command) }
        if shared.clock.isSkewed { try refuseWhileSkewed(command, request, generic) }
        if generic.isInTransaction, !command.isRouted, !command.specification.traits.contains(.transactional) {
            throw QueryError(
                .operationNotSupportedInTransaction, "Cannot run '\(command.name)' in a multi-document transaction.")
        }
        guard let account = enforcedAccount(on: connection) else { return (generic, nil) }
        return (generic, try authorize(request, as: command, by: account))
    }

    /// The user whose rights bound what a connection does; nil where nothing does.
    func enforcedAccount(on connection: ClientConnection) -> Account? {
        shared.users.mode == .off ? nil : connection.login.account
    }

    /// Whether the client has to log in, and has not.
    func lacksLogin(_ connection: ClientConnection) -> Bool {
        shared.users.mode == .require && connection.login.account == nil
    }

    /// - Throws: code 13 for a client that has not logged in, unless the command is for anyone.
    private func requireLogin(for command: Command, _ request: ClientRequest, on connection: ClientConnection)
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
    private func authorize(_ request: ClientRequest, as command: Command, by account: Account) throws(QueryError)
        -> Clearance
    {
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

    /// Drivers compress no message that has a secret, because its length would give the secret away. Nor do they
    /// compress `hello`, or use a compressor that it has not agreed on, which is enforced before the login.
    private func checkCompression(of request: ClientRequest, as command: Command, on connection: ClientConnection)
        throws(QueryError)
    {
        let isAnonymous = lacksLogin(connection)
        if command.specification.traits.contains(.secret) || request.body["speculativeAuthenticate"] != nil
            || isAnonymous && ["hello", "isMaster", "authenticate"].contains(command.name)
        {
            throw QueryError(.protocolError, "\(command.name) must not be compressed")
        }
        guard isAnonymous, !connection.compressors.contains(where: { $0 == request.envelope.compressor }) else {
            return
        }
        throw QueryError(.protocolError, "hello has not agreed on the compressor of this message")
    }

    /// Sends a driver to another node, by the code and the labels of a member that is recovering. Cursors and
    /// transactions that are open here come to their ends.
    private func refuseWhileSkewed(
        _ command: Command, _ request: ClientRequest, _ generic: GenericArguments
    ) throws(QueryError) {
        let goesOn =
            command.name == "getMore" || command.name == "killCursors"
            || generic.isInTransaction && request.body["startTransaction"] == nil
        let isHello = command.name == "hello" || command.name == "isMaster"
        guard isHello || command.isRouted && !goesOn, let refusal = shared.clock.refusal else { return }
        let label: Value = generic.isInTransaction ? "TransientTransactionError" : "RetryableWriteError"
        throw QueryError(.notPrimaryOrSecondary, refusal, details: ["errorLabels": [label]])
    }

    /// What a node that stands aside has may be given up, so it answers only for itself.
    private func refuseWhileAside(_ command: Command) throws(QueryError) {
        if case .local = command.action { return }
        if let explanation = shared.standing.explanation { throw QueryError(.hostUnreachable, explanation) }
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
