import CairnBSON
import CairnProtocol

/// The statements of one write command: which of them a retry finds executed, what went wrong with which, and what the
/// session has to remember.
struct StatementRun {
    /// A list for the reply. Each slice adds a part of its own, and so need not copy what the earlier ones found.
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
    /// True if it has to wait for the reservation for large documents.
    private(set) var waitsForReservation = false
    /// The first statement that is not done.
    private(set) var next = 0

    private var n = 0
    private var nModified = 0
    /// What each statement came to, `n` and `nModified` by turns, when the sender wants to know.
    private var each: [Int32]?
    private var upserted = Findings()
    private var errors = Findings()
    private var failed: Set<Int> = []

    private init(_ request: GroupRequest, session: SessionID?, record: SessionRecord?) {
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
    private var isFenced: Bool { record?.isFenced(repetition) == true && hasOpenStatements }

    /// Keeps earlier copies from doing what this one, which is about to be answered, has left undone.
    private mutating func fenceEarlierCopies() {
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
    private mutating func goOn(from earlier: StatementRun) {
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

    private mutating func fail(_ index: Int, _ error: QueryError) {
        errors.append(WriteReply.error(error, at: index))
        failed.insert(index)
    }

    /// Writes the session's record into the open batch if statements were added since.
    mutating func flush(_ write: WriteOperation) {
        guard isRecordChanged, let session, let record else { return }
        write.store(record, of: session)
        isRecordChanged = false
    }

    // MARK: - Life cycle

    /// Starts the statements of a write command, or goes on with them.
    ///
    /// - Throws: ``QueryError`` 225 or 217 when the session is past the request; ``GroupFailure/claimLost``;
    ///   ``GroupFailure/staleEpoch(current:)`` when it has to wait, see ``Quiescence``.
    init(_ request: GroupRequest, on collection: CollectionState, _ write: WriteOperation) throws {
        if let stamp = request.session {
            let retryable = RetryableWrite(stamp, part: request.part)
            self.init(request, session: retryable.session, record: try retryable.begin(request, on: collection, write))
            // What was carried out before is reported again to anyone.
            if let attempt = request.attempt, hasOpenStatements {
                try write.term.claims.require(retryable.session, retryable.claim(attempt))
            }
            if isFenced { throw GroupFailure.unavailable("a later copy of this write has been answered") }
        } else {
            self.init(request, session: nil, record: nil)
        }
        if let earlier = write.prepared?.run { goOn(from: earlier) }
        if write.term.quiescence.isQuiet(collection.id, write.context),
            request.documents.contains(where: request.isAboutMany),
            request.documents.indices.allSatisfy({ earlierResult($0) == nil })
        {
            throw GroupFailure.staleEpoch(current: collection.epoch)
        }
    }

    /// Carries out one statement of several. An error of the statement is noted; one of the disk ends the request.
    ///
    /// When the batch has become as large as a log entry should be, it is closed, with the session's record in it.
    ///
    /// - Returns: what the request needs, if this evaluation has nothing to show. Otherwise a need pauses the run.
    mutating func execute(
        _ index: Int, _ write: inout WriteOperation,
        _ body: (inout StatementRun, inout WriteOperation) throws -> WriteNeed?
    ) throws -> WriteNeed? {
        write.beginStatement(index, isOneOfOrdered: isOrdered && count > 1)
        var need: WriteNeed?
        do { need = try body(&self, &write) } catch {
            if let exceeded = write.need(for: error) {
                need = exceeded
            } else if let error = error as? QueryError {
                fail(index, error)
            } else {
                // What the statements before wrote stays, and so must the memory of it.
                flush(write)
                throw error
            }
        }
        if let need, !pause(at: index, for: need, write) { return need }
        if write.isIndivisible, index + 1 < count { return nil }
        if write.term.isBatchFull {
            flush(write)
            write.term.closeBatch(nowMilliseconds: write.context.nowMilliseconds)
        }
        if index + 1 < count, !isPaused, !isStopped, write.mustYield { rest(before: index + 1) }
        return nil
    }

    /// - Returns: false if the run is not paused, because the request has to ask for `need` at once.
    private mutating func pause(at index: Int, for need: WriteNeed, _ write: WriteOperation) -> Bool {
        switch need {
        case .conflict:
            // The transaction ends or begins anew, with all that its statements did.
            return false
        case .reservation:
            rest(before: index)
            waitsForReservation = true
        case .search where write.hasWritten:
            // It begins anew with this statement, and nothing written, once what the former ones wrote is applied.
            pause(at: index, nil)
        case .search where write.prepared?.run?.waitsForCommit == false:
            // Its documents are looked for in applied state, which may still lack what the last slice wrote.
            rest(before: index, waitsForCommit: true)
        default:
            // The statements before it are done, and are applied before this one is prepared.
            guard write.hasWritten || index > (write.prepared?.run?.next ?? 0) else { return false }
            rest(before: index, waitsForCommit: true)
        }
        return true
    }

    /// Ends an evaluation of statements, with the reply unless the run is paused.
    ///
    /// - Parameter counts: whether the reply has `nModified`, as that of an update does.
    mutating func end(counts: Bool, _ write: WriteOperation) -> WriteStep<GroupReply> {
        store(write)
        guard !isPaused else { return .needs(.slice(self)) }
        let reply = WriteReply(
            matched: n, modified: counts ? nModified : nil, upserted: upserted.all, errors: errors.all, each: each)
        return .ready(GroupReply(reply))
    }

    /// Writes what the session has to remember of an evaluation.
    mutating func store(_ write: WriteOperation) {
        // An evaluation that is over its budget begins anew, and must not have written.
        if !isPaused, write.hasWritten || !write.isOverBudget { fenceEarlierCopies() }
        flush(write)
    }
}
