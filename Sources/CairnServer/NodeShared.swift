import CairnBSON
import CairnDatabase
import CairnFiles
import CairnProtocol
import CairnQuery
import CairnRouter
import CairnScheduling
import Logging
import NIOCore
import NIOPosix
import Synchronization

/// What all loops of a node share: facts that do not change, and counters.
final class NodeShared: Sendable {
    let configuration: NodeConfiguration
    private let newestLayout: Mutex<ClusterLayout>
    let commands: CommandTable
    let users: NodeUsers
    let tls: NodeTLS
    let audit: AuditLog?
    let failPoints = FailPointTable()
    let standing = NodeStanding()
    let clock: NodeClock
    let topology: NodeTopology
    let profiler = Profiler()
    let connectionCount = ConnectionCount()
    /// See ``RequestMemory``.
    let requestAdmission: Mutex<AdmissionQueue<ConnectionID>>
    /// See ``ReplyMemory``.
    let replyBytes = Atomic(0)
    let counters = OperationCounters()
    let startedAtNanoseconds = monotonicNanoseconds()
    /// The command line, as `getCmdLineOpts` shows it.
    let arguments: [String]
    let logger: Logger
    /// What the queries of the node hold together, on all loops.
    let queryMemory: MemoryAccount
    /// What their joins found before.
    let joinCache = JoinCache()
    /// What one sort and one group of them hold.
    let stageMemory = StageMemory()
    let workers: WorkerPools
    let longQueryHelpers: LongQueryHelpers
    let overruns = OverrunPermits(max(1, System.coreCount / 2))
    /// The data keys, once the folder is open; nil where data is in the clear.
    let dataKeys = Mutex<DataKeyUpkeep?>(nil)
    /// As this node's replica of the meta group has it; see ``BackupService``.
    let backupState = Mutex<BackupState?>(nil)

    init(configuration: NodeConfiguration, layout: ClusterLayout, arguments: [String], logger: Logger) {
        self.configuration = configuration
        topology = NodeTopology(setName: configuration.replicaSet)
        commands = CommandTable(includesTestCommands: configuration.testCommandsEnabled)
        queryMemory = MemoryAccount(bytesMax: configuration.queryBytes(in: .read()))
        users = NodeUsers(configuration.users)
        audit = AuditLog(configuration.audit, node: configuration.node.rawValue, logger: logger)
        tls = NodeTLS(configuration, audit: audit, logger: logger)
        self.arguments = arguments
        self.logger = logger
        clock = NodeClock(logger: logger)
        newestLayout = Mutex(layout)
        requestAdmission = Mutex(AdmissionQueue(bytesMax: configuration.requestBytesMax))
        workers = WorkerPools(diskThreads: configuration.readerThreads)
        longQueryHelpers = LongQueryHelpers(workers)
    }

    /// What the owner should see to, for `cairn status` and the console.
    var warnings: [String] {
        [standing.explanation, configuration.exposure, tls.warning].compactMap(\.self) + clock.warnings
    }

    /// Whether the owner has asked for the values of documents and filters in the log.
    var logsValues: Bool { configuration.redactsLog == false }

    /// What the log may say of a failure of work on documents. Its message may quote them, as that of a duplicate key
    /// does.
    func reason(forLog error: any Error) -> String {
        guard !logsValues, let code = (error as? QueryError)?.code else { return "\(error)" }
        return "\(code.codeName) (\(code.rawValue))"
    }

    /// The newest layout that this process has heard of.
    var layout: ClusterLayout { newestLayout.withLock { $0 } }

    /// - Returns: whether it is newer than the one before.
    func adopt(_ layout: ClusterLayout) -> Bool {
        newestLayout.withLock { newest in
            guard layout.version > newest.version else { return false }
            newest = layout
            return true
        }
    }
}

extension NodeConfiguration {
    /// Nodes and groups as the router and the group hosts know them.
    public var layout: ClusterLayout {
        ClusterLayout.spread(
            nodes: nodes.map {
                NodeDescription(
                    id: $0.id, clientAddress: "\($0.client)", peerAddress: "\($0.peer)", httpAddress: "\($0.http)")
            },
            dataGroups: dataGroups, replicas: replicas)
    }
}

/// How many commands of each kind clients have sent, as `serverStatus` and `/metrics` show them.
final class OperationCounters: Sendable {
    private let insert = Atomic(0)
    private let query = Atomic(0)
    private let update = Atomic(0)
    private let delete = Atomic(0)
    private let getMore = Atomic(0)
    private let command = Atomic(0)

    func count(_ kind: CommandSpecification.Kind, documents: Int) {
        switch kind {
        case .insert: insert.wrappingAdd(max(documents, 1), ordering: .relaxed)
        case .update: update.wrappingAdd(max(documents, 1), ordering: .relaxed)
        case .remove: delete.wrappingAdd(max(documents, 1), ordering: .relaxed)
        case .query: query.wrappingAdd(1, ordering: .relaxed)
        case .getmore: getMore.wrappingAdd(1, ordering: .relaxed)
        case .command: command.wrappingAdd(1, ordering: .relaxed)
        }
    }

    /// Names and counts, in MongoDB's order.
    var all: [(name: String, count: Int)] {
        [
            ("insert", insert.load(ordering: .relaxed)), ("query", query.load(ordering: .relaxed)),
            ("update", update.load(ordering: .relaxed)), ("delete", delete.load(ordering: .relaxed)),
            ("getmore", getMore.load(ordering: .relaxed)), ("command", command.load(ordering: .relaxed)),
        ]
    }

    var document: Document {
        var builder = DocumentBuilder()
        for (name, count) in all { builder.append(name, .int64(Int64(count))) }
        return builder.finish()
    }
}
