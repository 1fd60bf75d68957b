public import CairnBSON
import CairnProtocol
import CairnRouter
import CairnScheduling
import CairnWire
public import NIOCore
import NIOPosix
import Synchronization

/// A client that routes for itself: it learns the cluster from any of its nodes, keeps the shard map, and sends each
/// operation straight to the leader that owns the key.
///
/// ```swift
/// let client = try await CairnClient.connect(to: "mongodb://127.0.0.1:27017/")
/// let stones = client.database("hill").collection("stones", of: Stone.self)
/// try await stones.insertOne(Stone(_id: 1, weight: 12))
/// for try await stone in stones.find(["weight": ["$gt": 10]]) { print(stone) }
/// ```
///
/// Operations that a change of leaders interrupts are repeated until their deadline; a write is applied once however often
/// it is sent. May be used from any task; one client serves many.
///
/// A request to a group passes by the checks of a user's rights. So a client that logs in routes for itself only with
/// the role `__system`, and otherwise sends its commands to a node's router.
public final class CairnClient: Sendable {
    let core: RoutingCore
    private let isClosed = Atomic(false)
    /// For the view that a ``Transaction`` has of a client: that client, and what all commands belong to.
    private let scope: (client: CairnClient, transaction: TransactionAttempt)?
    /// The threads, when they are the client's own.
    private let eventLoops: MultiThreadedEventLoopGroup?

    private init(
        core: RoutingCore, eventLoops: MultiThreadedEventLoopGroup?,
        scope: (client: CairnClient, transaction: TransactionAttempt)? = nil
    ) {
        self.scope = scope
        self.core = core
        self.eventLoops = eventLoops
    }

    /// Learns the cluster from the first of the hosts that answers.
    ///
    /// - Throws: ``ClientError`` with code `badAddress` or `unreachable`, or `server` when the login is refused.
    public static func connect(to address: String) async throws(ClientError) -> CairnClient {
        try await connect(through: try ConnectionString(address))
    }

    /// - Parameter asDriver: whether to send all commands to a node's router, at the hosts that are named before any
    ///   other. That also works where the nodes' own addresses cannot be reached, as from outside their containers.
    package static func connect(through hosts: ConnectionString, asDriver: Bool = false) async throws(ClientError)
        -> CairnClient
    {
        let eventLoops = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let eventLoop = eventLoops.next()
        do throws(ClientError) {
            let (layout, level, mayRoute) = try await ClusterDiscovery.entrance(hosts, on: eventLoop)
            let core = RoutingCore(
                eventLoop: eventLoop, credentials: hosts.credentials, mayRoute: mayRoute && !asDriver,
                entrances: asDriver ? hosts.addresses : [])
            await core.start(layout: layout, level: level)
            return CairnClient(core: core, eventLoops: eventLoops)
        } catch {
            try? await eventLoops.shutdownGracefully()
            throw error
        }
    }

    /// Another client of the same cluster on the same event loop, with connections of its own.
    public func sibling() async throws(ClientError) -> CairnClient {
        guard let layout = await core.layout else { throw ClientError(.closed, "the client is closed") }
        let other = RoutingCore(eventLoop: core.eventLoop, credentials: core.credentials, mayRoute: core.relay == nil)
        await other.start(layout: layout, level: await core.level)
        return CairnClient(core: other, eventLoops: nil)
    }

    /// The client addresses of all nodes, `HOST:PORT`.
    public func nodeAddresses() async throws(ClientError) -> [String] {
        guard let layout = await core.layout else { throw ClientError(.closed, "the client is closed") }
        return layout.nodes.map(\.clientAddress)
    }

    /// The event loop on which the client and its connections live.
    public var eventLoop: any EventLoop { core.eventLoop }

    /// A handle on a database; it need not exist.
    public func database(_ name: String) -> ClientDatabase { ClientDatabase(client: self, name: name) }

