import CairnBSON
import CairnBase
import CairnDefects
import CairnProtocol
import CairnStorage

/// Everything that one replica of one group knows about documents.
///
/// On every replica it is the state machine under the log: ``apply(index:term:payload:)`` takes committed payloads, each an
/// atomic engine write that carries the applied index. On the leader it also evaluates requests: reads against the applied
/// state, writes against the *tip*, the applied state plus what this leader has proposed and not yet applied.
///
/// How a leader's host drives it:
///
/// 1. ``beginTerm(_:)`` once everything before the term's own first entry is applied (a new leader appends an empty entry
///    and waits for it), with no entry of that leader proposed yet.
/// 2. ``evaluate(_:_:)`` for each request. Release an answer once ``appliedPosition`` has reached its `restsOn`.
/// 3. ``takeProposal(nowMilliseconds:)`` until nil, and propose the payloads in that order, each as one log entry.
/// 4. ``apply(index:term:payload:)`` for every committed entry, own or not, then release what waited.
/// 5. ``endTerm()`` when leadership ends, or when a taken proposal could not be proposed: what waits has an unknown
///    outcome.
///
/// Nothing here reads a clock, makes a random number or starts a thread: the same calls give the same bytes.
///
/// - Invariant: replicas that applied the same payloads hold the same keys and values.
/// - Invariant: versions of payloads strictly increase along the log, over leaders too, and none is at or below a version
///   that was promised to a reader.
/// - Note: not `Sendable`; everything happens on the loop that the group lives on.
public final class GroupDatabase {
    /// The group's number, which chunks of descriptors name.
    public let group: GroupID
    let options: GroupDatabaseOptions
    /// The tablet. ``replaceEngine(_:)`` exchanges it when a snapshot was installed.
    public private(set) var engine: Engine
    /// The descriptors of the applied state.
    package private(set) var catalog: Catalog
    /// The transactions that applied state has staged, or finished lately.
    private(set) var staged = StagedTransactions()
    let cursors: CursorTable
    var snapshotLeases = SnapshotLeases()
    let largeTables = LargeTables()
    /// What a leader has beyond the applied state; nil on a follower.
    private(set) var evaluator: Evaluator?
    /// The first damage that a read or the engine's background work met; the tablet has to be replaced.
    public private(set) var damage: StorageError?
    /// Damage that reads of several groups met in this tablet.
    let damageMet = DamageMet()
    private var horizon: HistoryHorizon
    var pointReads = PointReads()
    /// Lent to each ``WriteOperation``.
    let writeLimit = ReadLimit(mayUseDisk: true, isMetered: true, isOfWrite: true)

    /// Opens the database that a tablet holds.
    ///
    /// - Throws: ``DatabaseError`` when the system space cannot be read or does not decode.
    public init(engine: Engine, group: GroupID, options: GroupDatabaseOptions = GroupDatabaseOptions())
        throws(DatabaseError)
    {
        self.engine = engine
        self.group = group
        self.options = options
        cursors = CursorTable(options: options)
        horizon = HistoryHorizon(historyMilliseconds: options.historyMilliseconds)
        catalog = Catalog(group: group)
        adopt(try readSystemSpace(of: engine))
    }

    // MARK: - Replica

    /// The index of the last log entry whose effect the tablet has.
    public var appliedIndex: UInt64 { engine.mark }

    /// Entries at or below this survive a power cut without the log.
    public var durableIndex: UInt64 { engine.durableMark }

    /// The term of the last applied entry; 0 before the first.
    public private(set) var appliedTerm: UInt64 = 0

    /// Counts the terms that began here.
    private var termsBegun: UInt64 = 0

    /// The payload of the last applied configuration entry, if there was one.
    public private(set) var appliedConfiguration: [UInt8]?

    /// The version of the last applied entry.
    public var appliedVersion: Version { engine.lastVersion }

    /// No entry to come has a version at or below this.
    public var ceiling: Version { catalog.ceiling }

    /// The level of the applied state.
    public var level: Level { catalog.level }

    /// Writes a committed entry to the tablet, together with its index and term.
    ///
    /// An entry at or below ``appliedIndex`` is passed over: the log is replayed from below after a restart.
    ///
    /// - Throws: ``DatabaseError``. The entry is not applied then, not even in part, and the replica must not go on to the
    ///   next one; after `outOfSpace` the same entry may be tried again.
    public func apply(index: UInt64, term: UInt64, payload: ArraySlice<UInt8>) throws(DatabaseError) {
        try apply(index: index, term: term, payload: payload, unpacked: nil)
    }

