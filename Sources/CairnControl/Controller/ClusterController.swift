import CairnBase
import CairnProtocol
import CairnQuery

/// The cluster's policy, as one event loop of one node applies it: a report goes in, and what to do comes out.
///
/// It reads no clock, file or socket, so the same reports always give the same decisions. ``tick(_:_:)`` starts
/// everything. A job that it starts asks the other methods when it gets to their question, each time with a new report,
/// because the job's previous step may have changed the layout.
struct ClusterController {
    /// A collection that grows by this much between two checks is being loaded in bulk. A copy would slow the load
    /// down, and would have to catch up with most of it.
    private static let bulkLoadBytes: UInt64 = 32 << 20
    /// A collection of this many times the limit is sharded even during a bulk load.
    private static let bulkLoadFactorMax: UInt64 = 16

    private let settings: ControlSettings
    private var jobs: JobSchedule
    private var failureDetector: FailureDetector
    /// The document bytes of the outgrown collections at the previous check.
    private var previousSizes: [CollectionID: UInt64] = [:]

    init(_ settings: ControlSettings) {
        self.settings = settings
        jobs = JobSchedule(settings)
        failureDetector = FailureDetector(settings)
    }

    // MARK: - Every tick

    mutating func tick(_ report: NodeReport, _ replicas: ReplicaReport) -> [ControlAction] {
        var actions: [ControlAction] = []
        let hasDialed = report.now >= settings.startedAt + settings.ticks(3)
        if settings.loop == 0, let level = report.levels.next(in: report.layout, hasDialed: hasDialed) {
            actions.append(.raiseLevel(level))
        }
        actions += replicaActions(replicas, in: report.layout)
        let sharesIndexRules = nodesShareIndexRules(report)
        // The first loop hosts the meta group.
        if settings.loop == 0 { actions.append(.recordIndexRules(areShared: sharesIndexRules)) }

        var wanted = replicas.needTransactionRecovery.map(ControlJob.recoverTransactions)
        if settings.loop == 0 { wanted.append(.reviewLayout) }
        if report.leadsMeta { wanted.append(.repairCatalog) }
        if settings.shardAtBytes > 0, report.layout.dataGroups.count > 1 { wanted.append(.shardCollections) }
        if sharesIndexRules { wanted.append(.rebuildIndexes) }
        for job in wanted where jobs.start(job, at: report.now) { actions.append(.start(job)) }
        return actions
    }

    /// Takes in that a job has ended.
    ///
    /// - Parameter longestFailure: how long the longest of the job's failed attempts took; nil if none failed.
    mutating func finish(_ job: ControlJob, at now: UInt64, longestFailure: UInt64? = nil) {
        jobs.finish(job, at: now, longestFailure: longestFailure)
    }

    // MARK: - Replicas

    /// The groups of the layout that are to have an open replica on this loop. A replica that belongs elsewhere by now
    /// is among them while it is on the disk: its group may need its vote to move it.
    func groupsToHost(in layout: ClusterLayout, isOnDisk: (GroupID) throws -> Bool) rethrows -> [GroupDescription] {
        try layout.groups.filter { try settings.hosts($0.id) && ($0.voters.contains(settings.node) || isOnDisk($0.id)) }
    }

    private func replicaActions(_ replicas: ReplicaReport, in layout: ClusterLayout) -> [ControlAction] {
        // Deletions come first: the log has not yet forgotten a replica that this tick retires.
        var actions: [ControlAction] = replicas.canDeleteRetired ? [.deleteRetired] : []
        // The layout may want a deleted replica here again.
        if replicas.canDeleteRetired || replicas.isIncomplete { actions.append(.openReplicas) }
        // A node leaves the layout only when no group has it as a member, so what it still holds is of no use.
        let isRemoved = layout.node(settings.node) == nil
        return actions + replicas.released.map { .retire($0, isLost: true) }
            + (isRemoved ? replicas.followers : replicas.movedAway).map { .retire($0, isLost: false) }
    }

    // MARK: - The layout

    /// The nodes to declare lost, and those to take back. To be asked about once a tick.
    mutating func membershipChanges(_ report: NodeReport) -> [LayoutChange] { failureDetector.review(report) }

    /// Has a cluster that began as one node take three replicas once three nodes answer: a single copy that lies on
    /// three machines is lost sooner than on one.
    func replicaCountChange(_ report: NodeReport) -> LayoutChange? {
        guard report.leadsMeta, report.layout.awaitsThirdNode else { return nil }
        let alive = report.layout.nodes.count { $0.state == .active && failureDetector.isAlive($0.id, report) }
        return alive >= 3 ? .replicas(3) : nil
    }

    /// Has the cluster require the protections that all its nodes have; nil when that changes nothing, or is unknown.
    ///
    /// A node that has been down since before this one started is not waited for: the cluster is closed without it. A
    /// node of an older level is waited for, because it neither names its protections nor keeps to requirements.
    func requirementsChange(_ report: NodeReport) -> LayoutChange? {
        guard report.levels.offer.known.upperBound >= .safeguards else { return nil }
        let mayYetBeDialed = report.now < settings.startedAt + settings.ticks(5)
        var common = settings.protections
        for node in peersThatCount(in: report.layout) {
            if let protections = report.peers[node]?.protections {
                common.formIntersection(protections)
            } else if mayYetBeDialed || report.peers[node]?.lastHeard != nil {
                return nil
            }
        }
        let change = LayoutChange.observe(common)
        return (try? report.layout.applying(change)) == report.layout ? nil : change
    }

    /// The other nodes that can hold a replica.
    private func peersThatCount(in layout: ClusterLayout) -> [NodeID] {
        layout.nodes.filter { $0.id != settings.node && $0.state != .lost }.map(\.id)
    }

    // MARK: - Collections

    /// Whether every node that can hold a replica has this build's index rules. A peer that has not answered since the
    /// start is taken to have the rules that all nodes last shared.
    func nodesShareIndexRules(_ report: NodeReport) -> Bool {
        peersThatCount(in: report.layout).allSatisfy {
            (report.peers[$0]?.indexRules ?? report.sharedIndexRules) == Collation.rulesVersion
        }
    }

    /// Chooses which of the outgrown collections to shard now.
    ///
    /// - Parameter freeBytes: of the disk, above its reserve. While a collection is copied it is there twice.
    mutating func collectionsToShard(of outgrown: [OutgrownCollection], freeBytes: UInt64) -> [OutgrownCollection] {
        let previous = previousSizes
        previousSizes = Dictionary(outgrown.map { ($0.descriptor.id, $0.documentBytes) }, uniquingKeysWith: max)
        return outgrown.filter { collection in
            let isLoading =
                collection.documentBytes >= previous[collection.descriptor.id, default: 0] + Self.bulkLoadBytes
            let isOverdue = collection.tableBytes / Self.bulkLoadFactorMax >= settings.shardAtBytes
            return freeBytes / 3 > collection.tableBytes && (!isLoading || isOverdue)
        }
    }
}
