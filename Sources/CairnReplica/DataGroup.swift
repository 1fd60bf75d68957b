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
import DequeModule

/// One replica of one group: the database under the log, and the requests that wait for it.
///
/// A **read** is evaluated at once when the leader's lease is valid and everything it must see is applied, and its
/// answer given before ``execute(_:completion:)`` returns; otherwise leadership is confirmed by a round of messages
/// first. What is not in memory, or takes long, is read on a ``Workers`` meanwhile; a write that needs the disk has
/// its blocks fetched there and is evaluated when it has them.
///
/// A **write** is evaluated at once against the tip. All writes of a turn of the loop become one log entry, and so do
/// all that arrive while ``DataGroupOptions/entriesInFlight`` entries are on their way: the more load, the larger the
/// entries. An answer is held back until the entry that it rests on has been applied here, so after a majority has it
/// on disk. When the role is lost before, the outcome is unknown and the answer says so (`.unavailable`).
///
/// Its shell calls, on the group's loop: ``execute(_:completion:)`` for each request, ``flush()`` and then the host's
/// `flush()` once a turn unless the group ``isIdle``, and both again while ``needsFlush`` says so. Answers are given in
/// `execute` or `flush`, never from within the host.
///
/// The meta group is one of these too: its catalog is documents (see `Router`).
///
/// - Note: not `Sendable`; everything happens on the loop that the group lives on.
public final class DataGroup {
    public let group: GroupID
    public let node: NodeID
    public let directory: String
    public let options: DataGroupOptions
    /// Whether all nodes have this one's rules for indexes, as its owner knows. Routers ask the meta group.
    public var nodesShareRules = true
    /// The cluster's level, as its owner knows. A leader records it in the group's log with its next ``tick()``.
    public var clusterLevel = Level.first
    /// The replica's database; for `inspect`, metrics and tests. Writes go through ``execute(_:completion:)``.
    public let database: GroupDatabase
    /// Why the tablet could not be opened; nil if it could.
    var openingDamage: String?
    var isScrubbing = false
    let fileSystem: any FileSystem
    let openEngine: (String) throws -> Engine
    /// Nil: everything is read where it is asked for.
    let readers: (any Workers)?
    let clock: any Scheduler
    weak var consensus: (any GroupConsensus)?

    public internal(set) var role: ReplicaRole = .follower(leader: nil)
    /// Hears whom the replica takes for the leader, whenever its role changes.
    package var onLeaderChange: ((NodeID?) -> Void)?
    /// True while a leader whose tip was lost waits for what it proposed to be applied.
    var hasLostTip = false

    let room = WaitingRoom()
    var window: ProposalWindow
    var largeWrites = LargeWriteGate()
    /// True while a timer is set for the requests that wait for a transaction.
    var looksAtBlocked = false
    var running = RunningRequests()
    var readsPutOff = DeferredReads()
    /// Answers to be given at the next flush.
    var deliveries: Deque<() -> Void> = []
    /// When sessions are looked over next, by the monotonic clock.
    var expiresSessionsAt: UInt64 = 0
    /// Of the documents whose time is over.
    var expiry = ExpiryPass()
    var changeLog = ChangeLogState()
    /// Of work that goes over whole collections.
    let backgroundPace: BackgroundPace
    /// Steps of such work that wait for their time.
    var postponedSteps = 0
    /// The large entries among those that are to be applied next.
    var unpacking: [LogIndex: Unpacking] = [:]
    /// The clock as evaluations are lent it; made once, because each write needs it.
    let readClock: () -> UInt64
    /// Of the indexes whose routers are gone.
    var indexBuilds = IndexBuilds()
    /// Whether followers are to hear at once of the commit of what is proposed by the end of this turn.
    var announcesCommits = false

    /// For the shell's use: whether this group is among those that it flushes.
    public var isListed = false

