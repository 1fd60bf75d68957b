import CairnDatabase
import CairnQuery
import CairnRaft
import CairnReplica
import CairnReplication
import CairnSharding
import NIOCore

// Following the cluster's layout: which nodes there are, and which replicas belong here.
extension NodeLoop {
    /// Takes a newer layout over on this loop; the network has it already.
    func adopt(_ layout: ClusterLayout) {
        router?.adopt(layout)
        guard let peers, let host else { return }
        transport?.use(peers.hostConnections())
        owesReplicas = false
        do { try hostGroups(of: layout) } catch {
            // For want of room, most likely; it is tried again.
            owesReplicas = true
            shared.logger.error("a replica that belongs here cannot be made", metadata: ["reason": "\(error)"])
        }
        host.learnPeers(layout.nodes.map(\.id))
        replicas.setNeedsFlush()
    }

    /// Opens the replicas that belong on this loop or were left on it, and says where all of them belong.
    ///
    /// A replica that is new here has no vote, and waits for the group's leader to send it what the group has.
    func hostGroups(of layout: ClusterLayout) throws {
        guard let storage, let host else { return }
        let node = shared.configuration.node
        for description in layout.groups where loop(of: description.id) === self {
            let belongsHere = description.voters.contains(node)
            if replicas.groups[description.id] == nil,
                !replicas.retired.contains(where: { $0.group == description.id }),
                try belongsHere || storage.hasReplica(of: description.id)
            {
                // Under the configuration's own layout every node begins; later, a replica is added to what there is.
                let (group, isNewcomer) = try storage.openGroup(
                    description.id, isNew: layout.version > 0, on: self)
                tellSiblings(whoLeads: group)
                if let damage = group.damage {
                    shared.logger.error(
                        "a tablet is damaged", metadata: ["group": "\(description.id)", "reason": "\(damage)"])
                }
                do throws(ReplicationError) {
                    try host.add(
                        group: description.id, voters: description.founders,
                        preferredLeader: description.preferredLeader, isNewcomer: isNewcomer, stateMachine: group)
                } catch {
                    // The other groups are unharmed, and this one is told of by the status.
                    guard error.code == .damaged || error.code == .logGap else { throw error }
                    shared.logger.error("a replica stays out", metadata: ["reason": "\(error)"])
                }
                group.attach(host)
                group.nodesShareRules = nodesShareRules
                group.setExpirySleep(seconds: expirySleepSeconds)
                replicas.add(group)
            }
            host.place(description.id, voters: description.voters, preferredLeader: description.preferredLeader)
        }
    }

    /// Their routers would else go on asking a former leader, and wait for seconds if that is silent.
    private func tellSiblings(whoLeads replica: DataGroup) {
        let (others, group) = (siblings.filter { $0 !== self }, replica.group)
        replica.onLeaderChange = { leader in
            for other in others { other.onLoop { $0.replicas.leadersOfSiblings[group] = leader } }
        }
    }

    /// Makes replicas that could not be made before, gives up those whose group goes on without this node, and deletes
    /// what was given up before. About once a second.
    func keepReplicas() {
        guard let host, let storage else { return }
        if owesReplicas { adopt(shared.layout) }
        if host.logBatchesInFlight == 0, !replicas.retired.isEmpty {
            for group in replicas.retired {
                do {
                    try group.close()
                    try storage.removeReplica(of: group.group)
                    shared.logger.info(
                        "a replica that is not needed here was deleted", metadata: ["group": "\(group.group.rawValue)"])
                } catch {
                    shared.logger.error(
                        "a replica that is not needed here could not be deleted",
                        metadata: ["group": "\(group.group.rawValue)", "reason": "\(error)"])
                }
            }
            replicas.retired = []
            // One of them may have been wanted again meanwhile.
            adopt(shared.layout)
        }
        for group in host.releasedGroups {
            shared.logger.notice("a lost replica is made anew", metadata: ["group": "\(group.rawValue)"])
            retire(group, host)
        }
        // A node is forgotten when no group has it as a member: what it still holds is of no use.
        let isForgotten = shared.layout.node(shared.configuration.node) == nil
        for group in isForgotten ? host.groups.filter({ host.role(of: $0)?.isLeader == false }) : host.dispensableGroups
        {
            retire(group, host)
        }
    }

    private func retire(_ group: GroupID, _ host: GroupHost) {
        do throws(ReplicationError) { try host.remove(group) } catch {
            return shared.logger.error(
                "a replica that is not needed here could not be given up; it is tried again in a second",
                metadata: ["reason": "\(error)"])
        }
        replicas.retire(group)
    }

    // MARK: Watching

    /// Looks for a newer layout in the meta group, and, where that group is led, after the other nodes. About once a
    /// second, on the node's first loop.
    func watchLayout() {
        guard index == 0, host != nil, let router, !isWatchingLayout else { return }
        isWatchingLayout = true
        Task.immediate(executorPreference: tasks) {
            do throws(QueryError) {
                let stored = try await router.storedLayout(deadline: clock.nanoseconds + 2_000_000_000)
                if let stored { adoptEverywhere(stored) }
                if replicas.groups[.meta]?.role.isLeader == true {
                    try await router.restore(shared.layout, over: stored, deadline: clock.nanoseconds + 2_000_000_000)
                    await reviewRequirements()
                }
            } catch {
                // The meta group has no leader that could be found; the next second is another one.
            }
            await judgePeers(router)
            await takeThreeReplicas(router)
            isWatchingLayout = false
        }
    }

