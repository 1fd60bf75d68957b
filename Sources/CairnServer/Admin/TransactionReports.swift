import CairnBSON
import CairnProtocol
import CairnReplica
import CairnRouter

// What the status and the metrics say of transactions.
extension NodeLoop {
    /// What the leaders on this loop hold of transactions.
    func heldTransactions() -> [Document] {
        replicas.table.groupsInOrder.flatMap { replica in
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

    /// Of the routers of all loops.
    func transactionCounts() async -> TransactionCounts {
        var all = TransactionCounts()
        for loop in siblings {
            let counts = await loop.ownTransactionCounts
            all.started += counts.started
            all.committed += counts.committed
            all.aborted += counts.aborted
        }
        return all
    }

    private var ownTransactionCounts: TransactionCounts { router?.transactionCounts ?? TransactionCounts() }
}