    /// Opens the replica's tablet, which is made when it is not there.
    ///
    /// - Parameters:
    ///   - directory: the group's own, which holds the tablet in a directory of its own (``TabletDirectory``).
    ///   - readers: where reads go that have to wait; without, they are waited for.
    ///   - options: ``GroupDatabaseOptions/cursorSeed`` of `databaseOptions` must be random.
    ///   - backgroundPace: one for all groups of a loop.
    ///   - openEngine: opens the tablet in the directory it is given; called again after a snapshot was installed.
    /// - Throws: what the engine or the file system say, unless it is that the tablet is damaged (``damage``).
    public init(
        group: GroupID, node: NodeID, directory: String, fileSystem: any FileSystem, clock: any Scheduler,
        readers: (any Workers)? = nil, options: DataGroupOptions = DataGroupOptions(),
        databaseOptions: GroupDatabaseOptions = GroupDatabaseOptions(),
        backgroundPace: BackgroundPace = BackgroundPace(),
        openEngine: @escaping (String) throws -> Engine
    ) throws {
        self.group = group
        self.node = node
        self.directory = directory
        self.fileSystem = fileSystem
        self.clock = clock
        self.readers = readers
        self.options = options
        self.backgroundPace = backgroundPace
        window = ProposalWindow(options)
        readClock = { clock.nanoseconds }
        self.openEngine = openEngine
        let tablet = try TabletDirectory.current(in: directory, fileSystem)
        try TabletDirectory.removeOthers(than: tablet, in: directory, fileSystem)
        func openDatabase(_ path: String) throws -> GroupDatabase {
            try GroupDatabase(engine: try openEngine(path), group: group, options: databaseOptions)
        }
        openingDamage = try TabletDirectory.notedDamage(in: directory, fileSystem)
        if openingDamage == nil {
            do {
                database = try openDatabase(tablet)
                return
            } catch  where DataGroup.isDamage(error) {
                openingDamage = "\(error)"
            }
        }
        // The damaged tablet stays as it is until another one is there; what is asked meanwhile meets an empty one.
        database = try openDatabase(try TabletDirectory.makeStandIn(in: directory, fileSystem))
    }

    /// The path at which a group's tablet is opened, for shells that open it ahead of the group; nil when that would be
    /// a damaged one.
    ///
    /// - Parameter directory: the group's own, which is made when it is not there.
    public static func tablet(in directory: String, _ fileSystem: any FileSystem) throws -> String? {
        let tablet = try TabletDirectory.current(in: directory, fileSystem)
        return try TabletDirectory.notedDamage(in: directory, fileSystem) == nil ? tablet : nil
    }

    /// Whether a tablet failed because its bytes are not what was written. A key that is missing is no damage.
    static func isDamage(_ error: any Error) -> Bool {
        switch error {
        case let error as StorageError: error.code == .corruption
        case let error as DatabaseError: error.code == .corruption || error.storage?.code == .corruption
        default: false
        }
    }

    /// Tells the group who hosts it; once, after the host has it.
    public func attach(_ consensus: any GroupConsensus) {
        self.consensus = consensus
    }

    // MARK: - Requests

    /// Requests that have no answer yet.
    public var pendingRequests: Int { room.count }

    /// Starts a request. `completion` is called exactly once, before this returns or in a later ``flush()``.
    public func execute(_ request: GroupRequest, completion: @escaping (Result<GroupReply, GroupFailure>) -> Void) {
        if request.operation == .buildIndex { noteIndexBuild(request) }
        if executeForStream(request, completion) { return }
        carryOut(request, completion: completion)
    }

    func carryOut(_ request: GroupRequest, completion: @escaping (Result<GroupReply, GroupFailure>) -> Void) {
        guard request.groups.isEmpty else {
            return completion(.failure(.unavailable("this node does not read several groups together")))
        }
        if request.operation == .interrupt { return completion(.success(interrupt(request))) }
        if !request.operation.isWrite, readsPutOff.isSlow(request.collection, at: clock.nanoseconds), clock.isSliceSpent
        {
            // Many may ask for large documents at once, and each answer takes a while to put together. Quick questions
            // do not wait behind them.
            return putOff(request, completion) { $0.start(request, completion) }
        }
        start(request, completion)
    }

    /// Hides from the optimiser a completion that wraps another one and starts a request again. It would copy
    /// ``start(_:_:)`` for each way to nest those: 4 MB of code, and minutes of the build.
    @inline(never)
    func opaque(
        _ completion: @escaping (Result<GroupReply, GroupFailure>) -> Void
    ) -> (Result<GroupReply, GroupFailure>) -> Void {
        completion
    }

