import CairnSecurity
import CairnBSON
import CairnQuery

/// Carries out the commands of clients: finds out which groups a command concerns, asks them, and puts their answers
/// together as MongoDB would have answered.
///
/// It holds no socket, clock or thread: groups are reached through a ``GroupGateway``, time through a ``RouterClock``.
/// One router serves all the connections of one event loop, whose commands interleave at every `await`; it is used by
/// nobody else, so its state needs no lock. Commands of one connection may overlap; a driver sends them one by one.
///
/// What a client never sees: a leader that moved, a group between two leaders (until the command's deadline), a
/// collection that changed its epoch or was dropped and made again. Each request is repeated only where a repetition
/// cannot act twice: reads, and writes that carry a ``SessionStamp``; every write carries one, the client's or the
/// router's own.
public final class Router {
    public private(set) var layout: ClusterLayout
    public private(set) var options: RouterOptions
    let caller: GroupCaller
    let clock: any RouterClock
    let random: () -> UInt64
    /// Where pipelines meet and long arguments are read, so that no other command of the loop waits for them; nil:
    /// here.
    let workers: (any ReaderPool)?
    /// Where pipelines that meet here put what does not fit into memory; nil makes that an error.
    public var spill: (any SpillStore)?

    /// What is known to the node that this router serves, if it serves one.
    public weak var reports: (any NodeReports)?

    /// Brings ``level`` up to date, for an owner that is not told when it rises.
    package var askForLevel: (() async -> Void)?

    var shardMap = ShardMap()
    var cursors = CursorTable()
    /// The last transaction of each session.
    var transactions: [SessionStamp: RouterTransaction] = [:]
    package var openSessions = OpenSessions()
    package internal(set) var transactionCounts = TransactionCounts()
    let barrier: ReadBarrier
    var snapshots = OpenSnapshots()
    let hub: ChangeHub
    var readMemory = ReadMemory()
    /// How far the index builds have come that commands of this router wait for.
    public internal(set) var indexBuilds = IndexBuildTable()
    var upkeep = CatalogUpkeep()
    var leases = CatalogLeaseWatch()
    private var objectIDs: ObjectIDGenerator

    /// - Parameter random: seeds ids of objects, cursors and sessions, which must differ between routers; unpredictable
    ///   in production, since whoever guesses a cursor's id could read it.
    public init(
        layout: ClusterLayout, gateway: any GroupGateway, clock: any RouterClock,
        options: RouterOptions = RouterOptions(), workers: (any ReaderPool)? = nil,
        random: @escaping () -> UInt64
    ) {
        self.layout = layout
        self.clock = clock
        self.options = options
        self.random = random
        self.workers = workers
        objectIDs = ObjectIDGenerator(seed: random())
        caller = GroupCaller(layout: layout, gateway: gateway, clock: clock, options: options, random: random)
        barrier = ReadBarrier(caller, clock, layout: layout)
        hub = ChangeHub(caller, clock, options, groups: layout.dataGroups)
    }

    /// Takes a newer layout; an older one is passed over.
    public func adopt(_ layout: ClusterLayout) {
        guard layout.version > self.layout.version else { return }
        self.layout = layout
        caller.adopt(layout)
        barrier.adopt(layout)
    }

    /// Changes after how long a cursor that nobody asks for is closed.
    public func setCursorTimeout(nanoseconds: UInt64) { options.cursorIdleNanoseconds = nanoseconds }

    /// Changes after how long a transaction is aborted.
    public func setTransactionLifetime(nanoseconds: UInt64) { options.transactionNanoseconds = nanoseconds }

    /// How many cursors clients hold open.
    public var openCursors: Int { cursors.count }

    /// Has the ids of the cursors say that this router is the one of that loop of its node; see ``place(ofCursor:)``.
    public func numberCursors(ofPlace place: Int) { cursors.place = place }

    /// The loop whose router has a cursor, if it is one of this node, by what its id says.
    public static func place(ofCursor id: Int64) -> Int { CursorTable.place(of: id) }

