import CairnBSON
import CairnRouter

/// What went between one loop and its clients.
struct Traffic: Sendable {
    var bytesIn = 0
    var bytesOut = 0
    var requests = 0
    private(set) var errors = 0
    private(set) var inserted = 0
    private(set) var updated = 0
    private(set) var deleted = 0
    private(set) var returned = 0

    mutating func note(_ reply: Document, _ tally: CommandSpecification.Tally) {
        func count(_ name: String) -> Int { reply[name]?.intExactly ?? 0 }
        guard let first = reply.first else { return }
        if first.isNamed("ok"), !first.value.isTruthy { errors += 1 }
        switch tally {
        case .cursor: returned += first.value.asDocument?.first?.value.asArray?.count ?? 0
        case .inserted: inserted += count("n")
        case .modified: updated += count("nModified")
        case .deleted: deleted += count("n")
        case .bulkCounts:
            inserted += count("nInserted")
            updated += count("nModified")
            deleted += count("nDeleted")
        case .lastErrorObject:
            guard let last = reply["lastErrorObject"]?.asDocument, last["n"]?.isTruthy == true else { return }
            if last.contains("updatedExisting") { updated += 1 } else { deleted += 1 }
        case .none: break
        }
    }

    /// The sections of `serverStatus` that all loops of the node have a part in.
    static func sections(of loops: [NodeLoop]) async -> Document {
        let loops = await loops.onEach { (traffic: $0.connections.traffic, cursors: $0.router.cursors.table.count) }
        func sum(_ count: (Traffic) -> Int) -> Value { .int64(Int64(loops.reduce(0) { $0 + count($1.traffic) })) }
        let documents: Value = [
            "deleted": sum(\.deleted), "inserted": sum(\.inserted), "returned": sum(\.returned),
            "updated": sum(\.updated),
        ]
        let cursors = Value.int64(Int64(loops.reduce(0) { $0 + $1.cursors }))
        return [
            "network": ["bytesIn": sum(\.bytesIn), "bytesOut": sum(\.bytesOut), "numRequests": sum(\.requests)],
            // MongoDB counts errors that it answers as users' assertions. Any other assertion ends a node of Cairn.
            "asserts": ["regular": 0, "warning": 0, "msg": 0, "user": sum(\.errors), "tripwire": 0, "rollovers": 0],
            "metrics": ["document": documents, "cursor": ["open": ["total": cursors]]],
        ]
    }
}