    private func start(_ request: GroupRequest, _ completion: @escaping (Result<GroupReply, GroupFailure>) -> Void) {
        if let patience = patience(of: request) {
            return executeTail(request, until: clock.nanoseconds &+ patience, completion)
        }
        if request.operation == .killCursors || request.operation == .getMore || request.asksReplica {
            // A cursor is bound to this replica and to its version, whoever leads.
            answerNow(request, completion)
            return freeClosedCursors()
        }
        if options.defects.contains(.readFromFollower), !request.operation.isWrite, request.operation != .members {
            return answerNow(request, completion)
        }
        guard case .leader = role, let consensus else {
            self.consensus?.seekLeader(of: group)
            return completion(.failure(notLeader))
        }
        if request.operation == .members { return completion(.success(members(consensus))) }
        // Whoever asks is about to read replicas that may not lead, and waits until they have applied what this answer
        // names.
        if request.operation == .closeVersion { announcesCommits = true }
        if request.transaction != nil || request.operation == .record, database.level < clusterLevel {
            database.record(clusterLevel)
        }
        if !request.operation.isWrite {
            // The clock is read here and now: a process that was stopped must see that its lease has run out.
            if let index = consensus.leaseReadIndex(group, now: clock.nanoseconds), index <= appliedIndex {
                return answerNow(request, completion)
            }
        } else if let refusal = refusal(of: request.operation, consensus.room(for: group)) {
            return completion(.failure(refusal))
        } else if postpone(request, completion) {
            return
        } else if database.isLeading, mayBeginWrite {
            return evaluate(Waiting(request, clock.nanoseconds, completion), isNew: true)
        }
        let waiting = Waiting(request, clock.nanoseconds, completion)
        guard room.admit(waiting, within: options) else { return refuse(waiting) }
        if request.operation.isWrite {
            room.seat(waiting, until: .term)
        } else {
            confirmLeadership(for: waiting)
        }
    }

    /// Notes that the loop was busy with a request until now.
    ///
    /// - Returns: the time.
    @discardableResult
    private func noteWork(on request: GroupRequest, from began: UInt64) -> UInt64 {
        let ended = clock.nanoseconds
        clock.note(work: ended &- began) { describe(request) }
        notePace(of: request, from: began, to: ended)
        return ended
    }

    var notLeader: GroupFailure {
        let leader = consensus?.leader(of: group)
        return .notLeader(hint: leader == node ? nil : leader)
    }

    /// As ``notLeader`` for what was begun here: of a write that has had its first slices another leader must not
    /// think that nothing was done.
    func officeLost(by waiting: Waiting) -> GroupFailure {
        waiting.isBegun ? .unavailable(outcomeLost) : notLeader
    }

    var outcomeLost: String { "group \(group.rawValue) lost its leader before the outcome was known" }

    /// Why a write has to wait for disk space, if it has to.
    ///
    /// The meta group's writes are few and small, and dropping a collection is one of them.
    private func refusal(of operation: GroupOperation, _ room: WriteRoom) -> GroupFailure? {
        // Others wait for the end of a staged transaction, and it takes no more room than its writes had.
        if operation == .finish || operation == .outcome, case .none = room { return nil }
        return switch room {
        case .ample: nil
        case .moving: .notLeader(hint: nil)
        case .deletesOnly(let reason):
            group == .meta || !operation.takesRoom ? nil : .error(QueryError(.outOfDiskSpace, reason))
        case .none(let reason): .error(QueryError(.outOfDiskSpace, reason))
        }
    }

    /// As ``refusal(of:_:)`` for what was begun while there was room. An update of many documents would else go on,
    /// part by part, until nothing is left of the reserve.
    func refusalToGoOn(_ waiting: Waiting) -> GroupFailure? {
        let request = waiting.request
        // What else was begun ends soon; a large document that still waits does not on a full disk.
        guard request.operation == .update || waiting.prepared?.waitsForReservation == true, let consensus else {
            return nil
        }
        let space = consensus.room(for: group)
        // "Not the leader" would mean that nothing was done. If the office goes, the end of the term says so.
        if case .moving = space { return nil }
        return refusal(of: request.operation, space)
    }