    /// - Parameter unpacked: what came of ``unpacking(of:term:)`` for that payload.
    package func apply(
        index: UInt64, term: UInt64, payload: ArraySlice<UInt8>, unpacked: UnpackedEntry?
    ) throws(DatabaseError) {
        guard index > engine.mark else { return }
        let known = unpacked?.payload ?? evaluator?.ownProposal(payload, term: term)
        let decoded = if let known { known } else { try decode(payload) }
        guard decoded.version > engine.lastVersion else {
            throw DatabaseError(
                .corruption, "entry \(index) has version \(decoded.version), \(engine.lastVersion) is applied already")
        }
        guard decoded.batch.byteCount <= ProposalPayload.batchBytesMax || engine.options.wal == .disabled else {
            throw DatabaseError(.malformed, "entry \(index) is too large for a WAL: turn storage.tablet-wal off")
        }
        var batch = decoded.batch
        let noted = unpacked?.noted ?? batch
        var staging = StagedTransactions.Changes()
        do {
            if decoded.touchesCatalog {
                try catalog.requireLevel(in: noted, atMost: options.newestLevel)
                staging = try staged.changes(by: noted, in: engine)
                if options.defects.contains(.finishAtOwnVersion) {
                    for late in exchange(&staging.late, with: []) { batch.append(contentsOf: late.batch) }
                }
            }
            noteTerm(term, in: &batch)
            try engine.apply(batch, sorted: unpacked?.sorted, at: decoded.version, mark: index, late: staging.late)
            if let evaluator {
                // To find them again costs the loop less than to look through so many writes.
                if unpacked?.sorted != nil { evaluator.crowded = CrowdedValues() }
                for late in staging.late { evaluator.crowded.note(late.batch, at: late.version) }
                evaluator.crowded.note(batch, at: decoded.version)
            }
            appliedTerm = term
            if decoded.touchesCatalog {
                try catalog.apply(noted, at: decoded.version, descriptors: decoded.descriptors)
            }
        } catch {
            note(error)
            throw DatabaseError(wrapping: error)
        }
        if catalog.hasPieces { notePieces(in: noted) }
        evaluator?.applied(version: decoded.version)
        for (id, record) in staging.records {
            if staged.note(record, of: id, at: decoded.version) { evaluator?.release(id) }
        }
        if let moved = horizon.moved(byApplying: decoded.version) { engine.setHistoryHorizon(moved) }
    }

    /// Decodes the entry that is to be applied next.
    func decode(_ payload: ArraySlice<UInt8>) throws(DatabaseError) -> ProposalPayload {
        do { return try ProposalPayload(decoding: payload, filler: engine.appendPieces) } catch {
            note(error)
            throw error
        }
    }

    /// Tells the engine how many bytes of an applied batch are pieces of a shipment, which are soon deleted.
    private func notePieces(in batch: WriteBatch) {
        batch.forEach { operation in
            guard case .put(let key, let value) = operation, case .piece = SystemKey(key) else { return }
            engine.noteTransient(value.count)
        }
    }

    /// Notes an entry without a payload, as a leader's first is.
    ///
    /// - Throws: as ``apply(index:term:payload:)``.
    public func applyEmpty(index: UInt64, term: UInt64) throws(DatabaseError) {
        try applyBookkeeping(WriteBatch(), index: index, term: term)
    }

    /// Notes a configuration entry, whose payload ``appliedConfiguration`` then is.
    ///
    /// - Throws: as ``apply(index:term:payload:)``.
    public func applyConfiguration(index: UInt64, term: UInt64, payload: ArraySlice<UInt8>) throws(DatabaseError) {
        guard index > engine.mark else { return }
        var batch = WriteBatch()
        batch.put(SystemKey.appliedConfiguration.bytes, payload)
        try applyBookkeeping(batch, index: index, term: term)
        appliedConfiguration = Array(payload)
    }

    private func applyBookkeeping(_ bookkeeping: WriteBatch, index: UInt64, term: UInt64) throws(DatabaseError) {
        guard index > engine.mark else { return }
        var batch = bookkeeping
        noteTerm(term, in: &batch)
        do {
            // Before the first payload there is no version yet; zero is no version.
            let version = max(engine.lastVersion, Version(rawValue: 1))
            try engine.apply(batch, at: version, mark: index, durability: .buffered)
        } catch {
            throw DatabaseError(error)
        }
        appliedTerm = term
    }

