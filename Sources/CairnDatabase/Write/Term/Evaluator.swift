import CairnBSON
import CairnQuery
import CairnStorage

/// What a leader has beyond the applied state, for one term: the tip, the clock, and the batch that is open.
///
/// Requests are evaluated one after the other, each against everything before it. A statement first computes all that it
/// would write, and what could forbid it (a duplicate key, a failed validation, an unreadable block) is found before the
/// first byte goes into the batch; so a statement that fails leaves no trace and nothing has to be rolled back.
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

    /// The time by which the request at hand is validated; nil when it is exempt (`bypassDocumentValidation`).
    private var validatesAt: Int64?
    /// Whether all of the request at hand goes into one log entry, without a pause.
    private(set) var isIndivisible = false
    /// Whether it can wait for room, as statements and descriptors do. What a node asks of itself comes one at a time.
    private(set) var mayWaitForRoom = false

    var sessions = SessionCache()
    var claims: [SessionID: WriteClaim] = [:]
    /// Until when, by the monotonic clock, no statement about many documents of a collection begins.
    var quietUntil: [CollectionID: UInt64] = [:]
    /// Since when, by the same clock, this leader knows the collections that have replaced others.
    var copiesKnownSince: [CollectionID: UInt64] = [:]
    /// The transactions of which this leader holds something.
    let transactions: TransactionTable
    /// The one whose statement is at hand, and that statement's collection as applied state has it.
    private(set) var transaction: OpenTransaction?
    private var collectionOfTransaction: CollectionState?
    /// What brings searches in applied state up to date.
    var recent: RecentRecords
    /// Those of them that the evaluation at hand compares its statements with.
    var changedSinceSearch: ChangedRecords?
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

    /// What a write sees: the tip over the newest applied state, or its transaction's writes over the snapshot.
    var view: ReadView {
        ReadView(
            engine: engine, version: transaction?.snapshot, layers: transaction?.layers ?? tip.layers, limit: limit)
    }
    /// Forbids the disk to a request that can still be put aside: one in mode `cacheOnly` that has written nothing.
    let limit = ReadLimit(mayUseDisk: true, isMetered: true, isOfWrite: true)
    /// Counts the steps of the request at hand.
    private var meter = WorkMeter()
    /// What was found out about it beforehand.
    private(set) var prepared: PreparedWrite?
    /// Whether there are threads for what takes long, so that nobody need wait for it here.
    private(set) var isBounded = false
    /// Where the open batch stood when it began.
    private var began: (position: TipPosition, count: Int) = (0, 0)
    private var transactionBegan: TipPosition = 0
    private var mode = ReadMode.any
    private var isOneOfMany = false
    /// What the request at hand has written since it was given the loop: about a microsecond for each key and each KiB.
    private var cost = 0
    /// Bytes of the values among that.
    var bytesWritten = 0
    private(set) var share: WriteShare?
    /// The statements of a request that has had its share and is to go on later.
    var resting: StatementRun?
    /// Whether that is because of a large document; see ``hasRoomForLargeDocument``.
    var waitsForRoom = false
    /// Whether there are writes that came before and wait for it.
    var othersWaitForRoom = false
    /// Whether the statement at hand has been given that room.
    var holdsRoom = false
    /// The `_id` of a document that others kept changing under a costly change. Until that is done, they wait for it
    /// as for a large write.
    var contested: Value?

    // MARK: - Positions

    /// The position that an answer rests on which has seen everything so far; zero when nothing is under way.
    var lastPosition: TipPosition { proposals.lastPosition }
    var appliedPosition: TipPosition { proposals.appliedPosition }
    var openPosition: TipPosition { proposals.openPosition }

    var hasMuchUnderWay: Bool { proposals.byteCount > options.bytesUnderWayOfLargeWrites }

    /// Whether a large document may be written: only while not much is under way, and while the engine keeps up. Then
    /// the others who write wait for one or two such documents, not for those of all clients, and never until the
    /// engine has caught up with them.
    var hasRoomForLargeDocument: Bool { !hasMuchUnderWay && shipping?.holdsRoom != true && engine.writePressure < 0.5 }

    func requireRoom(for document: Document) throws {
        if document.byteCount >= WriteShare.largeDocumentBytes { try requireRoom() }
    }

    /// A write keeps the room while other threads work for it, so that nobody changes its document meanwhile.
    func requireRoom() throws {
        guard isBounded, transaction == nil else { return }
        if prepared?.holdsRoom != true || hasWritten {
            let isFirst = !othersWaitForRoom || prepared?.waitsForRoom == true
            if !isFirst || !hasRoomForLargeDocument || share?.takesLargeDocument == false { throw NoRoomYet() }
        }
        holdsRoom = true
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
        willWrite()
        cost &+= 1 &+ value.count >> 10
        if let transaction { return transaction.set(key, value) }
        bytesWritten &+= value.count
        if KeySpace.isRecord(key) { recent.note(key, at: openPosition) }
        proposals.put(key, value)
        tip.set(key, value, position: openPosition)
    }

    @inline(__always)
    func delete(_ key: [UInt8]) {
        willWrite()
        cost &+= 1
        if let transaction { return transaction.set(key, nil) }
        if KeySpace.isRecord(key) { recent.note(key, at: openPosition) }
        proposals.batch.tail.delete(key)
        tip.set(key, nil, position: openPosition)
    }

    func write(_ bulk: BulkEntries) {
        willWrite()
        cost &+= bulk.count
        if let transaction {
            // Each table of its own makes all its later reads slower.
            guard bulk.count <= 2 * options.entriesOfDocumentAtOnce else { return transaction.add(bulk) }
            for entry in bulk.table.entries { transaction.set(entry.key, entry.value) }
            return
        }
        bytesWritten &+= bulk.batch.byteCount
        proposals.batch.append(sharing: bulk.batch, sorted: bulk.sorted)
        tip.add(bulk.table, position: openPosition)
    }

    /// Adds a record to the change log, at the version that the open batch will get.
    func queue(_ record: ArraySlice<UInt8>) {
        cost &+= 2 &+ record.count >> 10
        bytesWritten &+= record.count
        changes.append(record)
    }

    /// Deletes a range whose keys are never read again; see ``Tip``.
    func deleteRange(from: [UInt8], to: [UInt8]) {
        willWrite()
        proposals.batch.tail.deleteRange(from: from, to: to)
    }

    /// A statement that has written can no longer be put aside, so it goes on to its end from here.
    @inline(__always)
    private func willWrite() {
        if !limit.mayUseDisk { letGoOn() }
    }

    /// Gives the next statement of the request at hand what a statement may take, whatever those before it took. One
    /// that has written nothing can be put aside though others have.
    func beginStatement(_ index: Int) {
        cost &+= Self.statementCost
        holdsRoom = false
        // Where its document is has been found out, so that it is soon done.
        let goesOn = mode == .any || prepared?.found[index] != nil || prepared?.done[index] != nil
        limit.setMayUseDisk(goesOn)
        // One of many that needs long is soon looked for together with those behind it.
        let steps = isOneOfMany ? options.stepsAtOnce / 10 : options.stepsAtOnce
        if goesOn { meter.limit(to: options.writeStepsMax) } else { meter.extend(to: steps) }
    }

    /// Counts a look for a document that is no statement of its own.
    func countLookup() { cost &+= Self.statementCost }

    static let statementCost = 3

    /// Whether the request at hand has done so much that others are to have their turn.
    var hasHadItsShare: Bool { cost >= options.changeCostAtOnce || meter.isSpent || isShareOver }

    /// Whether it has had the time or written the bytes that its caller allows.
    var isShareOver: Bool {
        // A few statements are done in any case: to begin a share has its price, too.
        guard cost >= Self.shareCostMin, let share else { return false }
        return bytesWritten >= share.bytesMax || share.now() > share.endsAt
    }

    private static let shareCostMin = 32

    /// Keeps the documents that a statement has found for its next share.
    func keep(_ matches: Matches, of statement: Int) {
        if prepared == nil { prepared = PreparedWrite() }
        prepared?.matches = (statement, matches)
    }

    /// Lets the statement at hand read the disk and take the steps of one that has written.
    func letGoOn() {
        limit.setMayUseDisk(true)
        meter.limit(to: options.writeStepsMax)
    }

    /// Steps that the request at hand may still take.
    var stepsLeft: Int { meter.stepsLeft }

    /// Whether the request at hand has written anything.
    var hasWritten: Bool { hasLogged || transaction.map { $0.position != transactionBegan } ?? false }

    /// Whether it has added to the proposals.
    private var hasLogged: Bool { (openPosition, proposals.batch.addedCount) != began }

    /// Whether the statement at hand has had its share of steps and may begin anew elsewhere.
    var isToBePutAside: Bool { !limit.mayUseDisk && meter.isSpent }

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
        let atHand = transaction.take()
        defer { transaction = atHand }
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

    /// A proposal that is not applied yet, as it was before it was packed.
    func written(at version: Version) -> ProposalPayload? { proposals.written(at: version) }

    func nextPacking(nowMilliseconds: UInt64) -> ProposalQueue.Packing? {
        if !proposals.hasClosed { closeBatch(nowMilliseconds: nowMilliseconds) }
        return proposals.nextPacking
    }

    func takeProposal(nowMilliseconds: UInt64) -> Proposal? {
        if !proposals.hasClosed { closeBatch(nowMilliseconds: nowMilliseconds) }
        return proposals.takeClosed()
    }

    // MARK: - Requests

    /// Has what `body` evaluates read and write within a transaction.
    func within(_ open: OpenTransaction, _ collection: CollectionState, _ body: () throws -> Evaluation) rethrows
        -> Evaluation
    {
        open.beginWriting()
        (transaction, collectionOfTransaction, transactionBegan) = (open, collection, open.position)
        let bytesBefore = open.byteCount
        defer {
            (transaction, collectionOfTransaction) = (nil, nil)
            transactions.byteCount += open.byteCount - bytesBefore
            open.endWriting()
        }
        return try body()
    }

    /// - Throws: ``ReadLimit/Reached`` or `wouldNeedDisk` in mode `cacheOnly`, when nothing was written yet and a read needs
    ///   the disk; ``TooManySteps`` then, when it needs long; ``Unprepared`` when a statement does.
    func evaluate(
        _ request: GroupRequest, _ context: EvaluationContext, _ mode: ReadMode, _ prepared: PreparedWrite? = nil,
        share: WriteShare? = nil
    ) throws -> Evaluation {
        isIndivisible = request.isExchangeOfNames
        mayWaitForRoom = request.operation.isStatement || request.operation == .installDescriptor
        let (mode, prepared) = isIndivisible ? (.any, nil) : (mode, prepared)
        self.prepared = prepared
        defer { (self.prepared, changedSinceSearch) = (nil, nil) }
        isBounded = mode == .cacheOnly || prepared?.hasReaders == true
        began = (openPosition, proposals.batch.addedCount)
        self.mode = mode
        isOneOfMany = request.documents.count > 8
        cost = 0
        bytesWritten = 0
        self.share = share
        resting = nil
        (waitsForRoom, holdsRoom) = (false, false)
        if let shipment = prepared?.shipment { try requireFetchedRecord(of: shipment) }
        limit.setMayUseDisk(mode == .any)
        defer { limit.setMayUseDisk(true) }
        validatesAt = WriteBody(request.body).bypassesValidation ? nil : Int64(clamping: context.nowMilliseconds)
        meter = WorkMeter(steps: options.stepsAtOnce)
        do {
            let evaluation = try meter.run { () throws in
                if mode == .any { meter.limit(to: options.writeStepsMax) }
                return try evaluated(request, context)
            }
            if isToBePutAside, !hasWritten, case .answer = evaluation.outcome { throw TooManySteps() }
            return evaluation
        } catch  where isToBePutAside && !hasWritten {
            throw TooManySteps()
        }
    }

    private func evaluated(_ request: GroupRequest, _ context: EvaluationContext) throws -> Evaluation {
        let reply: GroupReply?
        switch request.operation {
        case .insert: reply = try insert(request, try collection(request), context)
        case .update: reply = try update(request, try collection(request), context)
        case .delete: reply = try delete(request, try collection(request), context)
        case .findAndModify: reply = try withRoom { try findAndModify(request, try collection(request), context) }
        case .installDescriptor: reply = try withRoom { try installDescriptor(request, context) }
        case .dropCollection: reply = try dropCollection(request, context)
        case .buildIndex: reply = try buildIndex(request, try collection(request), context)
        case .releaseIfEmpty: reply = try releaseIfEmpty(request)
        case .promiseReadVersion: return try promiseReadVersion(request, context)
        case .checkExecuted: reply = try checkExecuted(request)
        case .expireSessions: reply = try expireSessions(request, context)
        case .expireDocuments: reply = try expireDocuments(request, try collection(request), context)
        case .adopt: reply = try adopt(request, try collection(request), context)
        case .quiesce: reply = try quiesce(request, try collection(request), context)
        case .commit: reply = try commit(request, context)
        case .outcome: reply = try outcome(request, context)
        case .finish: reply = try finish(request, context)
        case .forgetFinished: reply = try forgetFinished(request)
        case .record: reply = try beginRecording(request, context)
        case .fileEvents: reply = try fileEvents(request)
        case .trimEvents: reply = try trimEvents(request, context)
        case .backfill: throw QueryError(.illegalOperation, "the database takes the halves of a step one by one")
        case .find, .getMore, .killCursors, .count, .distinct, .aggregate, .explain, .statistics, .validate,
            .members, .changes, .interrupt, .closeVersion, .stagedHorizon, .keepTransactions, .events, .pastEvents,
            .keepSnapshots:
            preconditionFailure("\(request.operation) is no write")
        }
        guard let reply else { return rest() }
        return Evaluation(.answer(.reply(reply)), restsOn: groundPosition, wrote: hasLogged)
    }

    /// Nil when a request that writes one document has to wait for room first.
    @inline(__always)
    private func withRoom(_ evaluate: () throws -> GroupReply?) throws -> GroupReply? {
        do { return try evaluate() } catch is NoRoomYet {
            waitsForRoom = true
            return nil
        }
    }

    /// What the request at hand rests on. A transaction has seen nothing of the tip.
    private var groundPosition: TipPosition { transaction == nil || hasLogged ? lastPosition : 0 }

    /// What becomes of a request whose statements are not done.
    private func rest() -> Evaluation {
        var progress = prepared ?? PreparedWrite()
        progress.hasReaders = isBounded
        progress.isWhole = false
        progress.holdsRoom = false
        progress.run = resting
        progress.waitsForRoom = waitsForRoom
        // What looks at applied state next has to find there what the former statements wrote.
        let waits = resting?.waitsForCommit ?? !waitsForRoom
        resting = nil
        return Evaluation(.unfinished(progress), restsOn: waits ? groundPosition : 0, wrote: hasLogged)
    }

    /// The rule that documents of the request at hand have to keep.
    func validation(of collection: CollectionState) -> DocumentValidation? {
        validatesAt.flatMap { collection.validation?.at(nowMilliseconds: $0) }
    }

    /// The collection that a write is about, once the epochs agree.
    func collection(_ request: GroupRequest) throws -> CollectionState {
        if let collectionOfTransaction { return collectionOfTransaction }
        guard let state = catalog[request.collection], state.epoch == request.epoch else {
            throw GroupFailure.mismatch(catalog, request)
        }
        guard !state.owned.isEmpty, !state.descriptor.isSealed else {
            throw GroupFailure.staleEpoch(current: state.epoch)
        }
        if !totals.has(state.id) { totals.begin(state.id, try storedTotals(of: state.id)) }
        return state
    }

    // MARK: - Totals

    private func storedTotals(of collection: CollectionID) throws -> CollectionTotals? {
        try view.get(CollectionTotals.key(collection)[...]).flatMap { value throws in
            try CollectionTotals(decoding: value, era: totals.era)
        }
    }

    /// Notes what a change does to the totals of a collection.
    @inline(__always)
    func count(_ collection: CollectionState, documents: Int, bytes: Int) {
        if let transaction { return transaction.count(collection.id, documents: documents, bytes: bytes) }
        totals.add(collection.id, documents: documents, bytes: bytes)
    }

    /// Notes what a transaction that commits does to the totals.
    func count(_ changes: [CollectionID: CollectionTotals]) throws {
        for (id, change) in changes.sorted(by: { $0.key < $1.key }) where catalog[id] != nil {
            if !totals.has(id) { totals.begin(id, try storedTotals(of: id)) }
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
        willWrite()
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
    /// - Returns: the version of the last entry at or below `version`, applied or under way, and the position that has to be applied
    ///   before that is final; zero when it is.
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

    /// The largest version for which the applied state is known to be what a read sees, now and for ever: no write that is under
    /// way or to come has a version at or below it. Costs no write.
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

    private func promiseReadVersion(_ request: GroupRequest, _ context: EvaluationContext) throws -> Evaluation {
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

extension GroupRequest {
    /// Two updates of the catalog's entries, by which one collection takes another's name. Between them the name is
    /// free: a reader would find nothing, and a writer would make a new collection.
    fileprivate var isExchangeOfNames: Bool {
        guard collection == .catalog, operation == .update, documents.count == 2 else { return false }
        // Two entries that are renewed or dropped together give no name, and may be long.
        let last = documents[1]["u"]?.asDocument
        return last?["$set"] == nil && last?["state"] != "dropping"
    }
}