    /// Runs a command and returns its whole reply.
    ///
    /// - Parameter timeout: how long the command may take, elections included; nil means 15 seconds.
    /// - Throws: ``ClientError`` when the reply has `ok: 0` or statements failed; `CancellationError` is thrown as
    ///   ``ClientError/Code/closed``.
    @discardableResult
    public func run(
        _ command: Document, sequences: [(name: String, documents: [Document])] = [], in database: String,
        timeout: Duration? = nil
    ) async throws(ClientError) -> Document {
        if let (client, transaction) = scope {
            return try await transaction.run(command, sequences: sequences, in: database, timeout: timeout, by: client)
        }
        // The core lives on an event loop that ends with the client: nothing may be sent there afterwards.
        guard !isClosed.load(ordering: .acquiring) else { throw ClientError(.closed, "the client is closed") }
        let reply = try await core.run(command, sequences: sequences, in: database, timeout: timeout)
        if let error = ClientError.inside(reply) { throw error }
        return reply
    }

    func within(_ transaction: TransactionAttempt) -> CairnClient {
        CairnClient(core: core, eventLoops: nil, scope: (self, transaction))
    }

    /// The node that is to carry a transaction through which begins with that command.
    func node(for command: Document, in database: String) async throws(ClientError) -> String {
        guard !isClosed.load(ordering: .acquiring) else { throw ClientError(.closed, "the client is closed") }
        if let leader = await core.leader(of: command.first?.value, in: database) { return leader }
        return await core.routers.usual(of: try await nodeAddresses())
    }

    /// Sends a command to one node's router, once.
    func relay(
        _ command: Document, sequences: [(name: String, documents: [Document])], in database: String, to node: String,
        timeout: Duration?
    ) async throws(ClientError) -> Document {
        guard !isClosed.load(ordering: .acquiring) else { throw ClientError(.closed, "the client is closed") }
        return try await core.run(command, sequences: sequences, in: database, timeout: timeout, at: node)
    }

    /// Runs a command and calls back, for programs that keep many operations under way from one thread: a command about
    /// one document that its `_id` names costs no task and no wait. To be called on the client's event loop.
    ///
    /// - Parameter answer: called once, on the client's event loop, perhaps before this returns.
    package func send(
        _ command: Document, sequences: [(name: String, documents: [Document])] = [], in database: String,
        answer: @escaping @Sendable (Result<Document, ClientError>) -> Void
    ) {
        guard !isClosed.load(ordering: .acquiring) else {
            return answer(.failure(ClientError(.closed, "the client is closed")))
        }
        core.assumeIsolated { core in
            core.send(command, sequences: sequences, in: database) { result in
                answer(
                    result.flatMap { reply in ClientError.inside(reply).map { .failure($0) } ?? .success(reply) })
            }
        }
    }

    /// The executor of the client's event loop. An actor that shares it calls the client without a change of threads, which
    /// costs more than the client's own work.
    public var executor: any SerialExecutor { core.eventLoop.executor }

    /// Ends all connections; operations under way fail.
    public func close() async {
        guard !isClosed.exchange(true, ordering: .acquiringAndReleasing) else { return }
        await core.close()
        try? await eventLoops?.shutdownGracefully()
    }
}

