import CairnQuery
import CairnBSON
import CairnRouter
import CairnScheduling
import CairnSecurity

/// What monitors and shells ask about logs and the use of collections.
enum InventoryCommands {
    static var all: [Command] {
        [
            .local(
                CommandSpecification(
                    [DeclaredField("getLog", .string)],
                    help: "the last lines of the node's log", effect: .reads, access: .cluster([.getLog]),
                    traits: [.adminOnly]), getLog),
            .local(
                CommandSpecification(
                    [DeclaredField("logRotate")],
                    help: "begins a new log file, where the node writes one", effect: .administers,
                    access: .cluster([.logRotate]))
            ) { _, node in
                // The node's own log goes to standard error, and whoever collects that decides about files.
                await node.shared.audit?.reopen()
                return ["ok": .double(1)]
            },
            .local(
                CommandSpecification(
                    [DeclaredField("top")],
                    help: "how often, and for how long, collections were used over this node", effect: .reads,
                    access: .cluster([.top]), traits: [.adminOnly]), top),
        ]
    }

    private static func getLog(_ invocation: Invocation, _ node: isolated NodeLoop) throws -> Document {
        let log = NodeLog.current.lines
        switch invocation.argument?.stringValue {
        case "*"?: return ["names": ["global", "startupWarnings"], "ok": .double(1)]
        case "global"?:
            return [
                "totalLinesWritten": .int32(Int32(clamping: log.written)),
                "log": .array(BSONArray(log.last.map { .string(BSONString($0)) })), "ok": .double(1),
            ]
        case "startupWarnings"?: return ["totalLinesWritten": .int32(0), "log": [], "ok": .double(1)]
        case let name: throw QueryError(.operationFailed, "No log named '\(name ?? "")'")
        }
    }

    private static func top(_ invocation: Invocation, _ node: isolated NodeLoop) async throws -> Document {
        // Any node may have dropped one. Without the meta group all are listed: the counts are needed most then.
        let existing = try? await node.router.listings.collectionNames(patience: 2_000_000_000)
        let ofLoops = await node.siblings.onEach { $0.dispatcher.profiler.collectionUses }
        return await WorkerPools.offload {
            var uses = CollectionUses()
            for ofLoop in ofLoops { uses.add(ofLoop) }
            var totals = DocumentBuilder()
            totals.append("note", "all times in microseconds")
            for (namespace, use) in uses.sorted where existing?.contains(namespace) ?? true {
                totals.append(namespace, .document(use.document))
            }
            return ["totals": .document(totals.finish()), "ok": .double(1)]
        }
    }
}
