import CairnBSON
import CairnClient
import CairnDatabase
import CairnFiles
import CairnQuery
import CairnRaft
import CairnReplica
import CairnReplication
import CairnSharding
import CairnStorage
import DequeModule
import Glibc
import Logging
import NIOCore
import Synchronization

/// All of a node that lives on one event loop: connections, a router, and the replicas of some of the groups.
///
/// The loop is this actor's executor, so whatever belongs to it is touched by one thread and needs no lock. Work that
/// arrived in one turn of the loop is gathered and carried out together at the turn's end (``flush()``): one log batch,
/// one frame a peer.
actor NodeLoop {
    nonisolated let eventLoop: any EventLoop
    /// The loop's place among those of the node.
    nonisolated let index: Int
    nonisolated let shared: NodeShared
    /// How long the turns of the loop took.
    nonisolated let turns = HoldHistogram()
    /// When its groups were last told the time; the greatest value while they do not need it.
    nonisolated let tickedAt = Atomic<UInt64>(.max)
    nonisolated var unownedExecutor: UnownedSerialExecutor { unsafe eventLoop.executor.asUnownedSerialExecutor() }

    let clock: LoopClock
    /// Of what the groups of this loop do in the background.
    let backgroundPace = BackgroundPace()
    let largeWritePace = LargeWritePace()
    let tasks: EventLoopTaskExecutor
    /// All loops of the node, this one included.
    private(set) var siblings: [NodeLoop] = []
    var connections: [ConnectionID: ClientConnection] = [:]
    private(set) var router: Router?
    var recentSessions = RecentSessions()
    var collectionUses = CollectionUses()
    var traffic = Traffic()
    /// `ttlMonitorSleepSecs`.
    var expirySleepSeconds: Int
    /// When to look next for indexes of other rules; never while one is being rebuilt.
    var looksForOutdatedAt: UInt64 = 0
    /// How often it is asked for the plan of an operation that is only logged.
    var planQuestions = PlanQuestions(perSecond: 10)
    /// What the router may ask this node about itself.
    private var reports: LoopReports?
    private(set) var host: GroupHost?
    private var replicas: LoopReplicas?
    private var jointReader: JointReader?
    var groups: [GroupID: DataGroup] = [:]
    var groupsInOrder: [DataGroup] = []
    /// Those of them that have something under way: a turn of the loop costs nothing for the others.
    private var busyGroups: [DataGroup] = []
    /// Replicas that left, whose files go as soon as the log has forgotten them.
    var retired: [DataGroup] = []
    private(set) var storage: NodeStorage?
    private(set) var peers: PeerNetwork?
    private(set) var transport: NodeTransport?
    /// Whether a replica that belongs here could not be made.
    var owesReplicas = false
    var isWatchingLayout = false
    /// When to look next for collections that have outgrown their groups; never while one is being spread.
    var looksForOutgrownAt: UInt64 = 0
    /// How large the collections were that had outgrown their groups when they were last looked for.
    var outgrownSizes: [CollectionID: UInt64] = [:]
    /// Since when this node leads the meta group, as far as ``watchLayout()`` has seen.
    var leadsMetaSince: UInt64?
    /// When it last looked after the other nodes.
    var judgedPeersAt: UInt64 = 0
    var nextConnection: UInt64
    var nextOperation: Int32 = 1
    private var flushScheduled = false
    private var goesOnAfterOthers = false
    /// What replies have at their end, renewed every second.
    private(set) var clusterTime = ClusterTime.fields(wallMilliseconds: LoopClock.wallMilliseconds)
    /// Whether a look through the catalog is under way; with many collections it takes more than a second.
    private var resumesCatalogWork = false
    private var isFlushing = false
    private var freedMemory = FreedMemory()
    /// Collections that had long answers lately: how long the last one was, and when that was.
    var longAnswers: [String: (byteCount: Int, at: NIODeadline)] = [:]
    /// Long answers that wait for room, in order.
    var answersWaiting: Deque<WaitingAnswer> = []
    /// Connections that were written to in this turn of the loop.
    var unflushed: [ClientConnection] = []
    private var ticker: RepeatedTask?
    private var seconds: RepeatedTask?
    var randomSource = SystemRandomNumberGenerator()

    init(eventLoop: any EventLoop, index: Int, shared: NodeShared) {
        self.eventLoop = eventLoop
        self.index = index
        self.shared = shared
        expirySleepSeconds = shared.configuration.expirySleepSeconds
        clock = LoopClock(eventLoop: eventLoop, turns: turns)
        tasks = EventLoopTaskExecutor(eventLoop)
        // Numbers of connections are unique within the node, and say which loop has them.
        nextConnection = UInt64(index) << 40 | 1
    }

    // MARK: Life

    /// Gives the loop its router; connections may come from then on.
    func start(siblings: [NodeLoop], makeGateway: @Sendable (isolated NodeLoop) -> any GroupGateway) {
        self.siblings = siblings
        clock.afterWork = { [unowned self] in assumeIsolated { $0.setNeedsFlush() } }
        // The router's short work is to copy long answers. Each thread holds one, so there are no more than cores.
        let workers = LoopReaderPool(
            threads: LargeMessages.threads, longThreads: shared.longQueryThreads, eventLoop: eventLoop, clock: clock)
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
        seconds = eventLoop.scheduleRepeatedTask(initialDelay: .seconds(1), delay: .seconds(1)) { [weak self] _ in
            self?.assumeIsolated { $0.everySecond() }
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
        self.host = host
        host.isTurnOver = { [clock] in clock.isTurnOver }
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
        try hostGroups(of: shared.layout)
        if let router {
            let replicas = LoopReplicas(self)
            self.replicas = replicas
            jointReader = JointReader(
                leaders: router, replicas: replicas, clock: clock, readers: storage.makeReaders(for: self))
        }
        let interval = TimeAmount.milliseconds(Int64(max(shared.configuration.heartbeatMilliseconds / 2, 5)))
        ticker = eventLoop.scheduleRepeatedTask(initialDelay: interval, delay: interval) { [weak self] _ in
            self?.assumeIsolated { $0.tick() }
        }
    }

    /// Begins to write what the tablets hold in memory to tables.
    func requestFlush() { for group in groupsInOrder { group.advanceDurability() } }

    /// The engines of the replicas on this loop.
    func engines() -> [Engine] { groupsInOrder.map(\.database.engine) }

    /// The engines that have some of a collection, and its number.
    func replicas(of name: String, in database: String) -> [(engine: Engine, collection: CollectionID)] {
        groupsInOrder.flatMap { group in
            // One that was replaced has the same name for a while.
            group.database.descriptors.filter { $0.name == name && $0.database == database }
                .map { (group.database.engine, $0.id) }
        }
    }

    /// Hands every leadership to another node; true once there is none left.
    func drain() -> Bool {
        guard let host else { return true }
        host.beginShutdown()
        setNeedsFlush()
        return host.isDrained
    }

    func stop() {
        ticker?.cancel()
        tickedAt.store(.max, ordering: .relaxed)
        seconds?.cancel()
        for connection in connections.values { connection.channel.close(promise: nil) }
    }

    /// Closes the tablets; nothing may use them afterwards.
    func closeGroups() {
        // To write their memtables out holds nobody up: no port is open any more.
        clock.turns.onLongTurn = { _, _ in }
        for group in groupsInOrder {
            do { try group.close() } catch {
                shared.logger.error(
                    "a tablet did not close cleanly; its log is replayed at the next start",
                    metadata: ["group": "\(group.group.rawValue)", "reason": "\(error)"])
            }
        }
        groupsInOrder = []
        busyGroups = []
        groups = [:]
        host = nil
    }

    private func tick() {
        let now = clock.nanoseconds
        tickedAt.store(now, ordering: .relaxed)
        let stalls = host?.statistics.logStalls
        host?.tick(now: now)
        if host?.statistics.logStalls != stalls {
            shared.logger.warning("a write to the Raft log takes too long, the node gives its leaderships away")
        }
        flush()
        if let failure = host?.failure {
            shared.logger.critical("the node cannot go on", metadata: ["reason": "\(failure)"])
            fatalExit()
        }
    }

    private func everySecond() {
        clusterTime = ClusterTime.fields(wallMilliseconds: LoopClock.wallMilliseconds)
        let hasIdleProcessors = clock.lookForIdleCores()
        host?.hasIdleProcessors = hasIdleProcessors
        storage?.spareProcessors.areThere = hasIdleProcessors
        backgroundPace.hasIdleProcessors = hasIdleProcessors
        forgetLongAnswers()
        router?.tick()
        for group in groupsInOrder {
            group.tick()
            if !group.isIdle { list(group) }
        }
        keepReplicas()
        watchLayout()
        setNeedsFlush()
        if groups[.meta]?.role.isLeader == true, !resumesCatalogWork, let router {
            resumesCatalogWork = true
            Task.immediate(executorPreference: tasks) {
                await router.resumeCatalogWork()
                resumesCatalogWork = false
            }
        }
        spreadOutgrown()
        rebuildOutdatedIndexes()
        if index == 0 {
            storage?.everySecond()
            freedMemory.everySecond(
                heldByStorage: storage?.heldBytes ?? 0, heldByQueries: shared.queryMemory.heldBytes)
        }
    }

    // MARK: Groups

    /// Sees to it that what has gathered is carried out at the end of this turn of the loop.
    func setNeedsFlush() {
        guard !flushScheduled, host != nil else { return }
        flushScheduled = true
        eventLoop.execute { [self] in
            assumeIsolated {
                $0.flushScheduled = false
                // Timers and other threads may ask for one flush after the other.
                if $0.goesOnAfterOthers, $0.clock.turns.isOverdue(now: $0.clock.nanoseconds) { return }
                $0.flush()
            }
        }
    }

    private func flush() {
        guard let host, !isFlushing else { return }
        isFlushing = true
        defer { isFlushing = false }
        for group in busyGroups { group.flush() }
        let began = clock.nanoseconds
        host.flush()
        clock.note(work: clock.nanoseconds &- began) { "to replicate and apply what was written" }
        busyGroups.removeAll { group in
            group.isListed = !group.isIdle
            return group.isIdle
        }
        // What the host applied may have answers to give and writes to propose.
        guard host.hasMore || busyGroups.contains(where: { $0.needsFlush }) else { return }
        // Those go at once, unless there is more than a turn has time for: sockets and timers first.
        if clock.isTurnOver { goOnAfterOthers() } else { setNeedsFlush() }
    }

    private func goOnAfterOthers() {
        guard !goesOnAfterOthers else { return }
        goesOnAfterOthers = true
        clock.turns.afterOthers { [self] in
            assumeIsolated {
                $0.goesOnAfterOthers = false
                $0.flush()
            }
        }
    }

    /// Has a group flushed at the end of each turn until it is idle again.
    private func list(_ group: DataGroup) {
        guard !group.isListed else { return }
        group.isListed = true
        busyGroups.append(group)
    }

    /// Raft messages or a piece of a snapshot, already known to be for groups of this loop or for all.
    func receive(_ frame: ArraySlice<UInt8>, from peer: NodeID, over channel: PeerChannel) {
        let now = clock.nanoseconds
        clock.turns.begin(now: now)
        if let error = host?.receive(frame: frame, from: peer, over: channel, now: now) {
            shared.logger.warning(
                "a peer's frame was refused", metadata: ["peer": "\(peer.rawValue)", "reason": "\(error)"])
        }
        clock.note(work: clock.nanoseconds &- now) { "a frame of \(frame.count) bytes from a peer" }
        setNeedsFlush()
    }

    func receive(_ messages: [PeerMessage]) {
        for message in messages { host?.receive(message, now: clock.nanoseconds) }
        setNeedsFlush()
    }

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
            try principal.require(request.operation.access, for: "\(request.operation)")
        } catch {
            return answer(.failure(.error(error)))
        }
        let owner = loops[Int(group.rawValue) % loops.count]
        owner.onLoop {
            $0.execute(request, in: group) { result in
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

    /// A connection to a peer broke; what was under way on it is lost.
    func peerDisconnected(_ peer: NodeID) {
        host?.peerDisconnected(peer)
        setNeedsFlush()
    }

    /// Carries out a request to a group's replica on this loop.
    func execute(
        _ request: GroupRequest, in group: GroupID, completion: @escaping (Result<GroupReply, GroupFailure>) -> Void
    ) {
        if !request.groups.isEmpty, let jointReader { return jointReader.execute(request, completion: completion) }
        guard let replica = groups[group] else {
            return completion(.failure(.unavailable("group \(group.rawValue) has no replica on this node")))
        }
        replica.execute(request, completion: completion)
        // Most reads are answered by now and leave nothing to do at the end of the turn.
        if replica.isDone(with: request) { return }
        list(replica)
        // Followers and disks can begin with what makes a log entry while the rest of the turn's requests are evaluated.
        if replica.hasFullEntry, !isFlushing { flush() } else { setNeedsFlush() }
    }

    /// What the replicas of some groups on this loop have, in their order, once all have come as far as they are to; nil when one has not in
    /// time, or is not here.
    func shares(
        of wanted: [(group: GroupID, through: Version)], deadline: UInt64, completion: @escaping ([GroupShare]?) -> Void
    ) {
        let gathering = Gathering<GroupShare>(count: wanted.count, completion: completion)
        for (place, (group, version)) in wanted.enumerated() {
            guard let replica = groups[group] else { return gathering.fail() }
            replica.share(through: version, deadline: deadline) { gathering.set(place, $0) }
            if !replica.isIdle { list(replica) }
        }
    }

    /// A batch of the log is on the disk.
    func logPersisted(_ batch: UInt64) {
        host?.logPersisted(batch)
        setNeedsFlush()
    }

    func leader(of group: GroupID) -> NodeID? { host?.leader(of: group) }
}

/// Ends the process at once: after a failed sync nothing that it believes about its disk may be acted upon.
func fatalExit() -> Never {
    exit(70)
}
