import CairnBSON
import CairnBase
import CairnControl
import CairnDatabase
import CairnDefects
import CairnFiles
import CairnProtocol
import CairnQuery
import CairnRaft
import CairnReplica
import CairnReplication
import CairnRouter
import CairnSimulator
import CairnStorage
import Logging

/// A node's process: the server's `NodeRuntime`, router and Raft host, on a simulated platform.
///
/// It has one loop with all groups of the node. The thread that writes the log is a state that events drive.
final class SimulatedProcess {
    unowned let machine: SimulatedMachine
    let simulation: Simulation
    private(set) var hasEnded = false

    private(set) var clock: ProcessClock!
    private(set) var router: Router!
    private(set) var gateway: SimulatedGateway!
    private(set) var host: GroupHost?
    private(set) var layout: ClusterLayout
    private(set) var levels: ClusterLevel
    /// The simulated nodes are of one build.
    var sharedIndexRules: String? = Collation.rulesVersion
    /// Holds this process, as its platform, until ``end()``.
    private var runtime: NodeRuntime?
    private let replicas = ReplicaTable()
    private var peers: [NodeID: PeerReport] = [:]
    private var sharedLog: SharedLog?
    private var writer: SimulatedLogWriter?
    private let folders: ReplicaFolders
    private let background = ManualBackgroundExecutor()
    private let readers = SimulatedReaders()
    private var isFlushScheduled = false

    init(machine: SimulatedMachine) {
        self.machine = machine
        simulation = machine.simulation
        layout = simulation.firstLayout
        levels = ClusterLevel(
            node: machine.id, known: Level.known.lowerBound...machine.newestLevel, level: simulation.plan.firstLevel,
            release: "test")
        folders = ReplicaFolders(in: "groups", machine.disk)
        clock = ProcessClock(process: self)
        gateway = SimulatedGateway(process: self)
    }

    var fatalFailure: String? { host?.failure?.description ?? writer?.failure }
    var node: NodeID { machine.id }
    var groups: [GroupID: DataGroup] { replicas.groups }

    /// Opens what the disk holds and starts the clock.
    func open() throws {
        readers.process = self
        machine.disk.use(nil)
        if simulation.plan.encrypts { try machine.disk.encrypt(masterByte: UInt8(node.rawValue)) }
        try folders.removeUnfinished()
        if try machine.disk.exists("layout") {
            layout = ClusterLayout(document: try Document(validating: try machine.disk.contents(of: "layout")))!
        }
        if try machine.disk.exists("level") {
            levels.rise(to: Level(rawValue: UInt16(try machine.disk.contents(of: "level", limit: 1)[0])))
        }
        let log = try SharedLog.open(directory: "raft", fileSystem: machine.disk, options: simulation.logOptions)
        sharedLog = log
        try folders.finishLeaving(log)
        let writer = SimulatedLogWriter(log: log, process: self)
        self.writer = writer
        let host = try GroupHost(
            node: node, log: log, sink: writer, transport: self, fileSystem: machine.disk, directory: folders.directory,
            options: simulation.hostOptions, seed: machine.random.next() | 1, now: clock.nanoseconds)
        host.onGroupFailure = { [unowned self] in simulation.trace("\(node): \($0)") }
        host.learnPeers(layout.nodes.map(\.id))
        self.host = host
        var random = machine.random.split()
        router = Router(
            layout: layout, gateway: gateway, clock: clock, options: simulation.routerOptions, random: { random.next() }
        )
        replicas.jointReader = JointReader(
            leaders: router, replicas: self, clock: clock, readers: simulation.plan.defersReads ? readers : nil)
        runtime = try NodeRuntime(
            controlSettings, platform: self, clock: clock, router: router, host: host, replicas: replicas,
            folders: folders)
        scheduleTick()
        scheduleSecond()
    }

