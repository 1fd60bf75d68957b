import CairnBSON
import CairnBase
import CairnControl
import CairnFiles
import CairnProtocol
import CairnRouter
import CairnScheduling
import Glibc
import NIOCore
import Synchronization

/// One event loop of a node: it reads its clients' sockets, answers them, and drives the timers of its parts.
///
/// The loop is this actor's executor, so whatever belongs to it is touched by one thread and needs no lock. The
/// state is in the parts. They are not `Sendable`, and their `async` methods run on the loop that calls them.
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
    nonisolated let tasks: EventLoopTaskExecutor
    nonisolated var unownedExecutor: UnownedSerialExecutor { unsafe eventLoop.executor.asUnownedSerialExecutor() }

    let clock: LoopClock
    let connections: ClientConnections
    let requestMemory: RequestMemory
    let replyMemory: ReplyMemory
    let replicas: HostedReplicas
    /// All loops of the node, this one included.
    private(set) var siblings: [NodeLoop] = []
    /// Made by ``start(siblings:makeGateway:)``, because its router needs the other loops and the peers.
    private(set) var dispatcher: CommandDispatcher!
    /// Nil on a router, and once the replicas are closed.
    private(set) var member: ClusterMember?
    private var freedMemory = FreedMemory()
    private var timers: [RepeatedTask] = []

    var router: Router { dispatcher.router }

    init(eventLoop: any EventLoop, index: Int, shared: NodeShared) {
        self.eventLoop = eventLoop
        self.index = index
        self.shared = shared
        tasks = EventLoopTaskExecutor(eventLoop) { LoopScheduler.runOrDefer(in: .tasks, $0) }
        let clock = LoopClock(eventLoop: eventLoop, histogram: iterations)
        let connections = ClientConnections(loop: index)
        (self.clock, self.connections) = (clock, connections)
        requestMemory = RequestMemory(shared)
        replyMemory = ReplyMemory(shared, connections, clock)
        replicas = HostedReplicas(eventLoop: eventLoop, clock: clock, shared: shared)
    }

    // MARK: - Life

    func start(siblings: [NodeLoop], makeGateway: @Sendable (isolated NodeLoop) -> any GroupGateway) {
        self.siblings = siblings
        clock.afterWork = { [unowned replicas] in replicas.setNeedsFlush() }
        var options = RouterOptions()
        options.queryMemory = shared.queryMemory
        options.stageMemory = shared.stageMemory
        options.shardAtBytes = UInt64(shared.configuration.spreadAtBytes)
        options.isDataEncrypted = shared.configuration.encryption != nil
        let router = Router(
            layout: shared.layout, gateway: makeGateway(self), clock: clock, options: options,
            workers: LoopWorkers(shared.workers, eventLoop: eventLoop, clock: clock)
        ) { UInt64.random(in: 0 ... .max) }
        router.transactions.openSessions = openSessions
        dispatcher = CommandDispatcher(router, shared, connections, clock, loops: siblings, index: index)
        every(.seconds(1)) { $0.everySecond() }
    }

    /// Only on the node's first loop, which reads the users for all.
    func watchUsers() {
        if shared.users.mode != .off { every(NodeUsers.readInterval) { $0.dispatcher.users.beginReading() } }
    }

    /// Opens the replicas that live on this loop and starts their clock.
    ///
    /// - Throws: what keeps a replica from being opened.
    func host(in storage: NodeStorage, peers: PeerNetwork) throws {
        member = try ClusterMember(on: self, storage: storage, peers: peers)
        every(.milliseconds(Int64(max(shared.configuration.heartbeatMilliseconds / 2, 5)))) { loop in
            let now = loop.clock.nanoseconds
            loop.tickedAt.store(now, ordering: .relaxed)
            loop.replicas.tick(now: now)
        }
    }

    /// Tells the loop's scheduler when iterations end, and logs long ones.
    func observeIterations(with observer: LoopScheduler.Observer) {
        FileReaper.relieveThisThread()
        observer.observe(clock.scheduler)
        let log = LongIterationLog(connections, shared)
        clock.scheduler.monitor.thresholdNanoseconds = log.thresholdNanoseconds
        clock.scheduler.monitor.onLongIteration = log.report
    }

    func stop() {
        for timer in timers { timer.cancel() }
        tickedAt.store(.max, ordering: .relaxed)
        for connection in connections.all { connection.channel.close(promise: nil) }
    }

    /// Closes the tablets; nothing may use them afterwards.
    func closeGroups() {
        // To write their memtables out holds nobody up: no port is open any more.
        clock.scheduler.monitor.onLongIteration = { _ in }
        replicas.close()
        member.take()?.runtime.stop()
    }

    private func every(_ interval: TimeAmount, _ work: @escaping @Sendable (isolated NodeLoop) -> Void) {
        timers.append(
            eventLoop.scheduleRepeatedTask(initialDelay: interval, delay: interval) { [weak self] _ in
                self?.assumeIsolated(work)
            })
    }

    private func everySecond() {
        requestMemory.closeStalledSenders()
        replyMemory.everySecond()
        LoginTimeout.enforce(on: connections, shared)
        dispatcher.everySecond()
        if index == 0 { member?.peers.compareClocks() }
        replicas.host?.declinesOffices = shared.clock.isSkewed
        member?.runtime.tick()
        reviewPrimary()
        guard index == 0 else { return }
        member?.storage.everySecond()
        freedMemory.everySecond(
            heldByStorage: member?.storage.heldBytes ?? 0, heldByQueries: shared.queryMemory.heldBytes)
    }

    /// Tells drivers who leads the meta group, if the node is in a ``ReplicaSet`` and that group lives on this loop.
    func reviewPrimary() {
        guard shared.topology.setName != nil, siblings.home(of: .meta) === self else { return }
        let (leader, term) = (replicas.host?.leader(of: .meta), replicas.host?.status(of: .meta)?.term.rawValue)
        shared.topology.change(on: siblings) { state in
            (state.primary, state.layoutVersion) = (leader, shared.layout.version)
            // The terms of an election that goes on are no news.
            if leader != nil, let term { state.term = term }
        }
    }

    /// Goes by a newer layout on this loop; the network has it already.
    func adopt(_ layout: ClusterLayout) {
        router.adopt(layout)
        member?.adopt(layout)
    }

    // MARK: - Getting onto the loop

    /// Runs `work` on this loop: at once when the caller is on it.
    nonisolated func onLoop(_ work: @escaping @Sendable (isolated NodeLoop) -> Void) {
        if eventLoop.inEventLoop { assumeIsolated(work) } else { eventLoop.execute { [self] in assumeIsolated(work) } }
    }

    /// Runs `work` in a new task of this loop, which nobody cancels.
    nonisolated func spawn(_ work: @escaping @Sendable (isolated NodeLoop) async -> Void) {
        onLoop { loop in Task.immediate(executorPreference: loop.tasks) { await work(loop) } }
    }

    /// Runs `work` in the caller's task, which like its children stays on this loop's thread meanwhile.
    nonisolated func perform<Result: Sendable>(
        _ work: @Sendable (isolated NodeLoop) async throws -> Result
    ) async rethrows -> Result {
        try await withTaskExecutorPreference(tasks) { try await work(self) }
    }
}

/// Ends the process at once: after a failed sync nothing that it believes about its disk may be acted upon.
func fatalExit() -> Never {
    // Several threads may get here together. A second `exit` would not wait for the handlers that the first one runs.
    NodeLog.current.drain()
    _exit(70)
}
