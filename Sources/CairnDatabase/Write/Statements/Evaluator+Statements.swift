import CairnBSON
import CairnQuery

/// The statements of one write command: which of them a retry finds executed, what went wrong with which, and what the
/// session has to remember.
struct StatementRun {
    /// A list for the reply. Each share adds a part of its own, and so need not copy what the earlier ones found.
    private struct Findings {
        private var earlier: [[Value]] = []
        private var own: [Value] = []

        init() {}

        init(following last: Findings) { earlier = last.own.isEmpty ? last.earlier : last.earlier + [last.own] }

        var isEmpty: Bool { earlier.isEmpty && own.isEmpty }
        var all: [Value] { earlier.isEmpty ? own : earlier.flatMap { $0 } + own }

        mutating func append(_ value: Value) { own.append(value) }
    }

    private let statementIDs: [Int32]
    private(set) var record: SessionRecord?
    private let session: SessionID?
    private let repetition: Repetition?
    /// How many statements there are.
    let count: Int
    private var isRecordChanged = false
    let isOrdered: Bool
    /// Whether the request has to be evaluated again for the rest of its statements.
    private(set) var isPaused = false
    /// Whether that has to wait until what was written is applied.
    private(set) var waitsForCommit = false
    /// The first statement that is not done.
    private(set) var next = 0

    private var n = 0
    private var nModified = 0
    /// What each statement came to, `n` and `nModified` by turns, when the sender wants to know.
    private var each: [Int32]?
    private var upserted = Findings()
    private var errors = Findings()
    private var failed: Set<Int> = []

    init(_ request: GroupRequest, session: SessionID?, record: SessionRecord?) {
        statementIDs = request.statementIDs
        count = request.documents.count
        self.session = session
        self.record = record
        canPause = record != nil
        repetition = Repetition(in: request.body)
        let asked = WriteBody(request.body)
        isOrdered = asked.isOrdered
        if asked.wantsEach { each = Array(repeating: 0, count: 2 * request.documents.count) }
    }

    var hasErrors: Bool { !errors.isEmpty }
    /// Whether the statements after one that failed are left alone.
    var isStopped: Bool { isOrdered && hasErrors }

    func statementID(_ index: Int) -> Int32 {
        index < statementIDs.count ? statementIDs[index] : Int32(truncatingIfNeeded: index)
    }

    /// The result of an earlier execution of the statement at `index`.
    func earlierResult(_ index: Int) -> StatementResult? {
        record?.result(of: statementID(index))
    }

    /// Whether another copy of the request could still do something. A `findAndModify` has its statement in its body.
    private var hasOpenStatements: Bool { (0..<max(count, 1)).contains { earlierResult($0) == nil } }

    /// Whether this copy must not be carried out; see `Repetition`.
    var isFenced: Bool { record?.isFenced(repetition) == true && hasOpenStatements }

    /// Keeps earlier copies from doing what this one, which is about to be answered, has left undone.
    mutating func fenceEarlierCopies() {
        guard let repetition, record != nil, hasOpenStatements else { return }
        record?.addFence(repetition)
        isRecordChanged = true
    }

    /// Whether somebody remembers how far a statement is, so that it need not be carried out at once.
    ///
    /// Stored, since a comparison of ``record`` with nil copies it.
    let canPause: Bool

    /// Goes on where an earlier evaluation of the request came to. What its statements did is in the session's record,
    /// but not what was wrong with them.
    mutating func goOn(from earlier: StatementRun) {
        next = earlier.next
        n = earlier.n
        nModified = earlier.nModified
        each = earlier.each
        upserted = Findings(following: earlier.upserted)
        errors = Findings(following: earlier.errors)
        failed = earlier.failed
    }

    /// Ends the run before the statement at `index`, so that others have their turn.
    ///
    /// - Parameter waitsForCommit: whether that statement will be looked at in applied state.
    mutating func rest(before index: Int, waitsForCommit: Bool = false) {
        next = index
        self.waitsForCommit = waitsForCommit
        isPaused = true
    }

    /// Ends the run before the statement at `index` is done.
    ///
    /// What came before it is remembered, also where it changed nothing: it must not be carried out after a part of this one. Except for
    /// errors, which are found again.
    ///
    /// - Parameter progress: what it has come to, if it has begun.
    mutating func pause(at index: Int, _ progress: StatementResult?) {
        for earlier in 0..<index where !failed.contains(earlier) && earlierResult(earlier) == nil {
            let id = statementID(earlier)
            record?.add(id, StatementResult(n: 0))
        }
        if let progress { remember(progress, at: index) }
        isRecordChanged = true
        rest(before: index, waitsForCommit: true)
    }

    /// Notes how far the statement at `index` is, if it has come anywhere.
    mutating func remember(_ progress: StatementResult, at index: Int) {
        guard progress.after != nil else { return }
        let id = statementID(index)
        record?.add(id, progress)
        isRecordChanged = record != nil
    }

    /// Adds what the statement at `index` came to, now or in an earlier execution.
    mutating func count(_ index: Int, _ result: StatementResult) {
        n += Int(result.n)
        nModified += Int(result.nModified)
        each?[2 * index] = result.n
        each?[2 * index + 1] = result.nModified
    }

    /// Notes that the statement at `index` was executed. What changed nothing is not remembered: it may be tried again,
    /// here or, under the same number, with another document in mind.
    mutating func executed(_ index: Int, _ result: StatementResult) {
        guard canPause, result.n > 0 || earlierResult(index) != nil else { return }
        let id = statementID(index)
        record?.add(id, result)
        isRecordChanged = true
    }

    mutating func addUpserted(_ index: Int, _ id: Value) { upserted.append(WriteReply.upserted(id, at: index)) }

