import CairnQuery
import CairnBSON
import CairnRouter
import CairnScheduling
import CairnSecurity

/// What runs now, and how to stop it.
enum OperationCommands {
    static var all: [Command] {
        [
            .local(
                CommandSpecification(
                    [DeclaredField("currentOp")],
                    help: "lists the operations that run on this node", effect: .reads,
                    access: .rule { $0.body["$ownOps"]?.isTruthy == true || $0.rights.allow(onCluster: [.inprog]) },
                    traits: [.openFields]), currentOp),
            .local(
                CommandSpecification(
                    [DeclaredField("killOp"), DeclaredField("op", .number)],
                    help: "stops an operation by its number", effect: .administers, access: .anyUser)
            ) { invocation, node in
                guard let number = invocation.body["op"]?.int64Exactly else {
                    throw QueryError(.badValue, "killOp takes the operation's number in 'op'")
                }
                // Without the right to stop any operation, a user stops its own.
                let owner = node.dispatcher.access.enforcedAccount(on: invocation.connection).flatMap {
                    $0.rights.allow(onCluster: [.killop]) ? nil : $0.name
                }
                let isFound = await node.siblings.onEach {
                    $0.dispatcher.operations.kill(Int32(truncatingIfNeeded: number), of: owner)
                }.contains(true)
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
        let own = node.dispatcher.access.enforcedAccount(on: invocation.connection).flatMap {
            invocation.body["$ownOps"]?.isTruthy == true ? [$0.name].value(.user) : nil
        }
        let operations = await node.dispatcher.reports.currentOperations(
            idleConnections: idleConnections, idleCursors: false
        ).filter { own == nil || $0["effectiveUsers"] == own }
        let matched = try await node.router.matching(conditions, among: operations)
        return await WorkerPools.offload {
            ["inprog": .array(BSONArray(fitting(matched).map(Value.document))), "ok": 1.0]
        }
    }

    /// Bytes of a command that are shown when the list would not fit into a reply.
    private static let briefCommandBytesMax = 512
    private static let listBytesMax = 15 << 20

    /// The list is needed most when many large commands are under way.
    private static func fitting(_ operations: [Document]) -> [Document] {
        guard operations.reduce(0, { $0 + $1.byteCount + 8 }) > listBytesMax else { return operations }
        return operations.map { operation in
            guard let command = operation["command"]?.asDocument else { return operation }
            var brief = operation
            brief.set("command", .document(CurrentOperations.shown(command, within: briefCommandBytesMax)))
            return brief
        }
    }
}
