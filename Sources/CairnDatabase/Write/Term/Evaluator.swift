import CairnBSON
import CairnBase
import CairnDefects
import CairnProtocol
import CairnStorage

/// What a leader has beyond the applied state, for one term: the tip, the clock, and the batch that is open.
///
/// It knows nothing of the request that is being evaluated; a ``WriteOperation`` does. Requests are evaluated one after
/// the other, each against everything before it.
///
/// - Invariant: the tip says of each key what the open and the taken proposals say last.
final class Evaluator {
    let engine: Engine
    let options: GroupDatabaseOptions
    let tip: Tip
    /// The descriptors as the tip has them.
    var catalog: Catalog
    var clock: VersionClock
    /// Of the sessions' records.
    var ages: AgeClock
    /// The largest ceiling that was proposed; no larger version may be promised.
    private(set) var proposedCeiling: Version
    private var ceilingPosition: TipPosition = 0

    var proposals: ProposalQueue
    var shipping: ShipmentProgress?
    /// True while writes wait for the reservation (``isReservationFree``). New large writes queue behind them.
    var hasReservationQueue = false
    /// The `_id` of a document that others kept changing under a costly change. Until that change is done, they need
    /// the reservation for theirs.
    var contested: Value?

    var sessions = SessionCache()
    var claims: WriteClaims
    var adoptedSessions = AdoptedSessions()
    var quiescence = Quiescence()
    /// The transactions of which this leader holds something.
    let transactions: TransactionTable
    /// What brings searches in applied state up to date.
    var recent: RecentRecords
    /// What spares the checks of unique indexes long walks.
    var crowded = CrowdedValues()
    /// What brings the checks that other threads make of them up to date.
    var journals = ValueJournals()
    let largeTables: LargeTables
    /// How much there is of each collection that was written to.
    private(set) var totals: TotalsLedger
    var changes: ChangeQueue
    /// For upserts that name no `_id`.
    var objectIDs: ObjectIDGenerator

    /// - Parameter number: counts the evaluators of this replica; a term may have several.
    init(
        term: UInt64, number: UInt64, engine: Engine, catalog: Catalog, clock: VersionClock,
        options: GroupDatabaseOptions, totals: TotalsLedger, transactions: TransactionTable, largeTables: LargeTables
    ) {
        recent = RecentRecords(tip: number)
        claims = WriteClaims(countMax: options.cachedSessionsMax)
        self.largeTables = largeTables
        self.transactions = transactions
        self.totals = totals
        proposals = ProposalQueue(options)
        changes = ChangeQueue(applied: engine.lastVersion)
        self.engine = engine
        self.options = options
        self.catalog = catalog
        self.clock = clock
        ages = AgeClock(notBefore: VersionClock.milliseconds(of: engine.lastVersion))
        tip = Tip(term: term)
        proposedCeiling = catalog.ceiling
        objectIDs = ObjectIDGenerator(seed: options.cursorSeed ^ (term &* 0x9E37_79B9_7F4A_7C15))
    }

    /// The tip over the newest applied state, without a limit on what a read may cost.
    var view: ReadView { ReadView(engine: engine, version: nil, layers: tip.layers) }

    // MARK: - Positions

    /// The position that an answer rests on which has seen everything so far; zero when nothing is under way.
    var lastPosition: TipPosition { proposals.lastPosition }
    var appliedPosition: TipPosition { proposals.appliedPosition }
    var openPosition: TipPosition { proposals.openPosition }

    var hasMuchUnderWay: Bool { proposals.byteCount > options.bytesUnderWayOfLargeWrites }

    /// Whether a large document may be written: only while little is under way and the engine keeps up. Other writers
    /// then wait for one or two such documents, not for those of all clients.
    var isReservationFree: Bool {
        !hasMuchUnderWay && shipping?.holdsReservation != true && engine.writePressure < 0.5
    }

    var hasProposal: Bool { proposals.hasClosed || !proposals.batch.isEmpty }