    mutating func fail(_ index: Int, _ error: QueryError) {
        errors.append(WriteReply.error(error, at: index))
        failed.insert(index)
    }

    /// Writes the session's record into the open batch if statements were added since.
    mutating func flush(into evaluator: Evaluator) {
        guard isRecordChanged, let session, let record else { return }
        evaluator.store(record, of: session)
        isRecordChanged = false
    }

    /// - Parameter counts: whether the reply has `nModified`, as that of an update does.
    /// - Returns: nil when there is more to do.
    func reply(counts: Bool) -> GroupReply? {
        guard !isPaused else { return nil }
        return GroupReply(
            WriteReply(
                matched: n, modified: counts ? nModified : nil, upserted: upserted.all, errors: errors.all, each: each))
    }
}

extension Evaluator {
    /// Starts the statements of a write command.
    ///
    /// - Throws: ``QueryError`` 225 or 217 when the session is past the request; ``GroupFailure/claimLost``;
    ///   ``GroupFailure/staleEpoch(current:)`` when it has to wait, see ``quiesce(_:_:_:)``.
    func beginStatements(
        _ request: GroupRequest, _ collection: CollectionState, _ context: EvaluationContext
    ) throws -> StatementRun {
        let earlier = prepared?.run
        guard let stamp = request.session else {
            var run = StatementRun(request, session: nil, record: nil)
            if let earlier { run.goOn(from: earlier) }
            try requireNoQuiet(for: request, run, in: collection, context)
            return run
        }
        let session = SessionID(stamp, part: request.part)
        let copy = awaitsRetries(collection, context) ? collection.id : nil
        var record = try beginWrite(stamp, session, context)
        record = try withOtherParts(record, of: request, stamp, session, adoptedBy: copy)
        if let copy { record = try withAdopted(record, stamp, session, by: copy) }
        var run = StatementRun(request, session: session, record: record)
        try requireClaim(of: request, run)
        if run.isFenced { throw GroupFailure.unavailable("a later copy of this write has been answered") }
        if let earlier { run.goOn(from: earlier) }
        try requireNoQuiet(for: request, run, in: collection, context)
        return run
    }

    /// Ends an evaluation of statements: with the reply, or, when there is more to do, with nil and ``resting``.
    func end(_ run: inout StatementRun, counts: Bool) -> GroupReply? {
        store(ending: &run)
        if run.isPaused { resting = run }
        return run.reply(counts: counts)
    }

    /// Writes what the session has to remember of an evaluation.
    func store(ending run: inout StatementRun) {
        // What is put aside is evaluated anew, and must not have written.
        if !run.isPaused, hasWritten || !isToBePutAside { run.fenceEarlierCopies() }
        run.flush(into: self)
    }

    /// Statements whose documents are looked for together: as many as are carried out before others have their turn.
    /// For those behind them it would have to be done again.
    func statementsAhead(changing keys: Int) -> Int {
        min(
            options.changeCostAtOnce / (Self.statementCost + keys) + 1, share == nil ? .max : Self.statementsAheadInTime
        )
    }

    /// So many fit into the shortest share that goes by the clock.
    private static let statementsAheadInTime = 32

    /// In mode `cacheOnly`, looks for the documents that the statements name by `_id`: a statement can still be put
    /// aside when an earlier one has written, but that has to commit first.
    ///
    /// - Throws: ``ReadLimit/Reached`` when one of them may be on the disk.
    func lookAhead(_ statements: ArraySlice<Document>, in collection: CollectionState) throws {
        guard statements.count > 1, !limit.mayUseDisk else { return }
        var key: [UInt8] = []
        for statement in statements {
            guard let id = statement["q"]?.asDocument?["_id"], KeySpace.isPlainID(id) else { continue }
            collection.makeRecordKey(id: id, in: &key)
            _ = try view.get(key[...])
        }
    }

    /// Carries out one statement of several; an error of the statement is noted, one of the disk ends the request.
    ///
    /// When the batch has become as large as a log entry should be, it is closed, with the session's record in it.
    func statement(
        _ index: Int, of run: inout StatementRun, _ context: EvaluationContext,
        _ body: (inout StatementRun) throws -> Void
    ) throws {
        beginStatement(index)
        changes.order.matters = run.isOrdered && run.count > 1 && transaction == nil && catalog.level >= .safeguards
        defer { changes.order.matters = false }
        do {
            try body(&run)
        } catch is NoRoomYet {
            waitsForRoom = true
            run.rest(before: index)
        } catch let need as Unprepared where hasWritten && !need.hasDocument {
            // It begins anew with this statement, and nothing written, once what the former ones wrote is applied.
            run.pause(at: need.statement, nil)
        } catch let need as Unprepared where !need.hasDocument && prepared?.run?.waitsForCommit == false {
            // Its documents are looked for in applied state, which may still lack what the last share wrote.
            run.rest(before: index, waitsForCommit: true)
        } catch  where isToBePutAside || ReadLimit.isReached(error) || error is Unprepared || error is Locked {
            // This statement has written nothing. Those before it are done, and applied before this one is prepared.
            guard hasWritten || index > (prepared?.run?.next ?? 0) else {
                throw isToBePutAside ? TooManySteps() : error
            }
            run.rest(before: index, waitsForCommit: true)
        } catch let error as QueryError {
            run.fail(index, error)
        } catch {
            // What the statements before wrote stays, and so must the memory of it.
            run.flush(into: self)
            throw error
        }
        if isIndivisible, index + 1 < run.count { return }
        if isBatchFull {
            run.flush(into: self)
            closeBatch(nowMilliseconds: context.nowMilliseconds)
        }
        if index + 1 < run.count, !run.isPaused, !run.isStopped, hasHadItsShare { run.rest(before: index + 1) }
    }
}