    /// The term is stored when it changes, in the batch of the first entry that has it.
    private func noteTerm(_ term: UInt64, in batch: inout WriteBatch) {
        if term != appliedTerm { batch.put(SystemKey.appliedTerm.bytes, SystemKey.bytes(term)) }
    }

    /// Takes a tablet in place of the current one, as after the installation of a snapshot. Cursors are gone.
    ///
    /// - Precondition: no term is under way.
    public func replaceEngine(_ engine: Engine) throws(DatabaseError) {
        replaceEngine(engine, holding: try readSystemSpace(of: engine))
    }

    /// The same for who has to know beforehand that the tablet can be read.
    package func replaceEngine(_ engine: Engine, holding system: SystemSpace) {
        precondition(evaluator == nil, "a leader installs no snapshot")
        cursors.removeAll(engine: self.engine)
        snapshotLeases.expire(in: self.engine, now: .max)
        self.engine = engine
        damage = nil
        horizon = HistoryHorizon(historyMilliseconds: options.historyMilliseconds)
        adopt(system)
    }

    /// What a database keeps in memory of its tablet.
    package struct SystemSpace {
        let catalog: Catalog
        let staged: StagedTransactions
        let appliedTerm: UInt64
        let appliedConfiguration: [UInt8]?
    }

    package func readSystemSpace(of engine: Engine) throws(DatabaseError) -> SystemSpace {
        do {
            // First, since what a newer level has stored may not decode.
            if let level = try engine.get(SystemKey.level.bytes[...]) {
                try catalog.requireLevel(stored: level, atMost: options.newestLevel)
            }
            let term = try engine.get(SystemKey.appliedTerm.bytes[...]).flatMap { SystemKey.number($0) } ?? 0
            return SystemSpace(
                catalog: try Catalog(group: group, reading: engine), staged: try StagedTransactions(reading: engine),
                appliedTerm: term,
                appliedConfiguration: try engine.get(SystemKey.appliedConfiguration.bytes[...]).map { Array($0) })
        } catch {
            throw DatabaseError(wrapping: error)
        }
    }

    private func adopt(_ system: SystemSpace) {
        engine.keepNoHistory(under: SystemKey.prefix(.piece))
        catalog = system.catalog
        staged = system.staged
        appliedTerm = system.appliedTerm
        appliedConfiguration = system.appliedConfiguration
    }

    /// To be called about once a second: frees what is older than the history, also where nothing is written any more.
    package func reclaimSpace(_ context: EvaluationContext) {
        evaluator?.recent.trim()
        guard let version = horizon.look(applied: engine.lastVersion, context) else { return }
        engine.setHistoryHorizon(version)
        engine.reclaimSpace()
    }

    // MARK: - Leader

    /// Whether a term is under way here.
    public var isLeading: Bool { evaluator != nil }

    /// Starts evaluating writes, with an empty tip over the applied state.
    ///
    /// - Precondition: everything in the log before this leader's first proposal is applied.
    public func beginTerm(_ term: UInt64) {
        var clock = VersionClock(driftMillisecondsMax: options.clockDriftMillisecondsMax)
        clock.advance(to: engine.lastVersion)
        clock.advance(to: catalog.ceiling)
        termsBegun += 1
        // If the era cannot be read, a new one is safe: it only has the collections counted again.
        let era = try? CollectionTotals.era(in: ReadView(engine: engine, version: nil, limit: nil))
        evaluator = Evaluator(
            term: term, number: termsBegun, engine: engine, catalog: catalog, clock: clock, options: options,
            totals: TotalsLedger(era: era ?? term, number: termsBegun),
            transactions: TransactionTable(
                over: engine, inheriting: staged, options: options,
                seed: options.cursorSeed ^ (term << 40) ^ (termsBegun << 32),
                largeTables: largeTables),
            largeTables: largeTables)
    }

    /// Drops the tip. Whoever waits for a position of this term will not learn from here what became of it.
    public func endTerm() {
        evaluator?.transactions.removeAll()
        evaluator = nil
    }

    /// The transactions of which this leader holds something; nil on a follower.
    package var transactions: TransactionTable? { evaluator?.transactions }

    /// The last position whose proposal is applied; zero at the beginning of each term.
    public var appliedPosition: TipPosition { evaluator?.appliedPosition ?? 0 }

    /// The position of the last proposal, closed or open; zero when nothing is under way.
    package var lastPosition: TipPosition { evaluator?.lastPosition ?? 0 }