    /// Notes that the entry with that version was applied here.
    func applied(version: Version) {
        if proposals.applied(version: version) { tip.applied(through: appliedPosition) }
    }

    /// Traps unless the tip lies over the applied state, whose catalog is `applied`, and the clock is past both.
    func checkInvariants(applied: Catalog) {
        catalog.checkInvariants()
        proposals.checkInvariants(applied: engine.lastVersion, clock: clock.last)
        precondition(
            proposedCeiling >= applied.ceiling, "the ceiling sank from \(applied.ceiling) to \(proposedCeiling)")
        precondition(ceilingPosition <= openPosition, "the ceiling is in proposal \(ceilingPosition), which is to come")
        transactions.checkInvariants()
        guard lastPosition == 0 else { return }
        precondition(tip.isEmpty, "the tip has writes that no proposal has")
        precondition(
            catalog.collections.count == applied.collections.count
                && catalog.collections.allSatisfy { applied[$0.key]?.epoch == $0.value.epoch },
            "nothing is under way, and the tip's catalog differs from the applied one")
    }

    // MARK: - The open batch

    @inline(__always)
    func put(_ key: [UInt8], _ value: ArraySlice<UInt8>) {
        if KeySpace.isRecord(key) { recent.note(key, at: openPosition) }
        proposals.put(key, value)
        tip.set(key, value, position: openPosition)
    }

    @inline(__always)
    func delete(_ key: [UInt8]) {
        if KeySpace.isRecord(key) { recent.note(key, at: openPosition) }
        proposals.batch.tail.delete(key)
        tip.set(key, nil, position: openPosition)
    }

    func write(_ bulk: BulkEntries) {
        proposals.batch.append(sharing: bulk.batch, sorted: bulk.sorted)
        tip.add(bulk.table, position: openPosition)
    }

    /// Deletes a range whose keys are never read again; see ``Tip``.
    func deleteRange(from: [UInt8], to: [UInt8]) { proposals.batch.tail.deleteRange(from: from, to: to) }

    /// Writes to the system space, and into the tip's catalog. That is no part of a transaction, and stays without it.
    func putSystem(_ key: SystemKey, _ value: ArraySlice<UInt8>?) throws {
        try catalog.note(key: key.bytes[...], value: value, at: clock.last)
        write(system: key, value)
    }

    /// The same for a descriptor, whose bytes need no check, and are shared with this replica's catalogs.
    func putSystem(descriptor document: Document) throws {
        let descriptor = try CollectionDescriptor(document)
        try catalog.adopt(descriptor, at: clock.last)
        write(system: .descriptor(descriptor.id), document.bytes)
        proposals.descriptors.append(descriptor)
    }

    private func write(system key: SystemKey, _ value: ArraySlice<UInt8>?) {
        let bytes = key.bytes
        if let value { put(bytes, value) } else { delete(bytes) }
        proposals.batchTouchesCatalog = true
        switch key {
        case .descriptor(let id): changes.isRecorded[id] = nil
        case .recording: changes.isRecorded = [:]
        default: break
        }
    }

    /// Whether the batch is as large as one log entry should be.
    var isBatchFull: Bool { proposals.batch.byteCount + changes.byteCount >= options.proposalBytesMax }

    /// Ends the open batch if it ``isBatchFull``.
    func closeBatchIfFull(_ context: EvaluationContext) {
        if isBatchFull { closeBatch(nowMilliseconds: context.nowMilliseconds) }
    }

    /// Ends the open batch: what follows belongs to the next log entry.
    func closeBatch(nowMilliseconds: UInt64) {
        guard !proposals.batch.isEmpty else { return }
        closeBatch(at: clock.next(nowMilliseconds: nowMilliseconds))
    }

    /// - Parameter version: the last that the clock has given out.
    func closeBatch(at version: Version) {
        totals.write(into: &proposals.batch.tail, at: version, applied: engine.lastVersion)
        changes.write(into: &proposals, of: catalog.group, at: version)
        proposals.close(at: version, ceiling: proposedCeiling)
    }

