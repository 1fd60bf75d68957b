import CairnBSON
import CairnBase
import CairnDatabase
import CairnDefects
import CairnFiles
import CairnProtocol
import CairnQuery
import CairnRaft
import CairnReplication
import CairnScheduling
import CairnStorage

/// One replica of one group: the database under the log, and the requests that wait for it.
///
/// A **read** is evaluated at once when the leader's lease is valid and everything it must see is applied, and its
/// answer given before ``execute(_:completion:)`` returns; otherwise leadership is confirmed by a round of messages
/// first. What is not in memory, or takes long, is offloaded to `Workers`.
///
/// A **write** is evaluated at once against the tip. All writes of an iteration of the loop become one log entry, and
/// so do all that arrive while ``DataGroupOptions/entriesInFlight`` entries are on their way. An answer is held back
/// until the entry that it rests on has been applied here, so after a majority has it on disk. When the role is lost
/// before, the outcome is unknown and the answer says so (`.unavailable`).
///
/// Its shell calls, on the group's loop: ``execute(_:completion:)`` for each request, and ``tick()`` about once a
/// second. After these, and after each timer and each completion of a worker, it calls ``flush()`` and then the host's
/// `flush()` unless the group ``isIdle``, and both again while ``needsFlush`` says so. Answers are never given from
/// within the host.
///
/// The meta group is one of these too: its catalog is documents (see `Router`).
///
/// - Note: not `Sendable`; everything happens on the loop that the group lives on.
public final class DataGroup {
    public let group: GroupID
    /// The replica's database; for `inspect`, metrics and tests. Writes go through ``execute(_:completion:)``.
    public let database: GroupDatabase
    /// Whether all nodes have this one's rules for indexes, as its owner knows. Routers ask the meta group.
    public var nodesShareRules = true
    /// The cluster's level, as its owner knows. A leader records it in the group's log with its next ``tick()``.
    public var clusterLevel = Level.first
    /// For the shell's use: whether this group is among those that it flushes.
    public var isListed = false
    /// Hears whom the replica takes for the leader, whenever its role changes.
    package var onLeaderChange: ((NodeID?) -> Void)?

    let context: ReplicaContext
    let tablet: TabletStore
    let unpacker: EntryUnpacker
    let proposer: Proposer
    let runner: RequestRunner
    private let intake: RequestIntake
    private let tails: TailReads
    private let streams: ChangeStreamReads
    private let documentExpiry: DocumentExpiry
    private let sessionExpiry: SessionExpiry
    private let indexBuilds: IndexBuildRecovery
    private let changeLog: ChangeLogUpkeep
    /// True if followers are to hear at once of the commit of what the next flush proposes.
    private var announcesCommits = false

    /// Opens the replica's tablet, which is made when it is not there.
    ///
    /// - Parameters:
    ///   - directory: the group's own, which holds the tablet in a directory of its own (``TabletDirectory``).
    ///   - readers: where work is offloaded; without, the loop does it.
    ///   - options: ``GroupDatabaseOptions/cursorSeed`` of `databaseOptions` must be random.
    ///   - backgroundThrottle: one for all groups of a loop.
    ///   - openEngine: opens the tablet in the directory it is given; called again after a snapshot was installed.
    /// - Throws: what the engine or the file system say, unless it is that the tablet is damaged (``damage``).
    public init(
        group: GroupID, node: NodeID, directory: String, fileSystem: any FileSystem, clock: any Scheduler,
        readers: (any Workers)? = nil, options: DataGroupOptions = DataGroupOptions(),
        databaseOptions: GroupDatabaseOptions = GroupDatabaseOptions(),
        backgroundThrottle: BackgroundThrottle = BackgroundThrottle(),
        openEngine: @escaping (String) throws -> Engine
    ) throws {
        self.group = group
        tablet = try TabletStore(
            group: group, directory: directory, fileSystem: fileSystem, options: databaseOptions, openEngine: openEngine
        )
        database = tablet.database
        context = ReplicaContext(
            group: group, node: node, options: options, database: database, clock: clock, workers: readers)
        unpacker = EntryUnpacker(context)
        let largeWrites = LargeWrites(context)
        proposer = Proposer(context, largeWrites)
        runner = RequestRunner(context, proposer, largeWrites, backgroundThrottle)
        intake = RequestIntake(context, runner, largeWrites, backgroundThrottle)
        tails = TailReads(context, intake)
        streams = ChangeStreamReads(context, intake)
        documentExpiry = DocumentExpiry(context, intake)
        sessionExpiry = SessionExpiry(context, intake)
        indexBuilds = IndexBuildRecovery(context, intake)
        changeLog = ChangeLogUpkeep(context, intake, runner)
    }