    /// The version of one of this term's proposals that was applied lately; nil for any other.
    package func version(at position: TipPosition) -> Version? { evaluator?.proposals.appliedVersion(at: position) }

    /// Whether so much was written and is not applied yet that large writes have to wait: whatever else is written
    /// comes behind it.
    public var hasMuchUnderWay: Bool { evaluator?.hasMuchUnderWay ?? false }

    /// Whether a write that waits for the reservation for large documents (``PreparedWrite/waitsForReservation``) may
    /// go on.
    public var isReservationFree: Bool { evaluator?.isReservationFree ?? false }

    /// To be told whether there are such writes: those that come later wait behind them.
    public func noteReservationQueue(_ isWaitedFor: Bool) { evaluator?.hasReservationQueue = isWaitedFor }

    /// Puts a higher level into the open proposal. Does nothing on a follower, or when the tip has that level.
    public func record(_ level: Level) {
        guard let evaluator, evaluator.catalog.level < level else { return }
        // Only a value that does not decode could fail.
        try? evaluator.putSystem(.level, SystemKey.bytes(UInt64(level.rawValue))[...])
    }

    /// Whether there is anything to propose.
    public var hasProposal: Bool { evaluator?.hasProposal ?? false }

    /// Closes the open batch and returns it as the payload of the next log entry; nil when nothing was written.
    public func takeProposal(nowMilliseconds: UInt64) -> Proposal? {
        evaluator?.takeProposal(nowMilliseconds: nowMilliseconds)
    }

    /// Traps unless the catalog and, on a leader, the evaluator keep their invariants. O(indexes and proposals).
    public func checkInvariants() {
        catalog.checkInvariants()
        evaluator?.checkInvariants(applied: catalog)
    }

    // MARK: - Requests

    /// Carries a request out: a write against the tip (leader only), a read against the applied state.
    ///
    /// Leadership itself, lease or read index, is the caller's to check before.
    ///
    /// - Parameters:
    ///   - mode: with `any`, reads what it needs, however long that takes; with `cacheOnly`, what memory cannot answer soon comes
    ///     back as ``Evaluation/Outcome/deferred(_:)``.
    ///   - prepared: what the last read that was deferred for this write found out (``DeferredRead/Outcome/preparedWrite``).
    ///   - slice: how much a write may do before it comes back as ``Evaluation/Outcome/unfinished(_:)``.
    public func evaluate(
        _ request: GroupRequest, _ context: EvaluationContext, mode: ReadMode = .any,
        prepared: PreparedWrite? = nil, slice: WriteSlice? = nil
    ) -> Evaluation {
        var retry = RequestRetryState()
        return evaluate(
            request, context, mode: mode, prepared: prepared, slice: slice, retry: &retry)
    }

    /// The same for a request that may have to be evaluated several times, each time with the same `retry`.
    public func evaluate(
        _ request: GroupRequest, _ context: EvaluationContext, mode: ReadMode,
        prepared: PreparedWrite? = nil, slice: WriteSlice? = nil, retry: inout RequestRetryState
    ) -> Evaluation {
        do {
            guard request.operation.isWrite else {
                return try read(request, context, mode, &retry)
            }
            return try write(request, context, mode, prepared, slice, &retry)
        } catch {
            note(error)
            return Evaluation(.answer(.failure(GroupFailure(wrapping: error))), restsOn: evaluator?.lastPosition ?? 0)
        }
    }

    /// Remembers damage that somebody met. Who read the tablet that this one replaced may only be done now, and says nothing about this
    /// one.
    package func note(_ error: any Error) {
        let storage = error as? StorageError ?? (error as? DatabaseError)?.storage
        guard damage == nil, let storage, storage.code == .corruption else { return }
        if let file = storage.file, !engine.hasFile(file) { return }
        damage = storage
    }

    /// Looks whether flushes or compactions met damage. Call it every second or so.
    public func checkBackgroundWork() {
        if let error = engine.backgroundError { note(error) }
        if let error = damageMet.take() { note(error) }
        engine.retryFailedWork()
    }

    /// The leader's state, for a read that a follower cannot answer.
    func requireTerm() throws(GroupFailure) -> Evaluator {
        guard let evaluator else { throw .unavailable("this replica does not take part in a term yet") }
        return evaluator
    }

    /// What becomes of a request that has to wait for the end of a transaction.
    func blocked(by transaction: SessionStamp) -> Evaluation {
        Evaluation(isLeading ? .blocked(by: transaction) : .answer(.failure(.unavailable("the term has not begun"))))
    }