    /// The proposal that a log entry was packed from, if this leader wrote it, so that it need not be decoded.
    func ownProposal(_ payload: ArraySlice<UInt8>, term: UInt64) -> ProposalPayload? {
        tip.term == term ? ProposalPayload.version(of: payload).flatMap { proposals.written(at: $0) } : nil
    }

    func nextPacking(nowMilliseconds: UInt64) -> ProposalQueue.Packing? {
        if !proposals.hasClosed { closeBatch(nowMilliseconds: nowMilliseconds) }
        return proposals.nextPacking
    }

    func takeProposal(nowMilliseconds: UInt64) -> Proposal? {
        if !proposals.hasClosed { closeBatch(nowMilliseconds: nowMilliseconds) }
        return proposals.takeClosed()
    }

    // MARK: - Sessions

    /// A session's record as the tip has it. That of another write than `stamp`'s may lack its results.
    func sessionRecord(
        _ session: SessionID, for stamp: SessionStamp, in view: @autoclosure () -> ReadView
    ) throws -> SessionRecord? {
        if let cached = sessions[session] { return cached }
        guard let bytes = try view().get(session.key.bytes[...]) else { return nil }
        return try SessionRecord(decoding: bytes, for: stamp)
    }

    /// Writes a session's record into the open batch.
    func store(_ record: SessionRecord, of session: SessionID) {
        if !options.defects.contains(.keepSessionsInMemory) { put(session.key.bytes, record.encoded()[...]) }
        sessions.store(record, of: session, countMax: options.cachedSessionsMax, bytesMax: options.cachedSessionBytes)
    }

    // MARK: - Collections and their totals

    /// The collection that a write is about, once the epochs agree.
    ///
    /// - Parameter view: for its totals, if this is the term's first write to it.
    func collection(_ request: GroupRequest, in view: @autoclosure () -> ReadView) throws -> CollectionState {
        guard let state = catalog[request.collection], state.epoch == request.epoch else {
            throw GroupFailure.mismatch(catalog, request)
        }
        guard !state.owned.isEmpty, !state.descriptor.isSealed else {
            throw GroupFailure.staleEpoch(current: state.epoch)
        }
        // Before anything is written, so that the router can try again.
        if state.awaitsRebuild, request.operation.isStatement {
            throw GroupFailure.unavailable("the unique indexes of \(state.descriptor.namespace) are being rebuilt")
        }
        if !totals.has(state.id) { totals.begin(state.id, try storedTotals(of: state.id, in: view())) }
        return state
    }

    private func storedTotals(of collection: CollectionID, in view: ReadView) throws -> CollectionTotals? {
        try CollectionTotals.of(collection, in: view, era: totals.era)
    }

    /// Notes what a change does to the totals of a collection.
    @inline(__always)
    func count(_ collection: CollectionID, documents: Int, bytes: Int) {
        totals.add(collection, documents: documents, bytes: bytes)
    }

    /// Notes what a transaction that commits does to the totals.
    func count(_ changes: [CollectionID: CollectionTotals]) throws {
        for (id, change) in changes.sorted(by: { $0.key < $1.key }) where catalog[id] != nil {
            if !totals.has(id) { totals.begin(id, try storedTotals(of: id, in: view)) }
            totals.add(id, documents: Int(change.documents), bytes: Int(change.bytes))
        }
    }

    /// Begins the totals of a collection that is new here, or, where they are not known any more, without numbers.
    func resetTotals(of collection: CollectionID, areKnown: Bool) {
        totals.begin(collection, areKnown ? CollectionTotals() : nil)
        write(CollectionTotals(), of: collection, era: areKnown ? totals.era : 0)
    }

    /// Past the tip, where nobody looks for them: the ledger has them.
    private func write(_ known: CollectionTotals, of collection: CollectionID, era: UInt64) {
        proposals.put(CollectionTotals.key(collection), known.encoded(era: era)[...])
    }