    private var controlSettings: ControlSettings {
        var settings = ControlSettings(node: node)
        settings.startedAt = clock.nanoseconds
        settings.tickNanoseconds = simulation.secondNanoseconds
        if simulation.plan.membership { settings.lostAfterNanoseconds = 4 * simulation.secondNanoseconds }
        if simulation.plan.shardsBySize { settings.shardAtBytes = 1 }
        settings.protections = simulation.plan.protections
        return settings
    }

    /// Ends everything; what waits is told so.
    func end() {
        hasEnded = true
        runtime?.stop()
        runtime = nil
        replicas.removeAll()
        host = nil
        sharedLog = nil
        writer = nil
        background.discardAll()
        repeat { simulation.executor.drain() } while gateway.failAll() || clock.fireAll()
    }

    // MARK: Time

    /// Does `work` after a while, unless the process has ended by then; a paused one does it when it goes on.
    func schedule(after nanoseconds: UInt64, _ work: @escaping () -> Void) {
        simulation.schedule(after: nanoseconds) { [weak self] in self?.run(work) }
    }

    /// Does `work` now, or when the process goes on, and then whatever follows from it.
    func run(isRequest: Bool = false, _ work: @escaping () -> Void) {
        guard !hasEnded else { return }
        guard !machine.isPaused else {
            return machine.postpone(isRequest: isRequest) { [weak self] in self?.run(work) }
        }
        work()
        simulation.executor.drain()
        setNeedsFlush()
        checkInvariants()
        machine.settle()
    }

    /// After every step. A disk that has failed, or lost its power, ends the process wherever it stood.
    private func checkInvariants() {
        // A deliberate bug has to show as a broken promise; a trap would end the hunt for it.
        guard !hasEnded, fatalFailure == nil, simulation.defects == Defects() else { return }
        sharedLog?.checkInvariants()
        for group in replicas.groupsInOrder { group.checkInvariants() }
    }

    private func scheduleTick() {
        schedule(after: machine.clock.trueDuration(simulation.tickNanoseconds)) { [unowned self] in
            host?.tick(now: clock.nanoseconds)
            scheduleTick()
        }
    }

    private func scheduleSecond() {
        schedule(after: machine.clock.trueDuration(simulation.secondNanoseconds)) { [unowned self] in
            let hosted = replicas.groupsInOrder.map(\.group)
            router.tick()
            runtime?.tick()
            for group in hosted where groups[group] == nil {
                simulation.trace("\(node) gives up \(group)")
                simulation.safety.forget(group, on: node)
            }
            // Real nodes hear from each other every second too, when they compare their clocks.
            pingPeers()
            scheduleSecond()
        }
    }

    private func flush() {
        isFlushScheduled = false
        guard let host else { return }
        replicas.flushReplicas()
        let hasMore = replicas.flushHost(host)
        background.runAll()
        simulation.executor.drain()
        if hasMore { setNeedsFlush() }
        for group in replicas.groupsInOrder
        where !group.isListed && (group.pendingRequests > 0 || group.database.hasProposal) {
            simulation.fail("\(group.group) has work on \(node), and is not flushed before its next tick")
        }
        simulation.safety.check(host, of: node, replicas.groupsInOrder.map(\.group))
        checkInvariants()
        machine.settle()
    }

    // MARK: Traffic

    /// A frame from a peer. One that is refused breaks the connection.
    func receive(_ frame: [UInt8], from peer: NodeID, over channel: PeerChannel) {
        if host?.receive(frame: frame[...], from: peer, over: channel, now: clock.nanoseconds) != nil {
            host?.peerDisconnected(peer)
        }
    }

    func execute(
        _ request: GroupRequest, in group: GroupID, completion: @escaping (Result<GroupReply, GroupFailure>) -> Void
    ) {
        _ = replicas.execute(request, in: group, completion: completion)
        setNeedsFlush()
    }

