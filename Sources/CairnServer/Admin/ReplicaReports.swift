import CairnBSON
import CairnBase
import CairnControl
import CairnProtocol
import CairnReplica
import CairnReplication

/// What the status, the metrics and the node's pages say of its replicas, gathered from all event loops.
struct ReplicaReports: Sendable {
    let loops: [NodeLoop]

    /// In the order of their groups.
    func statuses() async -> [ReplicaStatus] {
        await loops.collect { loop in loop.replicas.table.groups.keys.compactMap { loop.replicas.host?.status(of: $0) }
        }
        .sorted { $0.group < $1.group }
    }

    /// The disk's free space, by the worst reading that any loop has; nil on a router.
    func space() async -> DiskSpace? {
        await loops.onEach { $0.replicas.host?.space }.compactMap(\.self).max { $0.state < $1.state }
    }

    /// The transactions in the groups that this node leads.
    func transactions() async -> [Document] { await loops.collect { Self.transactions(in: $0.replicas.table) } }

    private static func transactions(in table: ReplicaTable) -> [Document] {
        table.groupsInOrder.flatMap { replica in
            replica.transactions.map { status, waiting in
                [
                    "group": .int64(Int64(replica.group.rawValue)), "id": .text(status.id.text),
                    "state": status.isStaged ? "staged" : "open", "locks": .int64(Int64(status.locks)),
                    "bytes": .int64(Int64(status.byteCount)), "waiting": .int64(Int64(waiting.count)),
                    "waiters": .array(BSONArray(waiting.prefix(5).map(Self.waiter))),
                    "millis": status.milliseconds.map { .int64(Int64($0)) } ?? .null,
                    "namespaces": .array(BSONArray(status.namespaces.map { .text($0) })),
                ]
            }
        }
    }

    private static func waiter(_ request: GroupRequest) -> Value {
        let name = "\(request.operation)"
        return .text(request.transaction.map { "\(name) of \($0.id.text)" } ?? name)
    }
}