    /// Makes a newer layout durable, and then what the whole node goes by.
    func adoptEverywhere(_ layout: ClusterLayout) {
        guard layout.version > shared.layout.version, let storage, let peers else { return }
        do throws(ConfigurationError) { try layout.requirements.check(shared.configuration.protections) } catch {
            // With the layout in its folder, the next start is refused before a port is open.
            try? storage.store(layout)
            shared.logger.critical("the node ends", metadata: ["reason": "\(error)"])
            fatalExit()
        }
        do { try storage.store(layout) } catch {
            shared.logger.error("the cluster's layout cannot be written", metadata: ["reason": "\(error)"])
            return
        }
        guard shared.adopt(layout) else { return }
        shared.logger.info("the cluster has a new layout", metadata: ["version": "\(layout.version)"])
        peers.adopt(layout)
        peers.announce()
        for loop in siblings { loop.onLoop { $0.adopt(layout) } }
    }

    /// A peer that runs has dialed a node by this time after the node's start.
    private static let dialedWithinNanoseconds: UInt64 = 5_000_000_000

    /// Has the cluster require what all its nodes have. On the node's first loop.
    ///
    /// A node that has been down since before this one began is not waited for: the cluster is closed without it. One
    /// of an older level is, because it neither says what it has nor keeps to requirements.
    func reviewRequirements() async {
        guard let router, let peers, let storage, shared.configuration.newestLevel >= .safeguards else { return }
        let layout = shared.layout
        let hasJustBegun = clock.nanoseconds < shared.startedAtNanoseconds + Self.dialedWithinNanoseconds
        var common = shared.configuration.protections
        for node in layout.nodes where node.id != shared.configuration.node && node.state != .lost {
            if let protections = storage.acquaintances.protections(of: node.id) {
                common.formIntersection(protections)
            } else if hasJustBegun || peers.lastHeard(node.id) != nil {
                return
            }
        }
        let change = LayoutChange.observe(common)
        guard (try? layout.applying(change)) != layout,
            let next = try? await router.changeLayout(change, deadline: clock.nanoseconds + 5_000_000_000)
        else { return }
        adoptEverywhere(next)
        shared.logger.notice(
            "the cluster requires of every node what all have now",
            metadata: ["required": "\(next.requirements.required.inOrder.map(\.rawValue).joined(separator: ","))"])
    }

    /// ``reviewRequirements()`` for a caller on any loop, or on none.
    func settleRequirements() async {
        guard index == 0 else { return await siblings[0].settleRequirements() }
        await withTaskExecutorPreference(tasks) { await reviewRequirements() }
    }

    /// Who was heard of so recently is there.
    private static let freshNanoseconds: UInt64 = 3_000_000_000

    /// Whether a node has answered a ping lately.
    func answers(_ node: NodeID) -> Bool {
        node == shared.configuration.node
            || peers?.lastHeard(node).map { $0 + Self.freshNanoseconds > clock.nanoseconds } ?? false
    }

    /// One copy that is spread over three machines is lost sooner than on one.
    private func takeThreeReplicas(_ router: Router) async {
        guard replicas.groups[.meta]?.role.isLeader == true, shared.layout.awaitsThirdNode,
            shared.layout.nodes.count(where: { $0.state == .active && answers($0.id) }) >= 3,
            let layout = try? await router.changeLayout(.replicas(3), deadline: clock.nanoseconds + 5_000_000_000)
        else { return }
        adoptEverywhere(layout)
        shared.logger.notice("a third node is there: the cluster keeps three copies of everything from now on")
    }

    /// On the meta group's leader: has the replicas of a node that is silent for too long made anew elsewhere, and
    /// takes it back when it answers again.
    private func judgePeers(_ router: Router) async {
        let limit = UInt64(shared.configuration.rebuildAfterSeconds) * 1_000_000_000
        guard let peers, replicas.groups[.meta]?.role.isLeader == true else {
            leadsMetaSince = nil
            return
        }
        peers.ping()
        let now = clock.nanoseconds
        // Who was suspended has heard nobody meanwhile, and they may have been suspended too: patience begins anew.
        if judgedPeersAt + Self.freshNanoseconds < now { leadsMetaSince = nil }
        judgedPeersAt = now
        let since = leadsMetaSince ?? now
        leadsMetaSince = since
        for node in shared.layout.nodes where node.id != shared.configuration.node {
            let heard = peers.lastHeard(node.id)
            let change: LayoutChange
            switch node.state {
            case .active where limit > 0 && max(heard ?? 0, since) + limit < now: change = .markLost(node.id)
            case .lost where answers(node.id): change = .activate(node.id)
            default: continue
            }
            do throws(QueryError) {
                adoptEverywhere(try await router.changeLayout(change, deadline: now + 5_000_000_000))
                shared.logger.log(
                    level: node.isAwaited ? .info : .warning,
                    node.isAwaited ? "a node has joined" : "a node was judged",
                    metadata: ["change": "\(change)"])
            } catch {
                // Mostly: there is no node left to put its replicas on.
                shared.logger.debug(
                    "a silent node keeps its replicas", metadata: ["node": "\(node.id.rawValue)", "reason": "\(error)"])
            }
        }
    }
}
