import Algorithms
import CairnBSON
import CairnBase
import CairnProtocol
import CairnReplication
import CairnRouter
import CairnScheduling

/// What one node tells the console of any node: the answer to `GroupOperation.overview`.
struct NodeOverview: Codable, Sendable {
    struct Replica: Codable, Sendable {
        let group: Int
        let leads: Bool
        let term: Int
        let committed: Int
        let applied: Int
        let logBytes: Int
        let failure: String?
    }

    struct Operation: Codable, Sendable {
        private static let commandBytesMax = 600

        /// What `killOp` takes; nil for one that is over.
        let number: Int?
        /// When it has ended, in milliseconds since 1970.
        let endedAt: Int64?
        let milliseconds: Int
        let namespace: String
        let command: String
        let client: String
        let plan: String?

        /// - Parameter record: of `currentOp`, or of the profiler.
        init(_ record: Document) {
            (number, endedAt) = (record["opid"]?.intExactly, record["ts"]?.asDateMilliseconds)
            milliseconds = record["millis"]?.intExactly ?? (record["microsecs_running"]?.intExactly ?? 0) / 1_000
            namespace = record["ns"]?.stringValue ?? ""
            let body = ["lsid", "$db", "$clusterTime", "$readPreference", "txnNumber"].reduce(
                record["command"]?.asDocument ?? Document()
            ) { $0.removing($1) }
            command = ExtendedJSON.beginning(of: body, bytesMax: Self.commandBytesMax)
            client = [record["appName"], record["client"]].compactMap { $0?.stringValue }.joined(separator: " at ")
            plan = record["planSummary"]?.stringValue
        }
    }

    static let operationsMax = 10

    let version: String
    let uptimeSeconds: Int
    let residentBytes: Int
    let connections: Int
    let freeBytes: Int?
    let isDiskFull: Bool
    let warnings: [String]
    let replicas: [Replica]
    let backup: BackupStatus?
    let activity: [ActivityHistory.Interval]
    /// The longest first.
    let running: [Operation]
    let slow: [Operation]

    init(of loops: [NodeLoop]) async {
        let (shared, reports) = (loops[0].shared, ReplicaReports(loops: loops))
        let space = await reports.space()
        version = CairnVersion.current
        uptimeSeconds = Int((monotonicNanoseconds() - shared.startedAtNanoseconds) / 1_000_000_000)
        (residentBytes, connections) = (Int(MachineFacts.residentBytes()), Int(shared.connectionCount.open))
        (freeBytes, isDiskFull) = (space.map { Int(clamping: $0.freeBytes) }, space.map { $0.state != .ample } ?? false)
        (warnings, backup) = (shared.warnings, BackupStatus(of: shared))
        replicas = await reports.statuses().map { status in
            Replica(
                group: Int(status.group.rawValue), leads: status.role.isLeader,
                term: Int(clamping: status.term.rawValue),
                committed: Int(clamping: status.commitIndex.rawValue),
                applied: Int(clamping: status.appliedIndex.rawValue),
                logBytes: Int(status.logBytes), failure: status.failure.map { "\($0)" })
        }
        activity = ActivityHistory.merged(await loops.collect { Array($0.dispatcher.profiler.history.intervals) })
        // A driver's monitor always has a `hello` waiting.
        let records = await loops.collect {
            await $0.dispatcher.operations.list(idleConnections: false, idleCursors: false)
        }
        .filter { $0.contains("opid") && $0["command"]?.asDocument?.contains("topologyVersion") != true }
        running = records.max(count: Self.operationsMax) {
            $0["microsecs_running"]?.intExactly ?? 0 < $1["microsecs_running"]?.intExactly ?? 0
        }.reversed().map(Operation.init)
        slow = shared.profiler.slowOperations.map(Operation.init)
    }

    /// Answers a node's request: `{}` for the overview, or `{kill: NUMBER}` to end an operation.
    static func answer(_ request: Document, on loops: [NodeLoop]) async -> Document {
        guard let number = request["kill"]?.intExactly else {
            let overview = await NodeOverview(of: loops)
            return await WorkerPools.offload { (try? BSONEncoder().encode(overview)) ?? Document() }
        }
        await loops.onEach { _ = $0.dispatcher.operations.kill(Int32(truncatingIfNeeded: number), of: nil) }
        return Document()
    }

    /// Puts a request to nodes, this one included.
    ///
    /// - Returns: for each its answer, which is empty if it is of a release that has none; nil if it is silent.
    static func ask(_ nodes: [NodeID], _ request: Document, from loops: [NodeLoop]) async -> [Document?] {
        let own = loops[0].shared.configuration.node
        let others = nodes.filter { $0 != own }
        let answers = await loops[0].perform {
            await $0.router.caller.ask(
                nodes: others, GroupRequest(.overview, collection: .system, body: request), within: 1_500_000_000)
        }
        var byNode = Dictionary(uniqueKeysWithValues: zip(others, answers))
        if nodes.contains(own) { byNode[own] = await answer(request, on: loops) }
        return nodes.map { byNode[$0] ?? nil }
    }
}
