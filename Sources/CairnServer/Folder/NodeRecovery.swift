import CairnBase
import CairnFiles
import CairnProtocol
import CairnRaft
import CairnReplica
import CairnReplication
import CairnRouter
import CairnScheduling
import CairnStorage

/// One survivor's part in a ``RecoveryPlan``, when nodes are lost for good and some groups have no majority any more.
///
/// What it looks at and what it does are two steps, so that an operator sees what may be lost before it is. The node must be
/// down. Three things are changed, in this order, each of them durable before the next:
///
/// 1. `NODE_ID` says that the cluster begins another life (``ClusterLife``): from here on nodes of the one before are turned
///    away.
/// 2. A group without a majority gets one voter, and the other survivors promise to follow that one.
/// 3. `layout` has the survivors alone.
///
/// After a crash in between some groups have no leader yet; the same command finishes the work.
package struct NodeRecovery {
    package let plan: RecoveryPlan
    /// Whether this folder has had its part of the plan already. A second time would undo what the cluster did since.
    package let isDone: Bool

    private let folder: SurvivorFolder
    private let reports: ReportFolder?

    package var node: NodeID { folder.identity.node }

    /// Looks at the folder of a survivor, and keeps its node from starting meanwhile.
    ///
    /// - Parameters:
    ///   - configuration: what the node is started with.
    ///   - survivors: the folder of the survivors' reports; nil when this node is the only survivor.
    ///   - addsReport: whether this node's report may still be put there.
    /// - Throws: ``ConfigurationError`` when the folder is not that node's, is in use, or cannot be opened, and when
    ///   the reports do not fit it; what the log says when it cannot be read at all.
    package init(_ configuration: NodeConfiguration, survivors: String?, addsReport: Bool) async throws {
        let folder = try await SurvivorFolder(configuration)
        let reports = survivors.map { ReportFolder($0) }
        self.folder = folder
        self.reports = reports
        let known = try reports?.reports() ?? []
        let node = folder.identity.node
        let earlier = known.first { $0.node == node }
        let agreed = earlier == nil ? nil : try RecoveryPlan(known)
        if let agreed, agreed.life == folder.identity.life {
            plan = agreed
            isDone = folder.layout.version >= agreed.layout.version
            return
        }
        let report = try folder.report(mark: earlier?.mark ?? UInt64.random(in: 1 ... .max))
        plan = try RecoveryPlan(known.filter { $0.node != node } + [report])
        isDone = false
        guard let reports, plan.life != agreed?.life else { return }
        let hasBegun = try reports.hasBegun()
        guard addsReport, !hasBegun else {
            throw ConfigurationError(
                key: "--survivors",
                problem: "\(reports.path) has no report of node \(node.rawValue) as it is now",
                fix: hasBegun
                    ? "a recovery has begun without it, so let it join as a new node; or name an empty folder for another"
                    : "run the command without --accept-data-loss on every survivor first")
        }
        try reports.add(report)
    }

    /// Begins the cluster's next life on this node.
    ///
    /// - Precondition: no group of the plan is stuck, and the work is not done.
    /// - Throws: what the file system and the log say.
    package func carryOut() throws {
        let (directory, fileSystem, replicas) = (folder.directory, folder.fileSystem, folder.replicas)
        try reports?.noteBeginning()
        var identity = folder.identity
        identity.life = plan.life
        identity.acquaintances = [:]
        try identity.write(in: directory, fileSystem)
        let log = try SharedLog.open(directory: "\(directory)/raft", fileSystem: fileSystem)
        try replicas.removeUnfinished()
        try replicas.finishLeaving(log)
        for group in plan.groups {
            guard let soleVoter = group.soleVoter else { continue }
            try replicas.noteRecovery(of: group.id, in: group.term)
            let hasCopy = group.holders.contains(node)
            if soleVoter == node {
                _ = try replicas.prepare(group.id, isNew: false)
                try log.makeSoleVoter(
                    node, of: group.id, applied: try folder.tablet(of: group.id).applied, from: group.term,
                    mayBeginEmpty: !hasCopy)
            } else if !hasCopy {
                // What is left here may go further than the log that counts from now on, and would never give way to
                // it.
                try replicas.discard(group.id, log)
            }
        }
        try log.close()
        try StoredLayout.write(plan.layout, in: directory, fileSystem)
    }
}