    /// The path at which a group's tablet is opened, for shells that open it ahead of the group; nil when that would be
    /// a damaged one.
    ///
    /// - Parameter directory: the group's own, which is made when it is not there.
    public static func tablet(in directory: String, _ fileSystem: any FileSystem) throws -> String? {
        let tablet = try TabletDirectory.current(in: directory, fileSystem)
        return try TabletDirectory.notedDamage(in: directory, fileSystem) == nil ? tablet : nil
    }

    /// Tells the group who hosts it; once, after the host has it.
    public func attach(_ consensus: any GroupConsensus) { context.consensus = consensus }

    public var role: ReplicaRole { context.role }

    // MARK: - Requests

    /// Starts a request. `completion` is called exactly once, before this returns or later on the group's loop.
    public func execute(_ request: GroupRequest, completion: @escaping (Result<GroupReply, GroupFailure>) -> Void) {
        guard request.groups.isEmpty else {
            return completion(.failure(.unavailable("this node does not read several groups together")))
        }
        if request.transaction != nil || request.operation == .record, database.level < clusterLevel {
            database.record(clusterLevel)
        }
        switch request.operation {
        case .find: return tails.find(request, completion)
        case .events: return streams.events(request, completion)
        case .backfill: return streams.backfill(request, completion)
        case .members: return completion(members())
        case .interrupt:
            let wasFound = InterruptBody(request.body).token.map(runner.interrupt) ?? false
            return completion(.success(InterruptBody.reply(wasFound: wasFound)))
        case .buildIndex: indexBuilds.noteStep(request)
        // Whoever asks is about to read followers, and waits until they have applied what the answer names.
        case .closeVersion where role.isLeader: announcesCommits = true
        default: break
        }
        intake.start(request, completion: completion)
    }

    /// Who takes part in the group, and how far its leader has come.
    private func members() -> Result<GroupReply, GroupFailure> {
        guard role.isLeader, let consensus = context.consensus else { return .failure(context.redirect()) }
        let configuration = consensus.configuration(of: group)
        let reply = MembersReply(
            nodes: configuration?.members ?? [], voters: configuration?.voters ?? [],
            sharedRules: nodesShareRules ? Collation.rulesVersion : nil, appliedIndex: database.appliedIndex)
        return .success(GroupReply(reply))
    }

    /// Gives this replica's part of a joint read (``JointReader``), whether it leads or not, once it has applied
    /// everything up to `version`: before this returns, in a later ``flush()``, or, as nil, when it is too late.
    public func share(through version: Version, deadline: UInt64, completion: @escaping (GroupShare?) -> Void) {
        guard database.appliedVersion < version, !context.options.defects.contains(.shareWhileBehind) else {
            return completion(database.share)
        }
        context.watches.add(
            deadline: deadline, needsLeader: false, isMet: { [database] in database.appliedVersion >= version },
            resume: { [database] ending in completion(ending == .met ? database.share : nil) })
    }

    // MARK: - Flushing

    /// Whether nothing is under way here, so that no ``flush()`` is needed until the next ``execute(_:completion:)``.
    public var isIdle: Bool {
        pendingRequests == 0 && context.deliveries.isEmpty && proposer.isIdle && context.watches.count == 0
            && database.transactions?.hasEnded != true && intake.isIdle
    }

    /// Whether neither this group nor its log has anything left to do for a request that was given to
    /// ``execute(_:completion:)``. Where this replica does not lead, the log may look for who does.
    public func isDone(with request: GroupRequest) -> Bool {
        !request.operation.isWrite && request.operation != .closeVersion && role.isLeader && isIdle
    }

    /// Whether ``flush()`` would get anything done now. Ask again after the host's flush: it applies what lets others
    /// go on.
    public var needsFlush: Bool { !context.deliveries.isEmpty || proposer.canPropose || runner.hasRunnable }