    private func receivePing(offering offer: [UInt8], from peer: NodeID) {
        peers[peer] = PeerReport(
            lastHeard: clock.nanoseconds, indexRules: Collation.rulesVersion, protections: simulation.plan.protections)
        do { try levels.hear(LevelOffer(decoding: offer[...]), from: peer) } catch {
            simulation.fail("\(node) turns a peer away in the middle of an upgrade: \(error)")
        }
    }
}

extension SimulatedProcess: NodePlatform {
    func publish(_ newer: ClusterLayout) {
        guard !hasEnded, newer.version > layout.version else { return }
        do {
            try machine.disk.replace("layout", with: Array(newer.document.bytes))
        } catch { return simulation.trace("\(node) cannot write the layout: \(error)") }
        layout = newer
        simulation.trace("\(node) goes by layout \(newer.version)")
        router.adopt(newer)
        runtime?.adopt(newer)
    }

    func raiseLevel(to level: Level) throws {
        try machine.disk.replace("level", with: [UInt8(level.rawValue)])
        levels.rise(to: level)
    }

    func report(of peer: NodeID) -> PeerReport { peers[peer] ?? PeerReport() }

    func pingPeers() {
        guard !hasEnded else { return }
        let offer = levels.offer.encoded
        for peer in simulation.machines where peer !== machine && !simulation.network.isCut(from: node, to: peer.id) {
            simulation.schedule(after: machine.random.next() % 20_000_000) { [weak process = peer.process, node] in
                process?.run { process?.receivePing(offering: offer, from: node) }
            }
        }
    }

    func openReplica(
        of group: GroupID, isNew: Bool
    ) throws -> (replica: DataGroup, stateMachine: any ReplicatedStateMachine, isNewcomer: Bool) {
        let isNewcomer = try folders.prepare(group, isNew: isNew)
        var options = simulation.databaseOptions
        options.cursorSeed = machine.random.next()
        options.newestLevel = machine.newestLevel
        let (disk, background, engineOptions) = (machine.disk, background, simulation.engineOptions)
        let replica = try DataGroup(
            group: group, node: node, directory: folders.path(of: group), fileSystem: disk, clock: clock,
            readers: simulation.plan.defersReads ? readers : nil, options: simulation.groupOptions,
            databaseOptions: options
        ) { directory in
            try Engine.open(directory: directory, fileSystem: disk, options: engineOptions, background: background)
        }
        simulation.trace("\(node) opens \(group), applied \(replica.appliedIndex)")
        return (replica, ObservedGroup(replica, on: node, simulation: simulation), isNewcomer)
    }

    func setNeedsFlush() {
        guard !isFlushScheduled, !hasEnded else { return }
        isFlushScheduled = true
        simulation.schedule(after: 20_000) { [weak self] in
            guard let self, !hasEnded else { return }
            guard !machine.isPaused else { return machine.postpone { [weak self] in self?.flush() } }
            flush()
        }
    }

    func spawn(_ work: @escaping () async -> Void) { simulation.executor.start(work) }

    func log(_ level: Logger.Level, _ message: Logger.Message, _ metadata: Logger.Metadata) {
        simulation.trace("\(node): \(message) \(metadata.map { "\($0)=\($1)" }.sorted().joined(separator: " "))")
    }

    func reason(forLog error: any Error) -> String { "\(error)" }
}

extension SimulatedProcess: LocalReplicas {
    func shares(
        of wanted: [(group: GroupID, through: Version)], deadline: UInt64, completion: @escaping ([GroupShare]?) -> Void
    ) {
        replicas.shares(of: wanted, deadline: deadline, completion: completion)
        setNeedsFlush()
    }
}

extension SimulatedProcess: PeerTransport {
    func send(_ frame: [UInt8], to peer: NodeID, over channel: PeerChannel) {
        simulation.safety.observe(frame, from: node, to: peer, over: channel)
        simulation.network.carry(frame, from: node, to: peer, over: channel)
    }
}
