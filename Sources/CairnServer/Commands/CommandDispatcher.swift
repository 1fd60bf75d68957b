import CairnBSON
import CairnRouter
import CairnSecurity
import CairnWire
import NIOCore

/// Takes a client's request to the code that answers it. What all commands have in common is done here, once: access
/// control, sessions, cluster time, fail points, audit and profiling.
///
/// - Note: not `Sendable`; its ``NodeLoop`` owns it.
final class CommandDispatcher {
    let router: Router
    let access: AccessControl
    let users: UserSync
    let sessions: LogicalSessions
    let affinity: SessionAffinity
    let operations: CurrentOperations
    let profiler: LoopProfiler
    /// The router holds it weakly.
    let reports: LoopReports
    private let shared: NodeShared
    private var clusterTime = ClusterTime()

    /// - Parameter index: the place in `loops` of the loop that all the others belong to.
    init(
        _ router: Router, _ shared: NodeShared, _ connections: ClientConnections, _ clock: LoopClock, loops: [NodeLoop],
        index: Int
    ) {
        (self.router, self.shared) = (router, shared)
        access = AccessControl(shared)
        users = UserSync(router, shared, connections, clock, loops: loops)
        sessions = LogicalSessions(router, connections, clock, loops: loops, index: index)
        affinity = SessionAffinity(router, loops: loops, index: index)
        operations = CurrentOperations(
            router, connections, clock, host: "\(shared.configuration.address.client)", loopCount: loops.count)
        profiler = LoopProfiler(router, shared, clock, loops: loops)
        reports = LoopReports(shared, loops: loops)
        router.reports.node = reports
    }

    func everySecond() {
        clusterTime.followWallClock()
        router.tick()
        profiler.everySecond()
    }

    /// The times that a reply lacks.
    func times(for reply: Document) -> Document {
        clusterTime.fields(atLeast: router.time, withOperationTime: !reply.contains("operationTime"))
    }

    /// - Parameter checked: what ``ClientRequest/check(as:)`` says, if it was asked before.
    /// - Returns: nil when the connection is to end without a reply.
    func run(
        _ request: ClientRequest, checked: Result<GenericArguments, QueryError>? = nil, on connection: ClientConnection,
        node: isolated NodeLoop
    ) async -> Document? {
        guard let command = request.command else {
            do { try request.checkEnvelope() } catch { return Router.errorReply(error) }
            return Router.errorReply(QueryError(.commandNotFound, "no such command: '\(request.name)'"))
        }
        shared.counters.count(
            command.specification.kind, documents: request.sequences.first?.documents.count ?? 1)
        let admission: AccessControl.Admission
        do throws(QueryError) {
            do throws(QueryError) {
                admission = try access.admit(request, as: command, checked: checked, on: connection)
            } catch  where error.code == .unauthorized && connection.login.account != nil {
                // The right may have been granted a moment ago, at another node.
                await users.refresh()
                admission = try access.admit(request, as: command, checked: checked, on: connection)
            }
        } catch {
            let reply = Router.errorReply(error)
            if error.code == .unauthorized {
                await shared.audit?.add(AuditEvent(.refusal, request, command, reply: reply, on: connection))
            }
            return reply
        }
        let (generic, clearance) = admission
        if generic.wantsHelp {
            return ["help": .string(BSONString("help for: \(command.name) \(command.help)")), "ok": .double(1)]
        }
        if connection.isToSecondary, let set = ReplicaSet(shared) {
            if let refusal = set.refusal(of: request, command, isInTransaction: generic.isInTransaction) {
                return refusal
            }
            connection.isToSecondary = !set.isPrimary
        }
        sessions.noteUse(by: request.body, of: connection.login.account?.name)
        // A read outside snapshots is linearizable whatever time it names. A client that still has to log in has no
        // routed commands, and does not move the time.
        if command.isRouted || !access.lacksLogin(connection) {
            if let time = generic.clusterTime { router.hear(time) }
            if let time = generic.afterClusterTime { router.hear(time) }
        }
        let isEnd = generic.isInTransaction && command.name.hasSuffix("Transaction")
        let isRetryableWrite = generic.isInTransaction ? isEnd : command.isWrite && request.body["txnNumber"] != nil
        let plan = shared.failPoints.plan(
            for: [command.name, request.name], applicationName: connection.applicationName ?? request.applicationName,
            namespace: request.namespace)
        if let plan {
            await connection.sleep(milliseconds: plan.blockMilliseconds)
            if plan.closesConnection { return nil }
            if let error = plan.error(isRetryableWrite: isRetryableWrite) {
                return generic.isInTransaction && !plan.hasLabels ? Router.labelled(error, isEnd: isEnd) : error
            }
        }
        let start = NIODeadline.now()
        var reply =
            if let log = shared.audit {
                await carryOut(command, request, clearance, on: connection, node: node, auditingTo: log)
            } else {
                await carryOut(command, request, clearance, on: connection, node: node)
            }
        await profiler.note(request, command, reply: reply, since: start, on: connection)
        if command.specification.effect == .administers, reply["ok"]?.isTruthy == true {
            await profiler.forgetUses(ofDroppedBy: request)
        }
        if let shortfall = generic.writeConcern?.shortfall(replicas: shared.layout.replicas),
            reply["ok"]?.isTruthy == true
        {
            reply.set("writeConcernError", .document(shortfall))
        }
        if let plan, reply["ok"]?.isTruthy == true {
            return plan.amend(reply, isRetryableWrite: isRetryableWrite)
        }
        return reply
    }

    private func carryOut(
        _ command: Command, _ request: ClientRequest, _ clearance: Clearance?, on connection: ClientConnection,
        node: isolated NodeLoop, auditingTo log: AuditLog
    ) async -> Document {
        let made = ImplicitCollections()
        let reply = await ImplicitCollections.$current.withValue(made) {
            await carryOut(command, request, clearance, on: connection, node: node)
        }
        for name in made.names {
            await log.add(
                AuditEvent(
                    kind: .collection, action: command.name, user: connection.login.account?.name,
                    client: connection.remote, namespace: name, result: 0))
        }
        if let kind = reply["code"] == .int32(ErrorCode.unauthorized.rawValue) ? .refusal : command.audit {
            await log.add(AuditEvent(kind, request, command, reply: reply, on: connection))
        }
        return reply
    }

    private func carryOut(
        _ command: Command, _ request: ClientRequest, _ clearance: Clearance?, on connection: ClientConnection,
        node: isolated NodeLoop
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
            routed.isForDump = command.specification.kind == .command && connection.applicationName == "mongodump"
            routed.attribute(to: connection.login.account, within: clearance)
            let reply = await affinity.run(routed)
            if case .int32(let count)? = reply["n"] { connection.lastWriteCount = count }
            return reply
        case .local(let action):
            let invocation = Invocation(
                name: command.name, database: request.database, body: request.body, sequences: request.sequences,
                connection: connection)
            do {
                try command.specification.check(database: request.database)
                return try await action(invocation, node)
            } catch let error as QueryError {
                return Router.errorReply(error)
            } catch {
                return Router.errorReply(QueryError(.internalError, "\(error)"))
            }
        }
    }
}