    /// What becomes of a request that has to wait until all that is under way is applied.
    var awaitingProposals: Evaluation { Evaluation(.again, restsOn: lastPosition) }

    /// The state of the collection that a read is about, once the epochs agree.
    ///
    /// - Returns: nil when the applied state is about to become what the sender knows; see ``awaitingProposals``.
    /// - Throws: ``GroupFailure``.
    func collectionForReading(_ request: GroupRequest) throws -> CollectionState? {
        if let state = catalog[request.collection], state.epoch == request.epoch {
            // Owned by nobody, or by others: while a collection moves, nobody answers for it.
            guard !state.owned.isEmpty else { throw GroupFailure.staleEpoch(current: state.epoch) }
            return state
        }
        if evaluator?.catalog[request.collection]?.epoch == request.epoch { return nil }
        throw GroupFailure.mismatch(catalog, request)
    }

    /// Closes cursors that nobody asked for in a while. Call it every few seconds.
    public func closeIdleCursors(_ context: EvaluationContext) {
        cursors.closeIdle(now: context.monotonicMilliseconds, engine: engine)
        snapshotLeases.expire(in: engine, now: context.monotonicMilliseconds)
    }

    /// What frees the queries whose cursors were closed, for another thread to do; nil when there are none.
    package func takeFreeingOfCursors() -> (@Sendable () -> Void)? { cursors.takeFreeing() }

    /// The same for the tables of large writes that are done. Call it every second or so.
    package func takeFreeingOfTables() -> (@Sendable () -> Void)? { largeTables.takeFreeing() }

    /// How many cursors are open here.
    public var openCursorCount: Int { cursors.count }

    /// What this replica gives to a read over several groups.
    public var share: GroupShare {
        GroupShare(
            group: group, engine: engine, catalog: catalog, options: options, damageMet: damageMet,
            unsettled: staged.unsettled)
    }

    /// The descriptors that the applied state holds, by collection id.
    public var descriptors: [CollectionDescriptor] {
        catalog.collections.values.map(\.descriptor).sorted { $0.id < $1.id }
    }

    /// The collections that have more than `bytes` of the tables, by id, as far as that is known without the disk.
    public func collections(largerThan bytes: UInt64) -> [(collection: CollectionDescriptor, bytes: UInt64)] {
        engine.collections(largerThan: bytes, mode: .cacheOnly).compactMap { id, size in
            descriptor(of: id).map { ($0, size) }
        }
    }

    /// Bytes of a collection's documents, on a leader; nil where memory does not have the number, as it has after
    /// any write.
    public func documentBytes(of collection: CollectionID) -> UInt64? {
        guard let era = evaluator?.totals.era,
            case .value(let value?)? = try? engine.getCached(CollectionTotals.key(collection))
        else { return nil }
        return (try? CollectionTotals(decoding: value, era: era)).map { UInt64(clamping: $0.bytes) }
    }

    /// Bytes of the tables that belong to collections whose copies have taken their places. They stay for open cursors.
    public var replacedBytes: UInt64 {
        catalog.collections.values.reduce(0) { $0 + ($1.owned.isEmpty ? engine.estimateTableBytes(of: $1.id) : 0) }
    }

    /// The descriptor that the applied state holds for a collection.
    public func descriptor(of collection: CollectionID) -> CollectionDescriptor? {
        catalog[collection]?.descriptor
    }
}

extension GroupFailure {
    /// Why a request's epoch does not fit what `catalog` holds.
    static func mismatch(_ catalog: Catalog, _ request: GroupRequest) -> GroupFailure {
        if catalog.dropped.contains(request.collection) { return .droppedCollection }
        guard let state = catalog[request.collection] else { return .needsDescriptor(have: nil) }
        return state.epoch < request.epoch ? .needsDescriptor(have: state.epoch) : .staleEpoch(current: state.epoch)
    }

    /// What a request is told about an error that came up while it was carried out.
    init(wrapping error: any Error) {
        switch error {
        case let failure as GroupFailure: self = failure
        case let error as QueryError: self = .error(error)
        case let error as StorageError where error.code == .outOfSpace:
            self = .error(QueryError(.outOfDiskSpace, "the disk is full: \(error.message)"))
        case let error as StorageError where error.code == .versionTooOld:
            self = .error(QueryError(.snapshotTooOld, "the read's version is no longer kept: \(error.message)"))
        default: self = .unavailable("\(error)")
        }
    }
}
