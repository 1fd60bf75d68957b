import CairnBSON
import CairnProtocol
import CairnReplica
import CairnSharding

extension NodeLoop {
    /// Lends the router to leaders that have transactions to finish or to forget. About once a second.
    func runErrandsOfTransactions() {
        guard let router else { return }
        for replica in replicas.groupsInOrder where !groupsOnErrands.contains(replica.group) {
            let (group, errands) = (replica.group, replica.errands)
            guard !errands.isEmpty else { continue }
            groupsOnErrands.insert(group)
            Task.immediate(executorPreference: tasks) {
                await router.run(errands, for: group)
                groupsOnErrands.remove(group)
            }
        }
    }

    /// What the leaders on this loop hold of transactions.
    func heldTransactions() -> [Document] {
        replicas.groupsInOrder.flatMap { replica in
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

    var level: Level { router?.level ?? .first }

    func adopt(_ level: Level) { router?.level = level }

    func setTransactionLifetime(seconds: Int64) {
        router?.setTransactionLifetime(nanoseconds: UInt64(seconds) * 1_000_000_000)
    }
}