    /// Takes in that a client used a session, for whatever it was: its cursors stay open for its sake.
    public func noteUse(ofSession id: Binary) { cursors.noteUse(of: id, now: clock.nanoseconds) }

    /// Closes the cursors of sessions that have ended, or with nil those of all sessions.
    public func closeCursors(ofSessions ids: [Binary]?) { closeCursors(ofSessions: ids) { _ in true } }

    /// The same for the cursors of some users only.
    package func closeCursors(ofSessions ids: [Binary]?, where isMeant: (Account?) -> Bool) {
        closeAtGroups(cursors.remove(ofSessions: ids, where: isMeant))
    }

    /// The same for sessions that may be thousands.
    package func closeCursorsInTurns(ofSessions ids: [Binary]?, where isMeant: (Account?) -> Bool) async {
        var began = clock.nanoseconds
        for id in ids ?? cursors.sessionIDs {
            closeCursors(ofSessions: [id], where: isMeant)
            // Not `makeWay`: sessions end also when the command that asked for it is cancelled.
            if clock.nanoseconds &- began > options.turnNanoseconds {
                await clock.waitForOthers()
                began = clock.nanoseconds
            }
        }
    }

    /// Puts requests that are for nodes, and not for groups, to all nodes but the router's own.
    ///
    /// - Parameter purpose: what they are to do, for messages.
    /// - Throws: code 6 when one has not answered; the others have had all requests then.
    package func askOtherNodes(_ requests: [GroupRequest], to purpose: String) async throws(QueryError) {
        var nodes = layout.nodes.filter { $0.id != caller.ownNode && $0.state != .lost && !$0.isAwaited }.map(\.id)
        guard !nodes.isEmpty else { return }
        try await require(.safeguards, for: "requests to \(purpose) on other nodes")
        var silent: [NodeID] = []
        for request in requests {
            let results = await caller.ask(nodes.map { Question(.meta, request, at: $0) }, ownStep)
            silent += zip(nodes, results).filter { (try? $1.get()) == nil }.map(\.0)
            nodes.removeAll(where: silent.contains)
        }
        guard !silent.isEmpty else { return }
        let names = silent.map { "node \($0.rawValue)" }.joined(separator: ", ")
        throw QueryError(.hostUnreachable, "no answer from \(names) when asked to \(purpose); all others have done it")
    }

    /// Ends the cursors and transactions that were begun with an account that does not hold any more.
    package func endWork(where isVoid: (Account) -> Bool) {
        abortTransactions(where: isVoid)
        closeAtGroups(cursors.remove(where: isVoid))
    }

    /// The cursors that wait for their clients, in the shape of `$currentOp` with `idleCursors`.
    public func idleCursors(host: String) -> [Document] {
        cursors.ids.sorted().compactMap { cursors.idleDocument(of: $0, host: host) }
    }

    /// The same for a loop on which others wait.
    package func idleCursorsInTurns(host: String) async -> [Document] {
        await clock.compactMapInTurns(cursors.ids.sorted()) { cursors.idleDocument(of: $0, host: host) }
    }

    /// Whether ``run(_:)`` knows the command, so that the server's own table need not.
    public static func handles(_ commandName: String) -> Bool { RoutedCommand.named(commandName) != nil }

    /// Carries out a command and returns the whole reply: `ok: 1`, or `ok: 0` with MongoDB's code and a sentence.
    public func run(_ command: ClientCommand) async -> Document {
        var command = command
        if command.session != nil {
            if let owner = command.sessionOwner.take() { command.session = stamp(of: command, by: owner) }
            if command.body["autocommit"] != nil { return await runIsolated(command) }
            do { try await endTransaction(before: command) } catch { return Router.errorReply(error) }
        }
        switch await runSingle(command) {
        case .reply(let reply)?: return owned(reply, by: command)
        case .startOver(let again)?: return await carryOut(again, in: nil)
        case nil: return command.isIsolated ? await runIsolated(command) : await carryOut(command, in: nil)
        }
    }