/// The folder of a node that is down, locked.
private struct SurvivorFolder {
    let identity: NodeIdentity
    let layout: ClusterLayout
    let fileSystem: PosixFileSystem
    let replicas: ReplicaFolders
    private let configuration: NodeConfiguration
    private let lock: any FileLock
    private let background = ThreadBackgroundExecutor(flushThreads: 1, compactionThreads: 1)

    var directory: String { configuration.dataDirectory }

    init(_ configuration: NodeConfiguration) async throws {
        let plain = PosixFileSystem()
        let directory = configuration.dataDirectory
        guard let identity = try NodeIdentity.read(in: directory, plain) else {
            throw ConfigurationError(
                key: "node.data", problem: "\(directory) is not the folder of a node", fix: "name the survivor's folder"
            )
        }
        lock = try NodeStorage.lock(directory, on: plain)
        try identity.check(against: NodeIdentity(configuration), directory)
        try identity.requireLevel(atMost: configuration.newestLevel, directory)
        self.configuration = configuration
        self.identity = identity
        fileSystem = PosixFileSystem(keyring: try await configuration.openKeyring(on: plain))
        layout = try StoredLayout.read(in: directory, plain) ?? configuration.layout
        replicas = ReplicaFolders(in: "\(directory)/groups", plain)
    }

    func report(mark: UInt64) throws -> SurvivorReport {
        let logs = Dictionary(
            uniqueKeysWithValues: try SharedLog.summaries(in: "\(directory)/raft", fileSystem: fileSystem)
                .map { ($0.group, $0) })
        var report = SurvivorReport(node: identity.node, link: identity.link, mark: mark, layout: layout, replicas: [:])
        for group in layout.groups { report.replicas[group.id] = try replica(of: group, logs[group.id]) }
        return report
    }

    /// The replica as its host would take it up.
    private func replica(of group: GroupDescription, _ log: GroupLogSummary?) throws -> SurvivorReport.Replica {
        var replica = SurvivorReport.Replica()
        if try replicas.staysOpen(group.id) {
            let tablet = try tablet(of: group.id)
            replica.last = max(log?.last ?? .zero, tablet.applied)
            replica.problem = tablet.damage.map { "its tablet is damaged: \($0)" } ?? log?.damage
            if replica.problem == nil, let log, tablet.applied.index < log.base.index {
                replica.problem = "its tablet is older than its log"
            }
            let logged = log?.configuration.flatMap { $0.position > tablet.applied ? $0.members : nil }
            let founders = try replicas.isNewcomer(group.id) ? [] : group.founders
            replica.configuration = logged ?? tablet.configuration ?? Configuration(voters: founders)
        }
        let promise = replicas.promise(in: group.id)
        replica.votingPosition = max(replica.last, promise.last)
        replica.term = max(log?.term ?? .zero, log?.last.term ?? .zero, replica.last.term, promise.term)
        return replica
    }

    /// Opens a group's tablet as a start does, which makes it if it is not here, and says what it has applied.
    func tablet(of group: GroupID) throws -> (applied: LogPosition, configuration: Configuration?, damage: String?) {
        var options = EngineOptions()
        options.wal = configuration.tabletsHaveWAL ? .enabled : .disabled
        let tablet = try DataGroup(
            group: group, node: identity.node, directory: replicas.path(of: group), fileSystem: fileSystem,
            clock: StoppedClock(),
            openEngine: { [options, fileSystem, background] in
                try Engine.open(directory: $0, fileSystem: fileSystem, options: options, background: background)
            })
        let applied = LogPosition(term: tablet.appliedTerm, index: tablet.appliedIndex)
        let members = tablet.appliedConfiguration.flatMap { Configuration(decoding: $0[...]) }
        let damage = tablet.damage
        try tablet.close()
        return (applied, members, damage)
    }
}

/// The time of somebody who waits for nothing.
private final class StoppedClock: Scheduler {
    let nanoseconds: UInt64 = 0
    let wallMilliseconds: Int64 = 0
    func schedule(afterNanoseconds delay: UInt64, _ work: @escaping () -> Void) {}
}
