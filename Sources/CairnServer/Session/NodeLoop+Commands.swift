import CairnBSON
import CairnQuery
import CairnRouter
import CairnSecurity
import CairnWire
import NIOCore

// From a client's request to its answer: what every command has in common is done here, once.
extension NodeLoop {
    /// - Parameter checked: what ``ClientRequest/check(as:)`` says, if it was asked before.
    /// - Returns: nil when the connection is to end without an answer.
    func run(
        _ request: ClientRequest, checked: Result<GenericArguments, QueryError>? = nil, on connection: ClientConnection
    ) async -> Document? {
        guard let command = request.command else {
            do { try request.checkEnvelope() } catch { return Router.errorReply(error) }
            return Router.errorReply(QueryError(.commandNotFound, "no such command: '\(request.name)'"))
        }
        shared.counters.count(
            command.specification.kind, documents: request.sequences.first?.documents.count ?? 1)
        let admission: Admission
        do throws(QueryError) {
            do throws(QueryError) {
                admission = try admit(request, as: command, checked: checked, on: connection)
            } catch  where error.code == .unauthorized && connection.login.account != nil {
                // The right may have been granted a moment ago, at another node.
                await readUsers()
                admission = try admit(request, as: command, checked: checked, on: connection)
            }
        } catch {
            let reply = Router.errorReply(error)
            if error.code == .unauthorized { await audit(.refusal, request, command, reply: reply, on: connection) }
            return reply
        }
        let (generic, clearance) = admission
        if generic.wantsHelp {
            return ["help": .string(BSONString("help for: \(command.name) \(command.help)")), "ok": .double(1)]
        }
        noteSession(of: request.body, by: connection.login.account?.name)
        // A read outside snapshots is linearizable whatever time it names. Strangers, who have no routed commands,
        // do not move the time.
        if command.isRouted || connection.login.account != nil || shared.users.mode != .require {
            if let time = generic.clusterTime { router?.hear(time) }
            if let time = generic.afterClusterTime { router?.hear(time) }
        }
        let isEnd = generic.isInTransaction && command.name.hasSuffix("Transaction")
        let isRetryableWrite = generic.isInTransaction ? isEnd : command.isWrite && request.body["txnNumber"] != nil
        let plan = shared.failPoints.plan(
            for: [command.name, request.name], applicationName: connection.applicationName ?? request.applicationName,
            namespace: request.namespace)
        if let plan {
            await pause(milliseconds: plan.blockMilliseconds, on: connection)
            if plan.closesConnection { return nil }
            if let error = plan.error(isRetryableWrite: isRetryableWrite) {
                return generic.isInTransaction && !plan.hasLabels ? Router.labelled(error, isEnd: isEnd) : error
            }
        }
        let start = NIODeadline.now()
        var reply =
            if let log = shared.audit {
                await carryOut(command, request, clearance, on: connection, keeping: log)
            } else {
                await carryOut(command, request, clearance, on: connection)
            }
        await profile(request, command, reply: reply, since: start, on: connection)
        if command.specification.effect == .administers, reply["ok"]?.isTruthy == true {
            await forgetUses(ofDroppedBy: request)
        }
        if command.isWrite, let shortfall = generic.writeConcern?.shortfall(replicas: shared.layout.replicas),
            reply["ok"]?.isTruthy == true
        {
            reply.set("writeConcernError", .document(shortfall))
        }
        if let plan, reply["ok"]?.isTruthy == true {
            return plan.amend(reply, isRetryableWrite: isRetryableWrite)
        }
        return reply
    }

    /// What the door has read of a request, and what that may reach; no clearance where nobody is held to rights.
    typealias Admission = (generic: GenericArguments, clearance: Clearance?)

    /// The one door: no request of the client port is carried out unless it has passed here.
    ///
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
        guard let account = heldAccount(on: connection) else { return (generic, nil) }
        return (generic, try authorize(request, as: command, by: account))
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

    private func carryOut(
        _ command: Command, _ request: ClientRequest, _ clearance: Clearance?, on connection: ClientConnection,
        keeping log: AuditLog
    ) async -> Document {
        let made = ImplicitCollections()
        let reply = await ImplicitCollections.$current.withValue(made) {
            await carryOut(command, request, clearance, on: connection)
        }
        for name in made.names {
            await log.add(
                AuditEvent(
                    kind: .collection, action: command.name, user: connection.login.account?.name,
                    client: connection.remote, namespace: name, result: 0))
        }
        if let kind = reply["code"] == .int32(ErrorCode.unauthorized.rawValue) ? .refusal : command.audit {
            await audit(kind, request, command, reply: reply, on: connection)
        }
        return reply
    }

    private func carryOut(
        _ command: Command, _ request: ClientRequest, _ clearance: Clearance?, on connection: ClientConnection
    ) async -> Document {
        switch command.action {
        case .groupCall:
            // A call comes here only after it was refused at once, and the users have changed since.
            return Router.errorReply(QueryError(.hostUnreachable, "the user's rights have just changed; ask again"))
        case .routed(let declaration):
            var routed: ClientCommand
            do throws(QueryError) {
                routed = try ClientCommand(
                    declaration, database: request.database, body: request.body,
                    sequences: request.sequences.map { ($0.name, $0.documents) })
            } catch {
                return Router.errorReply(error)
            }
            routed.unreadable = request.unreadable
            routed.attribute(to: connection.login.account, within: clearance)
            let reply = await route(routed)
            if case .int32(let count)? = reply["n"] { connection.lastWriteCount = count }
            return reply
        case .local(let action):
            let invocation = Invocation(
                name: command.name, database: request.database, body: request.body, sequences: request.sequences,
                connection: connection)
            do {
                try command.specification.check(database: request.database)
                return try await action(invocation, self)
            } catch let error as QueryError {
                return Router.errorReply(error)
            } catch {
                return Router.errorReply(QueryError(.internalError, "\(error)"))
            }
        }
    }
}

extension ClientRequest {
    /// Looks at the arguments that every command takes, and at the fields and types of those that this one takes.
    func check(as command: Command) throws(QueryError) -> GenericArguments {
        if body.byteCount > Namespace.handledBytesMax { try checkNames() }
        try RepeatedFields.refuse(in: body, sequences, of: body.first?.name ?? "")
        let generic = try GenericArguments(body)
        try generic.checkStability(of: name, isStable: command.specification.traits.contains(.stable), body)
        try command.fields.check(body, sequences, of: command.name, isStrict: generic.isStrict)
        return generic
    }

    private func checkNames() throws(QueryError) {
        let own = command?.isRouted == true ? body.first?.value : nil
        for name in [own, body["$db"], body["collection"], body["viewOn"], body["to"]] {
            try Namespace.checkLength(name?.asString?.utf8.count ?? 0)
        }
    }

    /// What the application calls itself in the first `hello` of a connection.
    fileprivate var applicationName: String? {
        body["client"]?.asDocument?["application"]?.asDocument?["name"]?.stringValue
    }

    /// `database.collection` when the command's own field names a collection.
    var namespace: String? {
        if case .string(let collection)? = body.first?.value { "\(database).\(collection)" } else { nil }
    }
}
