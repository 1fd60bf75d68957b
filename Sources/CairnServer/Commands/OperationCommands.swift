import CairnBSON
import CairnQuery
import CairnRouter
import CairnScheduling
import CairnSecurity
import Foundation
import NIOCore

/// What runs now, and how to stop it.
enum OperationCommands {
    static var all: [Command] {
        [
            .local(
                CommandSpecification(
                    [CommandField("currentOp")],
                    help: "lists the operations that run on this node", effect: .reads,
                    access: .rule { $0.body["$ownOps"]?.isTruthy == true || $0.rights.allow(onCluster: [.inprog]) },
                    traits: [.openFields]), currentOp),
            .local(
                CommandSpecification(
                    [CommandField("killOp"), CommandField("op", .number)],
                    help: "stops an operation by its number", effect: .administers, access: .anyUser)
            ) { invocation, node in
                guard let number = invocation.body["op"]?.int64Exactly else {
                    throw QueryError(.badValue, "killOp takes the operation's number in 'op'")
                }
                // Without the right to stop any operation, a user stops its own.
                let owner = node.heldAccount(on: invocation.connection).flatMap {
                    $0.rights.allow(onCluster: [.killop]) ? nil : $0.name
                }
                var isFound = false
                for loop in node.siblings where await loop.killOperation(Int32(truncatingIfNeeded: number), of: owner) {
                    isFound = true
                }
                guard isFound || owner == nil else {
                    throw QueryError(
                        .unauthorized, "not authorized to stop operation \(number), which is not one's own")
                }
                return ["info": "attempting to kill op", "ok": .double(1)]
            },
        ]
    }

    /// Fields beside `$all` and `$ownOps` are a filter on the operations.
    private static func filter(in body: Document) -> Document {
        var conditions = DocumentBuilder()
        for element in body.dropFirst()
        where !["$all", "$ownOps", "$truncateOps"].contains(element.name.string)
            && !GenericArguments.has(element.name)
        {
            conditions.append(element: element)
        }
        return conditions.finish()
    }

    private static func currentOp(_ invocation: Invocation, _ node: isolated NodeLoop) async throws -> Document {
        let body = invocation.body
        let isLong = body.byteCount > ClientMessage.bytesAtOnce
        let conditions = isLong ? await WorkerPools.offload { filter(in: body) } : filter(in: body)
        let idleConnections = invocation.body["$all"]?.isTruthy == true
        let own = node.heldAccount(on: invocation.connection).flatMap {
            invocation.body["$ownOps"]?.isTruthy == true ? [$0.name].value(.user) : nil
        }
        var operations: [Document] = []
        for loop in node.siblings {
            for operation in await loop.currentOperations(idleConnections: idleConnections)
            where own == nil || operation["effectiveUsers"] == own {
                operations.append(operation)
            }
        }
        let matched = try await node.router?.matching(conditions, among: operations) ?? []
        return await WorkerPools.offload {
            ["inprog": .array(BSONArray(fitting(matched).map(Value.document))), "ok": 1.0]
        }
    }

    /// Bytes of a command that are shown as a rule, and when the list would not fit into an answer.
    fileprivate static let commandBytesMax = 256 << 10
    private static let briefCommandBytesMax = 512
    private static let listBytesMax = 15 << 20

    /// The list is needed most when many large commands are under way.
    private static func fitting(_ operations: [Document]) -> [Document] {
        guard operations.reduce(0, { $0 + $1.byteCount + 8 }) > listBytesMax else { return operations }
        return operations.map { operation in
            guard let command = operation["command"]?.asDocument else { return operation }
            var brief = operation
            brief.set("command", .document(shown(command, within: briefCommandBytesMax)))
            return brief
        }
    }

    /// A long command keeps its short fields, by which filters find it. `$truncated` has the beginning of all of it.
    fileprivate static func shown(_ command: Document, within bytesMax: Int) -> Document {
        guard command.byteCount > bytesMax else { return command }
        var builder = DocumentBuilder()
        var room = bytesMax
        for field in command.prefix(64) where field.bytes.count <= room / 2 && !field.isNamed("$truncated") {
            builder.append(element: field)
            room -= field.bytes.count
        }
        builder.append("$truncated", ExtendedJSON.beginning(of: command, bytesMax: min(bytesMax / 2, 1_000)))
        return builder.finish()
    }
}

extension NodeLoop {
    /// Describes each command that is being carried out, in the shape of `currentOp`.
    ///
    /// - Parameters:
    ///   - idleConnections: whether connections that wait for their client's next command are among them.
    ///   - idleCursors: whether cursors follow that wait for their client's next `getMore`.
    func currentOperations(idleConnections: Bool = false, idleCursors: Bool = false) async -> [Document] {
        let host = "\(shared.configuration.address.client)"
        var operations = await clock.compactMapYielding(Array(sessions.connections.values)) {
            $0.current != nil || idleConnections ? describe($0) : nil
        }
        operations += await router?.openTransactions(host: host) ?? []
        if idleCursors { operations += await router?.idleCursorsInTurns(host: host) ?? [] }
        return operations
    }

    private func describe(_ connection: ClientConnection) -> Document {
        var builder = DocumentBuilder()
        builder.append("type", "op")
        builder.append("host", "\(shared.configuration.address.client)")
        builder.append("desc", "conn\(connection.id.rawValue)")
        builder.append("connectionId", Int64(bitPattern: connection.id.rawValue))
        builder.append("client", connection.remote)
        if let name = connection.applicationName { builder.append("appName", name) }
        if let metadata = connection.clientMetadata { builder.append("clientMetadata", metadata) }
        if let user = connection.login.account?.name { builder.append("effectiveUsers", [user].value(.user)) }
        builder.append("active", connection.current != nil)
        builder.append("currentOpTime", Date().ISO8601Format())
        guard let operation = connection.current else { return builder.finish() }
        let running = (NIODeadline.now() - operation.startedAt).nanoseconds
        let request = operation.request
        builder.append("opid", operation.number)
        if let session = request.body["lsid"] { builder.append("lsid", session) }
        builder.append("secs_running", running / 1_000_000_000)
        builder.append("microsecs_running", running / 1_000)
        builder.append("op", (request.command?.specification.kind ?? .command).rawValue)
        let collection: String = request.body.first?.value.stringValue ?? "$cmd"
        builder.append("ns", "\(request.database).\(collection)")
        builder.append("command", OperationCommands.shown(request.shownBody, within: OperationCommands.commandBytesMax))
        if request.command?.name == "createIndexes",
            let build = router?.indexBuilds.builds(on: "\(request.database).\(collection)").first
        {
            let percent = build.total > 0 ? build.done * 100 / build.total : 0
            let message = "Index Build: scanning collection"
            builder.append("msg", "\(message) \(message): \(build.done)/\(build.total) \(percent)%")
            builder.appendDocument("progress") { progress in
                progress.append("done", build.done)
                progress.append("total", build.total)
            }
        }
        if connection.isKilled { builder.append("killPending", true) }
        return builder.finish()
    }

    /// Cancels the operation of that number if it runs on this loop.
    ///
    /// - Parameter user: whose it has to be; nil for anybody's.
    /// - Returns: whether there was one.
    func killOperation(_ number: Int32, of user: Name?) -> Bool {
        guard let connection = sessions.connections.values.first(where: { $0.current?.number == number }),
            user == nil || connection.login.account?.name == user
        else { return false }
        interrupt(connection)
        return true
    }

    /// Has the operation of a connection end as soon as it can.
    func interrupt(_ connection: ClientConnection) {
        connection.isKilled = true
        connection.task?.cancel()
        connection.endWait()
    }
}