    var context: EvaluationContext { clock.context }

    /// A read whose moment has come.
    func answerNow(
        _ request: GroupRequest, _ completion: @escaping (Result<GroupReply, GroupFailure>) -> Void
    ) {
        let began = clock.nanoseconds
        var course = Course()
        let evaluation = database.evaluate(
            request, clock.context(at: began), mode: readMode, course: &course)
        if case .answer(let answer) = evaluation.outcome, evaluation.restsOn <= database.appliedPosition {
            completion(stamped(answer.result, for: request, course))
            // What it took to send a large document on counts, too.
            let ended = noteWork(on: request, from: began)
            readsPutOff.noteRead(of: request.collection, from: began, to: ended)
            return
        }
        let waiting = Waiting(request, noteWork(on: request, from: began), completion)
        waiting.course = course
        guard room.admit(waiting, within: options) else {
            if case .deferred(let read) = evaluation.outcome { database.abandon(read) }
            return refuse(waiting)
        }
        hold(evaluation, waiting)
    }

    /// Evaluates a write, or a read again.
    ///
    /// - Parameter mode: nil for what suits a request that comes for the first time.
    func evaluate(_ waiting: Waiting, isNew: Bool, mode: ReadMode? = nil) {
        if isNew, !room.admit(waiting, within: options) { return refuse(waiting) }
        let began = clock.nanoseconds
        let evaluation = database.evaluate(
            waiting.request, clock.context(at: began), mode: mode ?? readMode, prepared: waiting.prepared,
            slice: slice(beginningAt: began), course: &waiting.course)
        if exchange(&waiting.course.startsOver, with: false) { waiting.prepared = nil }
        noteWork(on: waiting.request, from: began)
        if evaluation.wrote {
            waiting.place = 0
            waiting.wroteAt = database.lastPosition
            if case .unfinished = evaluation.outcome { endSlice() } else { window.noteWrite(bytes: waiting.byteCount) }
        }
        let isSettled =
            evaluation.restsOn <= database.appliedPosition || options.defects.contains(.answerBeforeCommit)
        if case .answer(let answer) = evaluation.outcome, isSettled {
            settle(waiting, answer, wrote: evaluation.wrote)
        } else {
            hold(evaluation, waiting)
        }
    }

    /// Gives the answer to what has been evaluated, once everything that it rests on is applied.
    ///
    /// A write that is applied was written by the leader. One that changed nothing (no document matched, a key is
    /// taken) has only read, and what it read may be old: this process may have stood still while others elected a
    /// leader.
    func settle(_ waiting: Waiting, _ answer: GroupAnswer, wrote: Bool) {
        guard waiting.request.operation.isWrite, !wrote, let consensus,
            consensus.leaseReadIndex(group, now: clock.nanoseconds) == nil
        else { return finish(waiting, answer.result) }
        consensus.readIndex(group) { [weak self] result in
            guard let self else { return waiting.completion(.failure(.unavailable("the node is shutting down"))) }
            switch result {
            case .success: later(waiting, answer.result)
            case .failure(.notLeader): later(waiting, .failure(officeLost(by: waiting)))
            case .failure(let error):
                later(waiting, .failure(.unavailable("leadership could not be confirmed: \(error)")))
            }
        }
    }

    private func hold(_ evaluation: Evaluation, _ waiting: Waiting) {
        switch evaluation.outcome {
        case .answer(let answer):
            room.seat(waiting, until: .applied(evaluation.restsOn, answer: answer, wrote: evaluation.wrote))
        case .again: room.seat(waiting, until: .applied(evaluation.restsOn))
        case .unfinished(let prepared):
            waiting.prepared = prepared
            if prepared.waitsForReservation {
                room.seat(waiting, until: .room)
                database.noteReservationQueue(true)
            } else {
                let isApplied = evaluation.restsOn <= database.appliedPosition
                room.seat(waiting, until: isApplied ? .turn : .applied(evaluation.restsOn))
            }
        case .blocked(let id): block(waiting, by: id)
        case .deferred(let read): runDeferred(read, for: waiting)
        }
    }