    /// Whether what was written since the last entry makes a whole one, which need not wait for more and may go now.
    public var hasFullEntry: Bool { proposer.isBatchFull && proposer.canPropose }

    /// Gives the answers that may go, evaluates what waited, and proposes what was written.
    public func flush() {
        // The log may have refused an entry while nothing was under way whose end could be waited for.
        proposer.beginTipIfReady()
        repeat {
            context.deliveries.runSlice()
            runner.runQueued()
            proposer.propose()
            // A delivery may lead to the next one for long: a pass over thousands of indexes in which nothing expires.
        } while !context.deliveries.isEmpty && !context.clock.isSliceSpent
        if exchange(&announcesCommits, with: false) { context.consensus?.announceCommits(of: group) }
    }

    // MARK: - Upkeep

    /// To be called about once a second: ends what has waited or been idle too long, and starts the upkeep.
    public func tick() {
        let now = context.clock.context
        database.closeIdleCursors(now)
        runner.freeClosedCursors()
        if let free = database.takeFreeingOfTables() { context.workers?.submit(.bulk, free) {} }
        database.checkBackgroundWork()
        database.reclaimSpace(now)
        database.transactions?.expire(now)
        context.watches.endLate(at: context.clock.nanoseconds)
        Responder(context).dismissOverdue()
        documentExpiry.tick()
        indexBuilds.tick()
        if case .ample? = context.consensus?.room(for: group) {
            if database.level < clusterLevel { database.record(clusterLevel) }
            if database.hasOrphanedPieces { database.discardOrphanedPieces() }
        }
        changeLog.tick()
        sessionExpiry.tick()
    }

    /// Changes the time between two passes over the TTL indexes, the one that is being waited for included.
    public func setExpirySleep(seconds: Int) { documentExpiry.setSleep(seconds: seconds) }

    /// To be called when the shell has given the replica up. It gets no tick and no flush any more, so whoever waits
    /// here would wait for ever.
    public func dismissAll() {
        context.watches.endLate(at: .max)
        repeat {
            context.deliveries.runAll()
            context.deferredReads.dismissAll(.unavailable("the replica of group \(group.rawValue) was closed"))
        } while !context.deliveries.isEmpty
    }

    /// Closes the tablet; the replica is not used after that.
    public func close() throws {
        proposer.endTip(.shuttingDown)
        unpacker.removeAll()
        // Threads that read for nobody any more would keep the node from its end.
        runner.running.interruptAll()
        stepDown()
        dismissAll()
        try database.engine.close()
    }

    // MARK: - Reports

    /// Requests that have no answer yet.
    public var pendingRequests: Int { context.queues.count }

    /// The version of the oldest record of changes, as of this leader's last look; nil without one.
    public var oldestChange: Version? { database.isLeading ? changeLog.oldest : nil }

    /// The transaction recovery that this leader needs a router for. To be asked about once a second.
    public var recovery: TransactionRecovery {
        database.transactions?.recovery(context.clock.context) ?? TransactionRecovery(overdue: [], participants: [])
    }

    /// The transactions that this leader holds something of, and the requests that wait for each.
    public var transactions: [(status: TransactionStatus, waiting: [GroupRequest])] {
        (database.transactions?.statuses(in: database.catalog, context.clock.context) ?? []).map {
            ($0, context.queues.forTransaction[$0.id]?.map(\.request) ?? [])
        }
    }

    /// The collections that this leader's group has whole, and that are to be sharded because they have more than
    /// `bytes` of its tables.
    public func outgrown(_ bytes: UInt64) -> [(collection: CollectionDescriptor, bytes: UInt64)] {
        guard role.isLeader else { return [] }
        return database.collections(largerThan: bytes).filter { collection, _ in
            collection.isOutgrowable && collection.groups == [group] && !collection.isSealed
                // A few documents that change often fill tables too, with versions that the next merge drops.
                && database.documentBytes(of: collection.id) ?? bytes > bytes / 16
        }
    }

    /// Traps unless the replica's own bookkeeping and that of its database agree with themselves. O(what is under way).
    public func checkInvariants() {
        context.queues.checkInvariants(hasTip: database.isLeading, isLeader: role.isLeader)
        proposer.checkInvariants()
        database.checkInvariants()
    }
}
