import CairnBSON
import CairnFiles
import CairnQuery
import CairnRouter

/// What a loop's router may ask about the node. It lives and ends with the loop.
final class LoopReports: NodeReports {
    private unowned let loop: NodeLoop

    init(_ loop: NodeLoop) { self.loop = loop }

    var host: String { "\(loop.shared.configuration.address.client)" }

    var clusterID: ObjectID {
        ObjectID(high: XXH64.hash(Array(loop.shared.configuration.clusterName.utf8)), low: 0)
    }

    var diskUsage: (used: UInt64, total: UInt64)? {
        try? PosixFileSystem().usage(at: loop.shared.configuration.dataDirectory)
    }

    func latencies(of namespace: String, _ detail: PipelineReport.Latency) async -> Document {
        var use = CollectionUses.Use()
        for loop in await loop.siblings { use.add(await loop.collectionUses[namespace]) }
        return use.latencies(withHistograms: detail == .histograms)
    }

    func profile(of database: String) -> [Document] { loop.shared.profiler.records(of: database) }

    func dropProfile(of database: String) throws(QueryError) -> Bool {
        try loop.shared.profiler.drop(profileOf: database)
    }

    func currentOperations(idleConnections: Bool, idleCursors: Bool) async -> [Document] {
        var operations: [Document] = []
        for loop in await loop.siblings {
            operations += await loop.currentOperations(idleConnections: idleConnections, idleCursors: idleCursors)
        }
        return operations
    }

    func sessions() async -> [Document] {
        var sessions: [Document] = []
        for loop in await loop.siblings { sessions += await loop.sessionDocuments() }
        return sessions
    }
}