    /// The long way of a command.
    func carryOut(_ command: ClientCommand, in transaction: RouterTransaction?) async -> Document {
        var command = command
        do throws(QueryError) {
            guard let declaration = command.declaration else {
                throw QueryError(.commandNotFound, "no such command: '\(command.name)'")
            }
            let specification = declaration.specification
            command.context = try context(of: command, specification)
            command.context.transaction = transaction
            if specification.effect == .writes, transaction == nil { command.context.operationTime = OperationTime() }
            try Router.admit(command, specification)
            do throws(QueryError) {
                let answer = try await declaration.run(self, command)
                return owned(reply(answer, changedAt: command.context.operationTime?.version), by: command)
            } catch  where error.code == .commandNotSupportedOnView && specification.traits.contains(.readsViews) {
                // What the router took for a collection has become a view: it knows now.
                return owned(try await declaration.run(self, command), by: command)
            }
        } catch {
            return Router.reply(to: command, failingWith: error)
        }
    }

    /// Notes whose the cursor is that a reply gives out, if it does.
    private func owned(_ reply: Document, by command: ClientCommand) -> Document {
        if cursors.hasUnclaimed {
            cursors.claim(
                reply, of: command, now: clock.nanoseconds, wallMilliseconds: clock.wallMilliseconds)
        }
        return reply
    }

    func context(
        of command: ClientCommand, _ specification: CommandSpecification
    ) throws(QueryError) -> CommandContext {
        let deadline = if let given = command.deadline { given } else { try deadline(of: command, specification) }
        let isLimited = command.body["maxTimeMS"]?.isTruthy == true
        return CommandContext(
            deadline: deadline, limit: isLimited ? deadline : nil, session: command.session, account: command.account)
    }

    /// When to give up a command that is about to begin.
    private func deadline(of command: ClientCommand, _ specification: CommandSpecification) throws(QueryError) -> UInt64
    {
        let now = clock.nanoseconds
        if let limit = try command.body.count("maxTimeMS"), limit > 0, specification.timeLimit != .awaitsData {
            return now &+ UInt64(limit) &* 1_000_000
        }
        guard specification.timeLimit == .usual else { return .max }
        return now + options.commandNanoseconds + UInt64(command.statementCount) * options.statementNanoseconds
            + UInt64(command.byteCount) * options.byteNanoseconds
    }

    private static func admit(_ command: ClientCommand, _ specification: CommandSpecification) throws(QueryError) {
        try specification.check(database: command.database)
        guard let collection = specification.collection(of: command.body) else { return }
        let namespace = Namespace(trusted: command.database, collection)
        try Router.refuseAbsent(namespace)
        if specification.effect == .writes, collection == Router.systemProfile || Router.showsUsers(namespace) {
            throw QueryError(.invalidNamespace, "cannot write to '\(namespace)'")
        }
    }

    /// To be called about once a second: closes cursors that nobody asks for any more, and those of sessions that have
    /// expired, and aborts transactions whose time is over.
    public func tick() {
        expireTransactions()
        keepTransactions()
        keepSnapshots()
        hub.tick()
        let (now, idle) = (clock.nanoseconds, options.cursorIdleNanoseconds)
        closeAtGroups(cursors.removeForgotten(now: now, queryBytesMax: options.cursorQueryBytesMax))
        clock.forEachInTurns(cursors.ids) { [weak self] id in
            if let cursor = self?.cursors.removeIfIdle(id, now: now, after: idle) { self?.closeAtGroups(cursor) }
        }
    }

    func makeObjectID() -> ObjectID {
        objectIDs.next(seconds: UInt32(truncatingIfNeeded: clock.wallMilliseconds / 1000))
    }
}

extension Router: GroupLeaders {
    public var groupCount: Int { layout.groups.count }

    public func ask(
        leaderOf group: GroupID, _ request: GroupRequest, deadline: UInt64,
        completion: @escaping (Result<GroupReply, GroupFailure>) -> Void
    ) {
        caller.start(Question(group, request), CommandContext(deadline: deadline), completion: completion)
    }
}
