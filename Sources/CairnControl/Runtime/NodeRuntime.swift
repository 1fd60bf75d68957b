import CairnBSON
import CairnBase
import CairnDatabase
import CairnProtocol
import CairnQuery
import CairnReplica
import CairnReplication
import CairnRouter
import CairnScheduling
import Logging

/// Runs the ``ClusterController`` of one event loop: reports to it, and carries its decisions out with the loop's
/// replicas and router. The server and the simulation both run it, each on a ``NodePlatform`` of its own.
///
/// - Note: not `Sendable`; it and its tasks stay on their loop.
package final class NodeRuntime {
    private static let layoutReadNanoseconds: UInt64 = 2_000_000_000
    private static let layoutChangeNanoseconds: UInt64 = 5_000_000_000

    private let settings: ControlSettings
    private let platform: any NodePlatform
    private let clock: any Scheduler
    private let router: Router
    private let host: GroupHost
    private let replicas: ReplicaTable
    private let folders: ReplicaFolders
    private var controller: ClusterController
    private var lacksReplicas = false
    private var isStopped = false

    /// Opens the replicas that belong on the loop into `replicas`.
    ///
    /// - Throws: what keeps a replica from being opened.
    package init(
        _ settings: ControlSettings, platform: any NodePlatform, clock: any Scheduler, router: Router,
        host: GroupHost, replicas: ReplicaTable, folders: ReplicaFolders
    ) throws {
        self.settings = settings
        self.platform = platform
        self.clock = clock
        self.router = router
        self.host = host
        self.replicas = replicas
        self.folders = folders
        controller = ClusterController(settings)
        followLevel()
        try openReplicas(of: platform.layout)
    }

    /// To be called every ``ControlSettings/tickNanoseconds``.
    package func tick() {
        for action in controller.tick(report, replicaReport) { perform(action) }
        // Before the replicas tick, because that is when a leader records the level in its group's log.
        followLevel()
        replicas.tick()
        platform.setNeedsFlush()
    }

    /// Has the host and the replicas go by a layout that the platform has published.
    package func adopt(_ layout: ClusterLayout) {
        guard !isStopped else { return }
        lacksReplicas = false
        do { try openReplicas(of: layout) } catch {
            lacksReplicas = true
            platform.log(.error, "a replica that belongs here cannot be made", ["reason": "\(error)"])
        }
        host.learnPeers(layout.nodes.map(\.id))
        platform.setNeedsFlush()
    }

    /// Keeps the jobs that still run from opening replicas.
    package func stop() { isStopped = true }

    private var report: NodeReport {
        var report = NodeReport(now: clock.nanoseconds, layout: platform.layout, levels: platform.levels)
        for node in report.layout.nodes { report.peers[node.id] = platform.report(of: node.id) }
        report.sharedIndexRules = platform.sharedIndexRules
        report.leadsMeta = leadsMeta
        return report
    }

    private var replicaReport: ReplicaReport {
        ReplicaReport(
            followers: host.groups.filter { host.role(of: $0)?.isLeader == false }, movedAway: host.dispensableGroups,
            released: host.releasedGroups,
            needTransactionRecovery: replicas.groupsInOrder.filter { !$0.recovery.isEmpty }.map(\.group),
            canDeleteRetired: host.logBatchesInFlight == 0 && !replicas.retired.isEmpty, isIncomplete: lacksReplicas)
    }

    private func perform(_ action: ControlAction) {
        switch action {
        case .raiseLevel(let level): raiseLevel(to: level)
        case .openReplicas: adopt(platform.layout)
        case .deleteRetired: replicas.takeRetired().forEach(delete)
        case .retire(let group, let isLost): retire(group, isLost: isLost)
        case .recordIndexRules(let areShared):
            replicas.groups[.meta]?.nodesShareRules = areShared
            platform.sharedIndexRules = areShared ? Collation.rulesVersion : nil
        case .start(let job): platform.spawn { await self.run(job) }
        }
    }

    private func run(_ job: ControlJob) async {
        var longestFailure: UInt64?
        switch job {
        case .reviewLayout: await reviewLayout()
        case .repairCatalog: await router.upkeep.run()
        case .recoverTransactions(let group):
            if let recovery = replicas.groups[group]?.recovery { await router.commits.recover(recovery, for: group) }
        case .shardCollections: longestFailure = await shardCollections()
        case .rebuildIndexes: longestFailure = await rebuildIndexes()
        }
        if !isStopped { controller.finish(job, at: clock.nanoseconds, longestFailure: longestFailure) }
    }

    // MARK: - The level

    private func raiseLevel(to level: Level) {
        do { try platform.raiseLevel(to: level) } catch {
            return platform.log(.error, "the cluster's new level cannot be written", ["reason": "\(error)"])
        }
        platform.log(.notice, "the cluster has risen to a new level", ["level": "\(level)"])
        // Peers that have not heard from every node learn the level from this one.
        platform.pingPeers()
    }

    private func followLevel() {
        let level = platform.levels.level
        router.level = level
        host.peersReadPromises = level >= .safeguards
        for replica in replicas.groupsInOrder { replica.clusterLevel = level }
    }

    // MARK: - Replicas

    /// Opens the replicas that are missing, and tells the host where all of them belong.
    private func openReplicas(of layout: ClusterLayout) throws {
        let wanted = try controller.groupsToHost(in: layout) {
            try replicas.groups[$0] != nil || folders.hasReplica(of: $0)
        }
        for group in wanted {
            if replicas.groups[group.id] == nil, !replicas.retired.contains(where: { $0.group == group.id }) {
                // Under the configuration's layout all replicas found their group. Later ones join it, without a vote
                // until the leader has sent them what the group has.
                try open(group, isNew: layout.version > 0)
            }
            host.place(group.id, voters: group.voters, preferredLeader: group.preferredLeader)
        }
    }

    private func open(_ group: GroupDescription, isNew: Bool) throws {
        let (replica, stateMachine, isNewcomer) = try platform.openReplica(of: group.id, isNew: isNew)
        if let damage = replica.damage {
            platform.log(.error, "a tablet is damaged", ["group": "\(group.id)", "reason": "\(damage)"])
        }
        do throws(ReplicationError) {
            try host.add(
                group: group.id, voters: group.founders, preferredLeader: group.preferredLeader,
                isNewcomer: isNewcomer, stateMachine: stateMachine)
        } catch {
            // The other groups are unharmed, and the node's status names this one.
            guard error.code == .damaged || error.code == .logGap else { throw error }
            platform.log(.error, "a replica stays out", ["reason": "\(error)"])
        }
        replica.attach(host)
        replica.clusterLevel = router.level
        if group.id == .meta { replica.nodesShareRules = controller.nodesShareIndexRules(report) }
        replicas.add(replica)
    }

    private func retire(_ group: GroupID, isLost: Bool) {
        if isLost { platform.log(.notice, "a lost replica is made anew", ["group": "\(group.rawValue)"]) }
        do throws(ReplicationError) { try host.remove(group) } catch {
            return platform.log(
                .error, "a replica that is not needed here could not be given up; it is tried again in a second",
                ["reason": "\(error)"])
        }
        replicas.retire(group)
    }

    private func delete(_ replica: DataGroup) {
        var metadata: Logger.Metadata = ["group": "\(replica.group.rawValue)"]
        do {
            try replica.close()
            try folders.remove(replica.group)
            platform.log(.info, "a replica that is not needed here was deleted", metadata)
        } catch {
            metadata["reason"] = "\(error)"
            platform.log(.error, "a replica that is not needed here could not be deleted", metadata)
        }
    }

    // MARK: - The layout

    private var leadsMeta: Bool { replicas.groups[.meta]?.role.isLeader == true }

    private func reviewLayout() async {
        do throws(QueryError) {
            let stored = try await router.layouts.stored(deadline: clock.nanoseconds + Self.layoutReadNanoseconds)
            if let stored { platform.publish(stored) }
            if leadsMeta {
                try await router.layouts.restore(
                    platform.layout, over: stored, deadline: clock.nanoseconds + Self.layoutReadNanoseconds)
                await reviewRequirements()
            }
        } catch {
            // The meta group has no leader that could be found. The next tick tries again.
        }
        await reviewMembership()
        if let change = controller.replicaCountChange(report), (try? await changeLayout(change)) != nil {
            platform.log(
                .notice, "a third node is there: the cluster keeps three copies of everything from now on", [:])
        }
    }

    /// Has the cluster require the protections that all its nodes have. Only for the node's first loop.
    package func reviewRequirements() async {
        guard let change = controller.requirementsChange(report), let layout = try? await changeLayout(change) else {
            return
        }
        let required = layout.requirements.required.inOrder.map(\.rawValue).joined(separator: ",")
        platform.log(.notice, "the cluster requires of every node what all have now", ["required": "\(required)"])
    }

    private func reviewMembership() async {
        let report = report
        if report.leadsMeta { platform.pingPeers() }
        for change in controller.membershipChanges(report) {
            let joins = report.layout.nodes.contains { $0.isAwaited && change == .activate($0.id) }
            var metadata: Logger.Metadata = ["change": "\(change)"]
            do throws(QueryError) {
                _ = try await changeLayout(change, since: report.now)
                platform.log(joins ? .info : .warning, joins ? "a node has joined" : "a node was judged", metadata)
            } catch {
                // Mostly no node is left that could take the replicas.
                metadata["reason"] = "\(error)"
                platform.log(.debug, "a silent node keeps its replicas", metadata)
            }
        }
    }

    /// - Parameter decidedAt: when the change was decided, if not now. Its deadline counts from then.
    private func changeLayout(
        _ change: LayoutChange, since decidedAt: UInt64? = nil
    ) async throws(QueryError) -> ClusterLayout {
        let deadline = (decidedAt ?? clock.nanoseconds) + Self.layoutChangeNanoseconds
        let layout = try await router.layouts.change(change, deadline: deadline)
        platform.publish(layout)
        return layout
    }

    // MARK: - Collections

    /// - Returns: how long the longest failed attempt took; nil if none failed.
    private func shardCollections() async -> UInt64? {
        let outgrown = replicas.groupsInOrder.flatMap { replica in
            replica.outgrown(settings.shardAtBytes).map { collection, bytes in
                OutgrownCollection(
                    descriptor: collection, tableBytes: bytes,
                    documentBytes: replica.database.documentBytes(of: collection.id) ?? bytes)
            }
        }
        let freeBytes = host.space.freeBytes - min(host.space.freeBytes, host.space.reserveBytes)
        var longestFailure: UInt64?
        for collection in controller.collectionsToShard(of: outgrown, freeBytes: freeBytes) {
            let began = clock.nanoseconds
            var metadata: Logger.Metadata = [
                "collection": "\(collection.descriptor.namespace)", "bytes": "\(collection.tableBytes)",
            ]
            do {
                guard try await router.copier.shard(collection.descriptor) else { continue }
                metadata["seconds"] = "\((clock.nanoseconds - began) / 1_000_000_000)"
                platform.log(.notice, "a collection had outgrown its group and is spread now", metadata)
            } catch {
                longestFailure = max(longestFailure ?? 0, clock.nanoseconds - began)
                metadata["reason"] = "\(platform.reason(forLog: error))"
                platform.log(
                    .notice, "a collection stays in the group that it has outgrown until the next try", metadata)
            }
        }
        return longestFailure
    }

    /// - Returns: how long the longest failed attempt took; nil if none failed.
    private func rebuildIndexes() async -> UInt64? {
        let outdated = replicas.groupsInOrder.filter(\.role.isLeader).flatMap(\.database.catalog.outdatedIndexes)
        var longestFailure: UInt64?
        // Each group of a sharded collection names it.
        var seen: Set<CollectionID> = []
        for (collection, indexes) in outdated where seen.insert(collection.id).inserted {
            let began = clock.nanoseconds
            var metadata: Logger.Metadata = ["collection": "\(collection.namespace)"]
            do {
                try await router.indexes.rebuild(indexes, of: collection)
                platform.log(.notice, "indexes were rebuilt by this build's rules", metadata)
            } catch {
                longestFailure = max(longestFailure ?? 0, clock.nanoseconds - began)
                metadata["reason"] = "\(platform.reason(forLog: error))"
                platform.log(.notice, "indexes of other rules wait for the next try", metadata)
            }
        }
        return longestFailure
    }
}