    func forgetTotals(of collection: CollectionID) { totals.remove(collection) }

    /// See ``TotalsLedger``.
    func beginRecount(of collection: CollectionID) -> TotalsLedger.Recount? {
        totals.beginRecount(of: collection, applied: engine.lastVersion)
    }

    func end(_ recount: TotalsLedger.Recount, of collection: CollectionID, counted: CollectionTotals) {
        guard catalog[collection] != nil, let known = totals.end(recount, of: collection, counted: counted) else {
            return
        }
        write(known, of: collection, era: totals.era)
    }

    // MARK: - Versions for readers

    /// Sees to it that a read at `version` will never miss a commit at or below it.
    ///
    /// - Returns: the position that has to be applied before such a read; zero when it may go ahead.
    func promise(_ version: Version, _ context: EvaluationContext) throws -> TipPosition {
        // Versions ascend along the log, whoever leads.
        guard version > engine.lastVersion else { return 0 }
        return max(try raiseCeiling(to: version, context), proposals.last(atOrBelow: version)?.position ?? 0)
    }

    /// As ``promise(_:_:)``, for a reader that sees by itself what it has to wait for.
    ///
    /// - Returns: the version of the last entry at or below `version`, applied or under way, and the position that has
    ///   to be applied before that is final; zero when it is.
    func close(_ version: Version, _ context: EvaluationContext) throws -> (last: Version, position: TipPosition) {
        let last = proposals.last(atOrBelow: version)?.version ?? engine.lastVersion
        return (last, try raiseCeiling(to: version, context))
    }

    private func raiseCeiling(to version: Version, _ context: EvaluationContext) throws -> TipPosition {
        clock.advance(to: version)
        if version > proposedCeiling {
            // From the wall clock. A new leader begins at the ceiling, so each would else push versions further ahead.
            let ahead = options.promiseAheadMilliseconds
            let atLeast = VersionClock.milliseconds(of: version) + ahead / 50 + 1
            proposedCeiling = VersionClock.version(milliseconds: max(context.nowMilliseconds + ahead, atLeast))
            try putSystem(.ceiling, SystemKey.bytes(proposedCeiling.rawValue)[...])
            ceilingPosition = openPosition
        }
        return ceilingPosition > appliedPosition ? ceilingPosition : 0
    }

    /// The largest version for which the applied state is known to be what a read sees, now and for ever: no write that
    /// is under way or to come has a version at or below it. Costs no write.
    ///
    /// - Returns: nil when that would take a promise that is not in the log yet.
    func settledVersion(nowMilliseconds: UInt64) -> Version? {
        let version: Version
        if let first = proposals.firstVersion {
            version = Version(rawValue: first.rawValue - 1)
        } else {
            version = clock.next(nowMilliseconds: nowMilliseconds)
        }
        guard version <= proposedCeiling, ceilingPosition <= appliedPosition else { return nil }
        return version
    }

    /// The newest version at which a read need not wait for the writes that are under way.
    func snapshotAtOnce(_ context: EvaluationContext) -> Version {
        proposals.firstVersion.map { Version($0.rawValue - 1) } ?? clock.next(nowMilliseconds: context.nowMilliseconds)
    }

    /// Carries out ``GroupOperation/promiseReadVersion``.
    func promiseReadVersion(_ request: GroupRequest, _ context: EvaluationContext) throws -> Evaluation {
        var version = clock.next(nowMilliseconds: context.nowMilliseconds)
        if let wanted = PromiseBody(request.body).atLeast {
            guard clock.observe(wanted, nowMilliseconds: context.nowMilliseconds) else {
                throw QueryError(.badValue, "read version \(wanted) is too far in the future")
            }
            version = max(version, wanted)
        }
        let position = try promise(version, context)
        let reply = GroupReply(PromiseReply(version: version))
        return Evaluation(.answer(.reply(reply)), restsOn: position, wrote: position == openPosition)
    }
}
