import CairnBase
import CairnDatabase
import CairnScheduling
import CairnStorage

/// What the largest collections take of this node's disk.
struct SizeMetrics: Sendable {
    private struct Name: Hashable {
        let database: String
        let collection: String
    }

    /// Each collection is a time series, and a cluster may have a hundred thousand.
    private static let collectionsMax = 100
    /// Below this a replica's part of a collection is not looked for, so the work is bounded by the size of the data.
    private static let partBytesMin: UInt64 = 1 << 20

    private var bytes: [Name: UInt64] = [:]

    init(of node: Node) async {
        // A loop cannot open tables, and those that nobody has read would count as nothing.
        let engines = await node.loops.collect { $0.replicas.table.groupsInOrder.map(\.database.engine) }
        await WorkerPools.offload {
            for engine in engines { _ = engine.collections(largerThan: Self.partBytesMin, mode: .any) }
        }
        let parts = await node.loops.collect { loop in
            loop.replicas.table.groupsInOrder.filter { $0.group != .meta }.flatMap {
                $0.database.collections(largerThan: Self.partBytesMin)
            }
        }
        for (collection, size) in parts {
            bytes[Name(database: collection.database, collection: collection.name), default: 0] += size
        }
    }

    func append(to page: inout PrometheusText) {
        let largest = bytes.sorted { $0.value > $1.value }.prefix(Self.collectionsMax)
        page.add(
            "cairn_collection_bytes", .gauge,
            "Bytes of tables that the largest collections have here, with their indexes.",
            largest.map { name, size in
                (
                    "database=\(PrometheusText.quoted(name.database)),collection=\(PrometheusText.quoted(name.collection))",
                    "\(size)"
                )
            })
    }
}