/// The part of a client that lives on its event loop.
actor RoutingCore: LoopActor {
    nonisolated let eventLoop: any EventLoop
    nonisolated var unownedExecutor: UnownedSerialExecutor { unsafe eventLoop.executor.asUnownedSerialExecutor() }

    nonisolated let credentials: Credentials?
    /// Carries all commands of a user who may not route for itself.
    nonisolated let relay: Relay?
    /// Carries transactions, which are always a node's to carry through.
    nonisolated let routers: Relay
    nonisolated let sessions = SessionPool()
    /// Addresses that the relay tries before those of the layout. With them it needs no news of the layout.
    private let entrances: [String]
    private var isWatching = false

    private let clock: ClientClock
    private let tasks: EventLoopTaskExecutor
    private var router: Router?
    private var gateway: ClusterGateway?
    private var seconds: RepeatedTask?
    private(set) var layout: ClusterLayout?
    private static let secondsBetweenPolls = 5
    private var secondsUntilPoll = secondsBetweenPolls
    /// Limits the polls that operations cause when they are sent to a node that the client does not know.
    private static let nanosecondsBetweenPolls: UInt64 = 50_000_000
    private var nextPollAt: UInt64 = 0
    private var nextProbeAt: UInt64 = 0
    /// Commands that have no reply yet.
    private var running = 0
    /// Resumed when the last running command has ended.
    private var drained: CheckedContinuation<Void, Never>?

    init(eventLoop: any EventLoop, credentials: Credentials?, mayRoute: Bool, entrances: [String] = []) {
        self.credentials = credentials
        self.entrances = entrances
        routers = Relay(
            credentials: credentials, sessions: sessions, eventLoop: eventLoop,
            place: entrances.isEmpty ? .random(in: 0..<1_000) : 0)
        relay = mayRoute ? nil : routers
        self.eventLoop = eventLoop
        clock = ClientClock(eventLoop: eventLoop)
        tasks = EventLoopTaskExecutor(eventLoop)
    }

    /// Where a collection lives that is in one group, once a command has been there.
    func home(of namespace: Namespace) -> CollectionHome? { router?.home(of: namespace) }

    /// The address of the node that leads a collection's one group, as far as is known: there no statement needs a hop.
    func leader(of collection: Value?, in database: String) -> String? {
        guard relay == nil, let collection, let name = collection.asString?.string,
            let namespace = try? Namespace(database: database, collection: name)
        else { return nil }
        if clock.nanoseconds >= nextProbeAt {
            // The router learns where leaders are by asking them.
            nextProbeAt = clock.nanoseconds + 250_000_000
            send(["find": collection, "filter": ["_id": .minKey], "limit": 1], sequences: [], in: database) { _ in }
        }
        return home(of: namespace).flatMap { home in layout?.nodes.first { $0.id == home.leader } }?.clientAddress
    }

    /// The cluster's level, as the router knows it; nil once the client is closed.
    var level: Level? { router?.level }

    func start(layout: ClusterLayout, level: Level?) {
        let gateway = ClusterGateway(layout: layout, credentials: credentials, eventLoop: eventLoop) { [weak self] in
            self?.assumeIsolated { $0.poll() }
        }
        self.gateway = gateway
        self.layout = layout
        router = Router(layout: layout, gateway: gateway, clock: clock) { UInt64.random(in: 0 ... .max) }
        router?.level = level ?? .first
        router?.caller.askForLevel = { [weak self] in await self?.refresh() }
        seconds = eventLoop.scheduleRepeatedTask(initialDelay: .seconds(1), delay: .seconds(1)) { [weak self] _ in
            self?.assumeIsolated { $0.everySecond() }
        }
    }

    private func everySecond() {
        router?.tick()
        secondsUntilPoll -= 1
        // A client with short and rare commands is hardly ever at work just now, and has to hear of a new level too.
        if secondsUntilPoll <= 0, running > 0 || isBelowNewestLevel { poll() }
        guard running > 0, !isWatching else { return }
        isWatching = true
        running += 1
        Task.immediate {
            await routers.watch()
            isWatching = false
            ended()
        }
    }

    /// Asks whether nodes have come or gone, unless that was asked a moment ago.
    private func poll() {
        guard entrances.isEmpty, clock.nanoseconds >= nextPollAt else { return }
        nextPollAt = .max
        running += 1
        Task.immediate(executorPreference: tasks) {
            await refresh()
            secondsUntilPoll = Self.secondsBetweenPolls
            nextPollAt = clock.nanoseconds + Self.nanosecondsBetweenPolls
            ended()
        }
    }

    private var isBelowNewestLevel: Bool { level.map { $0 < Level.known.upperBound } ?? false }

    /// Takes the layout and the level from a node. Neither goes back, although answers may overtake each other.
    private func refresh() async {
        guard let known = layout, let found = await ClusterDiscovery.poll(known, as: credentials, on: eventLoop),
            let router
        else { return }
        router.adopt(found.layout)
        layout = router.layout
        router.level = max(router.level, found.level ?? .first)
    }

    func run(
        _ command: Document, sequences: [(name: String, documents: [Document])], in database: String,
        timeout: Duration?,
        at node: String? = nil
    ) async throws(ClientError) -> Document {
        var (router, request) = try prepare(command, sequences: sequences, in: database)
        if Task.isCancelled { throw ClientError(.closed, "the operation was cancelled") }
        if let timeout {
            let parts = timeout.components
            let nanoseconds =
                UInt64(max(parts.seconds, 0)) * 1_000_000_000 + UInt64(max(parts.attoseconds, 0)) / 1_000_000_000
            request.deadline = clock.nanoseconds + nanoseconds
        }
        running += 1
        defer { ended() }
        if node != nil || relay != nil {
            let nodes = entrances + (layout?.nodes ?? []).map(\.clientAddress)
            return try await withTaskExecutorPreference(tasks) { () async throws(ClientError) in
                try await routers.run(request, nodes: nodes, timeout: timeout, at: node)
            }
        }
        guard request.declaration != nil else {
            return try await askNode(
                command.removing("$db").appending("$db", .text(database)), timeout: timeout ?? .seconds(15))
        }
        // Whoever calls: the waits of the router are over on this loop.
        return await withTaskExecutorPreference(tasks) { await router.run(request) }
    }

    /// For the commands that a node answers itself. Only one node gets it: some must not be carried out twice.
    private func askNode(_ command: Document, timeout: Duration) async throws(ClientError) -> Document {
        let addresses = (layout?.nodes ?? []).map(\.clientAddress)
        let node = try await ClusterDiscovery.firstAlive(of: addresses, as: credentials, on: eventLoop)
        return try await ClusterDiscovery.ask(node, command, on: eventLoop, timeout: TimeAmount(timeout))
    }

    /// As ``run(_:sequences:in:timeout:)``, with the usual time, for a caller that waits in no task.
    func send(
        _ command: Document, sequences: [(name: String, documents: [Document])], in database: String,
        answer: @escaping @Sendable (Result<Document, ClientError>) -> Void
    ) {
        let router: Router
        let request: ClientCommand
        do throws(ClientError) {
            (router, request) = try prepare(command, sequences: sequences, in: database)
        } catch {
            return answer(.failure(error))
        }
        guard relay == nil else {
            Task.immediate {
                do throws(ClientError) {
                    answer(.success(try await run(command, sequences: sequences, in: database, timeout: nil)))
                } catch {
                    answer(.failure(error))
                }
            }
            return
        }
        running += 1
        let isBegun = router.begin(request) { outcome in
            self.assumeIsolated { core in
                switch outcome {
                case .reply(let reply):
                    core.ended()
                    answer(.success(reply))
                case .startOver(let again): core.finish(again, answer)
                }
            }
        }
        if !isBegun { finish(request, answer) }
    }

    private func finish(_ request: ClientCommand, _ answer: @escaping @Sendable (Result<Document, ClientError>) -> Void)
    {
        Task.immediate(executorPreference: tasks) {
            defer { ended() }
            guard let router else { return answer(.failure(ClientError(.closed, "the client is closed"))) }
            answer(.success(await router.run(request)))
        }
    }

    private func prepare(
        _ command: Document, sequences: [(name: String, documents: [Document])], in database: String
    ) throws(ClientError) -> (Router, ClientCommand) {
        guard let router else { throw ClientError(.closed, "the client is closed") }
        guard let name = command.first?.name.string else { throw ClientError(.coding, "a command without a name") }
        return (router, ClientCommand(name: name, database: database, body: command, sequences: sequences))
    }

    private func ended() {
        running -= 1
        if running == 0 { drained?.resume() }
    }

    /// Ends what is under way, and returns once nothing needs the event loop any more.
    func close() async {
        seconds?.cancel()
        gateway?.close()
        router = nil
        await routers.close()
        guard running > 0 else { return }
        await withCheckedContinuation { waiter in
            // The last command may have ended on the way here.
            if running == 0 { waiter.resume() } else { drained = waiter }
        }
    }
}
