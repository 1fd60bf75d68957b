import CairnBSON
import CairnFiles
import CairnQuery
import CairnRouter

/// What a loop's router may ask about the node. It lives and ends with the loop.
final class LoopReports: NodeReports {
    private let shared: NodeShared
    private let loops: [NodeLoop]

    init(_ shared: NodeShared, loops: [NodeLoop]) { (self.shared, self.loops) = (shared, loops) }

    var host: String { "\(shared.configuration.address.client)" }

    var clusterID: ObjectID {
        ObjectID(high: XXH64.hash(Array(shared.configuration.clusterName.utf8)), low: 0)
    }

    var diskUsage: (used: UInt64, total: UInt64)? {
        try? PosixFileSystem().usage(at: shared.configuration.dataDirectory)
    }

    func latencies(of namespace: String, _ detail: PipelineReport.Latency) async -> Document {
        var use = CollectionUses.Use()
        for part in await loops.onEach({ $0.dispatcher.profiler.collectionUses[namespace] }) { use.add(part) }
        return use.latencies(withHistograms: detail == .histograms)
    }

    func profile(of database: String) -> [Document] { shared.profiler.records(of: database) }

    func dropProfile(of database: String) throws(QueryError) -> Bool {
        try shared.profiler.drop(profileOf: database)
    }

    func currentOperations(idleConnections: Bool, idleCursors: Bool) async -> [Document] {
        await loops.collect {
            await $0.dispatcher.operations.list(idleConnections: idleConnections, idleCursors: idleCursors)
        }
    }

    func sessions() async -> [Document] { await loops.collect { await $0.dispatcher.sessions.documents() } }
}