    private func confirmLeadership(for waiting: Waiting) {
        consensus!.readIndex(group) { [weak self] result in
            guard let self else { return waiting.completion(.failure(.unavailable("the node is shutting down"))) }
            switch result {
            case .success(let index):
                room.seat(waiting, until: .index(index))
            case .failure(.notLeader(let leader)):
                later(waiting, .failure(.notLeader(hint: leader.flatMap { $0 == self.node ? nil : $0 })))
            case .failure(let error):
                later(waiting, .failure(.unavailable("leadership could not be confirmed: \(error)")))
            }
        }
    }

    // MARK: - Bookkeeping of what waits

    /// Why a request that has waited is not to go on; nil while its sender still waits for it.
    func lateness(of waiting: Waiting) -> GroupFailure? {
        guard waiting.deadline != nil, waiting.isLate(at: clock.nanoseconds) else { return nil }
        return .unavailable("the request waited too long for group \(group.rawValue)")
    }

    /// Answers those whose time is well over. A leader may stay in office and commit nothing for long, while the
    /// follower that it needs gets a snapshot; and a router of this node has no timer for its requests.
    func dismissOverdue() {
        guard room.count > 0, case let now = clock.nanoseconds, now > Self.overdueNanoseconds else { return }
        for waiting in room.evict(lateAt: now - Self.overdueNanoseconds) {
            let reason = "the request waited too long for group \(group.rawValue) to commit; its outcome is unknown"
            later(waiting, .failure(.unavailable(reason)))
        }
    }

    /// A result that comes a little late is worth more than an unknown one.
    private static let overdueNanoseconds: UInt64 = 1_000_000_000

    /// Answers, at the next flush, those who waited for what is lost.
    func evict(after loss: WaitingRoom.Loss, _ reason: String) {
        for (waiting, mayHaveActed) in room.evict(after: loss) {
            later(waiting, .failure(mayHaveActed ? .unavailable(reason) : notLeader))
        }
    }

    /// Has the watches that end so go on at the next flush.
    func endWatches(_ ending: WaitingRoom.Watch.Ending) {
        guard room.watchCount > 0 else { return }
        let clock = clock
        for watch in room.takeWatches(that: ending, now: clock.nanoseconds) { later { watch.resume(ending) } }
    }

    private func refuse(_ waiting: Waiting) {
        waiting.completion(.failure(.crowded(group)))
    }

    func finish(_ waiting: Waiting, _ result: Result<GroupReply, GroupFailure>) {
        database.endShipment(of: waiting.prepared)
        room.release(waiting)
        waiting.completion(stamped(result, for: waiting.request, waiting.course, wroteAt: waiting.wroteAt))
    }

    /// Gives a reply the group's time, if its request had one, and what became of its transaction.
    @inline(__always)
    private func stamped(
        _ result: Result<GroupReply, GroupFailure>, for request: GroupRequest, _ course: Course,
        wroteAt position: TipPosition = 0
    ) -> Result<GroupReply, GroupFailure> {
        guard request.time != .zero, case .success(var reply) = result else { return result }
        reply.time = database.version(at: position) ?? database.appliedVersion
        reply.transaction = request.transaction.map(course.mark)
        return .success(reply)
    }

    /// Answers at the next flush, because the host is at work.
    func later(_ waiting: Waiting, _ result: Result<GroupReply, GroupFailure>) {
        deliveries.append { self.finish(waiting, result) }
    }

    /// Has something done at the next flush.
    func later(_ work: @escaping () -> Void) { deliveries.append(work) }

    /// Traps unless the replica's own bookkeeping and that of its database agree with themselves. O(what is under way).
    public func checkInvariants() {
        room.checkInvariants(hasTip: database.isLeading, hasOffice: role.isLeader)
        precondition(role.isLeader || !database.isLeading, "\(group) evaluates writes on a follower")
        window.checkInvariants(hasTip: database.isLeading)
        database.checkInvariants()
    }

    // MARK: - Role

    func beginTermIfReady() {
        guard case .leader(let term) = role, !database.isLeading, database.appliedTerm == term.rawValue else { return }
        if hasLostTip {
            // Everything that this leader proposed is applied once the log has nothing beyond the applied index.
            guard window.lastProposed <= appliedIndex else { return }
            hasLostTip = false
        }
        database.beginTerm(term.rawValue)
    }
}
