import CairnBSON
import CairnBase
import CairnClient
import CairnControl
import CairnDatabase
import CairnFiles
import CairnProtocol
import CairnQuery
import CairnRaft
import CairnReplica
import CairnReplication
import CairnRouter
import CairnScheduling
import CairnStorage
import DequeModule
import Glibc
import Logging
import NIOCore
import Synchronization

/// All of a node that lives on one event loop: connections, a router, and the replicas of some of the groups.
///
/// The loop is this actor's executor, so whatever belongs to it is touched by one thread and needs no lock. The
/// actor itself has what waits in tasks or reaches other loops; its state is in ``ClientSessions`` and
/// ``HostedReplicas``, and the cluster's policy in a `NodeRuntime`.
actor NodeLoop: LoopActor {
    nonisolated let eventLoop: any EventLoop
    /// The loop's place among those of the node.
    nonisolated let index: Int
    nonisolated let shared: NodeShared
    /// How long the iterations of the loop took.
    nonisolated let iterations = HoldHistogram()
    /// Those of its router.
    nonisolated let openSessions = OpenSessions()
    /// When its groups were last told the time; the greatest value while they do not need it.
    nonisolated let tickedAt = Atomic<UInt64>(.max)
    nonisolated var unownedExecutor: UnownedSerialExecutor { unsafe eventLoop.executor.asUnownedSerialExecutor() }

    let clock: LoopClock
    let tasks: EventLoopTaskExecutor
    /// All loops of the node, this one included.
    private(set) var siblings: [NodeLoop] = []
    /// The two halves of the loop: its clients, and its share of the groups.
    let sessions: ClientSessions
    let replicas: HostedReplicas
    private(set) var router: Router?
    /// `ttlMonitorSleepSecs`.
    var expirySleepSeconds: Int
    /// What the router may ask this node about itself.
    private var reports: LoopReports?
    private var localReplicas: LoopReplicas?
    private(set) var storage: NodeStorage?
    private(set) var peers: PeerNetwork?
    private var transport: NodeTransport?
    /// Both nil on a router, and once the replicas are closed.
    private(set) var platform: LoopPlatform?
    private var runtime: NodeRuntime?
    /// The reads of the users that callers wait for; the first loop does them for all.
    var userReads = UserReads()
    private var userWatch: RepeatedTask?
    private var freedMemory = FreedMemory()
    private var ticker: RepeatedTask?
    private var seconds: RepeatedTask?

    init(eventLoop: any EventLoop, index: Int, shared: NodeShared) {
        self.eventLoop = eventLoop
        self.index = index
        self.shared = shared
        expirySleepSeconds = shared.configuration.expirySleepSeconds
        clock = LoopClock(eventLoop: eventLoop, histogram: iterations)
        tasks = EventLoopTaskExecutor(eventLoop) { LoopScheduler.runOrDefer(in: .tasks, $0) }
        sessions = ClientSessions(loop: index)
        replicas = HostedReplicas(eventLoop: eventLoop, clock: clock, logger: shared.logger)
    }

    // MARK: Life

    /// Gives the loop its router; connections may come from then on.
    func start(siblings: [NodeLoop], makeGateway: @Sendable (isolated NodeLoop) -> any GroupGateway) {
        self.siblings = siblings
        clock.afterWork = { [unowned self] in assumeIsolated { $0.replicas.setNeedsFlush() } }
        let workers = LoopWorkers(shared.workers, eventLoop: eventLoop, clock: clock)
        var options = RouterOptions()
        options.queryMemory = shared.queryMemory
        options.stageMemory = shared.stageMemory
        options.spreadAtBytes = UInt64(shared.configuration.spreadAtBytes)
        router = Router(
            layout: shared.layout, gateway: makeGateway(self), clock: clock, options: options, workers: workers
        ) {
            UInt64.random(in: 0 ... .max)
        }
        reports = LoopReports(self)
        router?.reports = reports
        router?.openSessions = openSessions
        seconds = eventLoop.scheduleRepeatedTask(initialDelay: .seconds(1), delay: .seconds(1)) { [weak self] _ in
            self?.assumeIsolated { $0.everySecond() }
        }
        guard index == 0, shared.users.mode != .off else { return }
        userWatch = eventLoop.scheduleRepeatedTask(initialDelay: NodeUsers.readInterval, delay: NodeUsers.readInterval)
        {
            [weak self] _ in self?.assumeIsolated { $0.beginReadingUsers() }
        }
    }

    /// Opens the replicas that live on this loop and starts their clock.
    ///
    /// - Throws: what keeps a replica from being opened.
    func host(in storage: NodeStorage, peers: PeerNetwork) throws {
        self.storage = storage
        router?.spill = storage.spill
        self.peers = peers
        let transport = NodeTransport(eventLoop: eventLoop)
        transport.use(peers.hostConnections())
        self.transport = transport
        let host = try storage.makeHost(on: self, transport: transport)
        replicas.host = host
        host.isSliceSpent = { [clock] in clock.isSliceSpent }
        let logger = shared.logger
        host.onGroupFailure = { error in
            logger.error("a replica has trouble", metadata: ["reason": "\(error)"])
        }
        host.onSpaceChange = { space in
            let metadata: Logger.Metadata = [
                "free": "\(space.freeBytes)", "reserve": "\(space.reserveBytes)", "state": "\(space.state)",
            ]
            if space.state == .ample {
                logger.notice("the disk has room again, writes go on", metadata: metadata)
            } else {
                logger.error("the disk is nearly full: deletes are taken, if anything", metadata: metadata)
            }
        }
        if let router {
            let platform = LoopPlatform(loop: self, storage: storage, peers: peers)
            self.platform = platform
            runtime = try NodeRuntime(
                ControlSettings(shared, loop: index, of: siblings.count), platform: platform, clock: clock,
                router: router, host: host, replicas: replicas.table, folders: storage.folders)
            let local = LoopReplicas(self)
            localReplicas = local
            replicas.table.jointReader = JointReader(
                leaders: router, replicas: local, clock: clock, readers: storage.makeReaders(for: self))
        }
        let interval = TimeAmount.milliseconds(Int64(max(shared.configuration.heartbeatMilliseconds / 2, 5)))
        ticker = eventLoop.scheduleRepeatedTask(initialDelay: interval, delay: interval) { [weak self] _ in
            self?.assumeIsolated { $0.tick() }
        }
    }

    /// Begins to write what the tablets hold in memory to tables.
    func requestFlush() { for group in replicas.table.groupsInOrder { group.advanceDurability() } }

    /// The engines of the replicas on this loop.
    func engines() -> [Engine] { replicas.table.groupsInOrder.map(\.database.engine) }

    /// The engines that have some of a collection, and its number.
    func replicas(of name: String, in database: String) -> [(engine: Engine, collection: CollectionID)] {
        replicas.table.groupsInOrder.flatMap { group in
            // One that was replaced has the same name for a while.
            group.database.descriptors.filter { $0.name == name && $0.database == database }
                .map { (group.database.engine, $0.id) }
        }
    }

    /// Hands every leadership to another node; true once there is none left.
    func drain() -> Bool {
        guard let host else { return true }
        host.beginShutdown()
        replicas.setNeedsFlush()
        return host.isDrained
    }

    func stop() {
        ticker?.cancel()
        tickedAt.store(.max, ordering: .relaxed)
        seconds?.cancel()
        userWatch?.cancel()
        for connection in sessions.connections.values { connection.channel.close(promise: nil) }
    }

    /// Closes the tablets; nothing may use them afterwards.
    func closeGroups() {
        // To write their memtables out holds nobody up: no port is open any more.
        clock.scheduler.monitor.onLongIteration = { _ in }
        replicas.close()
        runtime?.stop()
        (runtime, platform) = (nil, nil)
    }

    private func tick() {
        let now = clock.nanoseconds
        tickedAt.store(now, ordering: .relaxed)
        let stalls = host?.statistics.logStalls
        host?.tick(now: now)
        if host?.statistics.logStalls != stalls {
            shared.logger.warning("a write to the Raft log takes too long, the node gives its leaderships away")
        }
        replicas.flush()
        if let failure = host?.failure {
            shared.logger.critical("the node cannot go on", metadata: ["reason": "\(failure)"])
            fatalExit()
        }
    }

    private func everySecond() {
        sessions.everySecond()
        closeStalledSenders()
        if shared.users.mode == .require { dismissStrangers() }
        router?.tick()
        if index == 0 { peers?.compareClocks() }
        host?.declinesOffices = shared.clock.isSkewed
        runtime?.tick()
        if index == 0 {
            storage?.everySecond()
            freedMemory.everySecond(
                heldByStorage: storage?.heldBytes ?? 0, heldByQueries: shared.queryMemory.heldBytes)
        }
    }

    // MARK: The layout

    /// Goes by a newer layout on this loop; the network has it already.
    func adopt(_ layout: ClusterLayout) {
        router?.adopt(layout)
        if let peers { transport?.use(peers.hostConnections()) }
        runtime?.adopt(layout)
    }

    /// Has the cluster require the protections that all its nodes have, without waiting for the next second.
    func settleRequirements() async {
        guard index == 0 else { return await siblings[0].settleRequirements() }
        await withTaskExecutorPreference(tasks) { await runtime?.reviewRequirements() }
    }

    // MARK: Groups

    var host: GroupHost? { replicas.host }

    /// The loop of this node on which a group lives.
    func loop(of group: GroupID) -> NodeLoop { siblings[Int(group.rawValue) % siblings.count] }

    /// Carries out a request that came as bytes, on whichever loop its group lives.
    ///
    /// `answer` is called once, on some loop of the node or where this was called.
    nonisolated func call(
        _ bytes: ArraySlice<UInt8>, group: GroupID, by principal: Principal, among loops: [NodeLoop],
        answer: @escaping @Sendable (GroupAnswer) -> Void
    ) {
        let request: GroupRequest
        do throws(ProtocolError) { request = try GroupRequest(decoding: bytes) } catch {
            return answer(.failure(.error(QueryError(.failedToParse, "the request cannot be read: \(error)"))))
        }
        do throws(QueryError) {
            try principal.admit(request.operation)
        } catch {
            return answer(.failure(.error(error)))
        }
        let owner = loops[Int(group.rawValue) % loops.count]
        if SessionSelection.isAsked(by: request) {
            return owner.onLoop { $0.endSessionsOfNode(askedBy: request) { answer(.reply(GroupReply())) } }
        }
        owner.onLoop {
            $0.replicas.execute(request, in: group) { result in
                switch result {
                case .success(let reply): answer(.reply(reply))
                case .failure(let failure): answer(.failure(failure))
                }
            }
        }
    }

    /// Runs `work` on this loop: at once when the caller is on it.
    nonisolated func onLoop(_ work: @escaping @Sendable (isolated NodeLoop) -> Void) {
        if eventLoop.inEventLoop { assumeIsolated(work) } else { eventLoop.execute { [self] in assumeIsolated(work) } }
    }

}

/// Ends the process at once: after a failed sync nothing that it believes about its disk may be acted upon.
func fatalExit() -> Never {
    // Several threads may get here together. A second `exit` would not wait for the handlers that the first one runs.
    NodeLog.current.drain()
    _exit(70)
}

extension NodeLoop {
    /// The router, for a command that cannot do without it.
    var startedRouter: Router {
        get throws(QueryError) {
            guard let router else { throw QueryError(.shutdownInProgress, "the node is starting") }
            return router
        }
    }
}
