import CairnBSON
import CairnBase
import CairnDefects
import CairnProtocol
import CairnQuery
import CairnStorage

/// What the evaluations of one request have settled, so that it gets to its end however often it has to wait.
public struct Course: Sendable {
    /// The applied version when it came. What was acknowledged by then is staged at or below it.
    var arrival: Version?
    /// The version that it reads at, once that is chosen.
    var version: Version?
    /// What the group holds of its transaction.
    var workspace: UInt64 = 0
    /// Until when a transaction's first statement waits for a lock, by the monotonic clock in milliseconds.
    public internal(set) var patienceEnd: UInt64?
    /// Set when what was prepared for it is void. Whoever holds that clears both.
    public var startsOver = false

    public init() {}

    /// What the answer says of the request's transaction.
    public func mark(answering mark: TransactionMark) -> TransactionMark {
        TransactionMark(mark.id, snapshot: version, workspace: workspace)
    }
}

// How requests enter transactions, and get past those that are staged.
extension GroupDatabase {
    /// A first statement has told nobody its snapshot and holds nothing, so it can wait and take a newer one.
    private static let firstStatementPatienceMilliseconds: UInt64 = 50
    /// The router of a staged transaction has finished it by then, unless it is gone.
    private static let stagedPatienceMilliseconds: UInt64 = 1_000

    // MARK: - Staged transactions

    /// A staged transaction that may change what a request finds at a version.
    func blocker(of request: GroupRequest, through version: Version) -> SessionStamp? {
        guard staged.hasPending, !options.defects.contains(.readPastStaged) else { return nil }
        let named = catalog[request.collection].flatMap(request.namedRecords)
        let joins = request.operation == .aggregate || request.operation == .explain
        let joined = joins ? (try? ReadBody(request.body).joined().map(\.id)) ?? [] : []
        let (table, forgets) = (evaluator?.transactions, options.defects.contains(.forgetStagedLocks))
        return staged.pending.lazy.filter { id, record in
            if forgets, table?.all[id]?.isInherited == true { return false }
            if joined.contains(where: { record.mayChange($0, at: version) }) { return true }
            guard record.mayChange(request.collection, at: version) else { return false }
            guard let named, let table, table.all[id]?.isInherited == false else { return true }
            return named.contains { table.locks[$0]?.id == id }
        }.map(\.key).min()
    }

    /// A client may have been told of a commit while it is only staged here, so whoever comes later has to see it.
    ///
    /// - Returns: the wait, until those are finished that were staged when the request came.
    func waitForAcknowledged(_ request: GroupRequest, _ course: inout Course) -> Evaluation? {
        guard request.operation.isStatement || request.operation == .promiseReadVersion || !request.operation.isWrite
        else { return nil }
        let arrival = course.arrival ?? engine.lastVersion
        course.arrival = arrival
        return blocker(of: request, through: arrival).map(blocked(by:))
    }

    // MARK: - Statements

    /// Settles the snapshot of a read (`course.version`), and gives it what its transaction has written here.
    ///
    /// - Returns: what it has to wait for first.
    func beginRead(
        _ request: GroupRequest, in mark: TransactionMark, of collection: CollectionState,
        _ context: EvaluationContext, _ course: inout Course, overlay: inout Overlay?
    ) throws -> Evaluation? {
        guard let evaluator else { throw GroupFailure.unavailable("this replica does not take part in a term yet") }
        guard mark.workspace != 0 || mark.isSerializable else {
            return try settleSnapshot(of: request, mark, evaluator, context, &course)
        }
        switch try enter(mark, request, collection, evaluator, context, &course) {
        case .waits(let wait): return wait
        case .open(let transaction):
            if transaction.totals[collection.id] != nil { overlay = transaction.lend() }
            return nil
        }
    }

    /// Ends the transaction of a write that has met a conflict, or has its first statement begin anew.
    ///
    /// - Parameter holder: the open transaction that has the lock; nil if the key was written since the snapshot.
    /// - Throws: ``QueryError`` 112.
    func resolveConflict(
        of transaction: OpenTransaction, _ request: GroupRequest, with holder: SessionStamp?, _ evaluator: Evaluator,
        _ context: EvaluationContext, _ course: inout Course
    ) throws -> Evaluation {
        let now = context.monotonicMilliseconds
        let end = course.patienceEnd ?? now + Self.firstStatementPatienceMilliseconds
        guard request.transaction?.snapshot == nil, now < end else {
            evaluator.transactions.close(transaction.id)
            let namespace = descriptor(of: request.collection)?.namespace ?? ""
            throw QueryError(
                .writeConflict,
                "Write conflict in \(namespace): another has written the document, or a unique value of it, since "
                    + "this transaction began. Run the transaction again")
        }
        evaluator.transactions.remove(transaction)
        course = Course()
        (course.patienceEnd, course.startsOver) = (end, true)
        return holder.map(blocked(by:)) ?? awaitingProposals
    }

    enum TransactionEntry {
        case open(OpenTransaction)
        /// The statement's snapshot is not final yet.
        case waits(Evaluation)
    }

    /// Finds what the group holds of a statement's transaction, or opens that.
    func enter(
        _ mark: TransactionMark, _ request: GroupRequest, _ collection: CollectionState, _ evaluator: Evaluator,
        _ context: EvaluationContext, _ course: inout Course
    ) throws -> TransactionEntry {
        try evaluator.catalog.requireRecordedLevel()
        let table = evaluator.transactions
        var held = table.all[mark.id]
        let expected = options.defects.contains(.reopenLostTransaction) ? 0 : max(mark.workspace, course.workspace)
        guard expected == 0 || held?.workspace == expected else { throw lost(mark.id) }
        // The first request has come twice.
        if let held { course.version = held.snapshot }
        if let wait = try settleSnapshot(of: request, mark, evaluator, context, &course) { return .waits(wait) }
        guard let snapshot = course.version else { preconditionFailure("a settled snapshot has a version") }
        if held == nil {
            guard table.all.count < options.transactionsMax else {
                throw QueryError(.transactionTooLarge, "group \(group.rawValue) has too many open transactions")
            }
            held = try table.open(mark.id, at: snapshot, now: context.monotonicMilliseconds)
        }
        guard let held, held.isOpen, held.snapshot == snapshot else { throw lost(mark.id) }
        course.workspace = held.workspace
        held.collections.insert(collection.id)
        held.isSnapshotWhole = !staged.pending.contains { $0.value.mayChange(collection.id, at: snapshot) }
        if mark.isSerializable { held.reads.add(request.namedRecords(in: collection), of: collection.id) }
        return .open(held)
    }

    private func lost(_ id: SessionStamp) -> QueryError {
        QueryError(
            .noSuchTransaction,
            "Transaction \(id.transactionNumber) has been aborted: group \(group.rawValue) has another leader, one of "
                + "its collections was changed, or it was open or cut off for too long")
    }

    /// Chooses a statement's snapshot, which `course.version` is then.
    ///
    /// - Returns: what it has to wait for until that is final.
    private func settleSnapshot(
        of request: GroupRequest, _ mark: TransactionMark, _ evaluator: Evaluator, _ context: EvaluationContext,
        _ course: inout Course
    ) throws -> Evaluation? {
        if mark.snapshot == nil, course.version == nil, let wait = waitForAcknowledged(request, &course) { return wait }
        let version = mark.snapshot ?? course.version ?? max(request.time, evaluator.snapshotAtOnce(context))
        course.version = version
        // A quiet group still has older versions. That a read works should not depend on that.
        if let named = mark.snapshot, !snapshotLeases.contains(named),
            VersionClock.milliseconds(of: named) + options.historyMilliseconds < context.nowMilliseconds
        {
            throw QueryError(
                .snapshotTooOld,
                "the snapshot is older than storage.history-seconds, \(options.historyMilliseconds / 1_000)")
        }
        return try waitUntilFinal(version, for: request, context)
    }

    // MARK: - Upkeep

    public var hasOpenTransactions: Bool { evaluator?.transactions.all.values.contains(where: \.isOpen) == true }

    /// Whether ``takeEndedTransactions()`` has any.
    public var hasEndedTransactions: Bool { evaluator?.transactions.ended.isEmpty == false }

    /// The transactions that have let go of their locks since the last call.
    public func takeEndedTransactions() -> [SessionStamp] {
        evaluator.map { exchange(&$0.transactions.ended, with: []) } ?? []
    }

    func keepTransactions(_ request: GroupRequest, _ context: EvaluationContext) -> GroupReply {
        for id in KeepBody(request.body).ids {
            evaluator?.transactions.all[id]?.heardAt = context.monotonicMilliseconds
        }
        return GroupReply()
    }

    /// Aborts the transactions that have been open for too long, or whose router is gone. Call it every second or so.
    public func expireTransactions(_ context: EvaluationContext) {
        guard let table = evaluator?.transactions else { return }
        let now = context.monotonicMilliseconds
        let (lifetime, silence) = (options.transactionMillisecondsMax, options.routerSilenceMillisecondsMax)
        for old in table.those(where: { $0.isOpen && min($0.since + lifetime, $0.heardAt + silence) < now }) {
            table.close(old.id)
        }
        table.fences = table.fences.filter { $0.value > now }
    }

    public func errands(_ context: EvaluationContext) -> TransactionErrands {
        guard let table = evaluator?.transactions else { return TransactionErrands(overdue: [], participants: []) }
        let now = context.monotonicMilliseconds
        let overdue = table.those { !$0.isOpen && ($0.isInherited || $0.since + Self.stagedPatienceMilliseconds < now) }
        return TransactionErrands(
            overdue: overdue.map { ($0.id, $0.record?.participants ?? []) },
            participants: Set(staged.finished.values.lazy.flatMap(\.participants)).sorted())
    }

    /// One transaction as this leader holds it.
    public struct TransactionStatus: Sendable {
        public let id: SessionStamp
        public let isStaged: Bool
        public let locks: Int
        public let byteCount: Int
        /// Since it was opened or staged; nil when a former leader did that.
        public let milliseconds: UInt64?
        public let namespaces: [String]
    }

    public func transactions(_ context: EvaluationContext) -> [TransactionStatus] {
        (evaluator?.transactions.those { _ in true } ?? []).map {
            TransactionStatus(
                id: $0.id, isStaged: !$0.isOpen, locks: $0.lockCount, byteCount: $0.byteCount,
                milliseconds: $0.isInherited ? nil : context.monotonicMilliseconds - $0.since,
                namespaces: $0.collections.compactMap { catalog[$0]?.descriptor.namespace }.sorted())
        }
    }
}

extension GroupRequest {
    /// The only records whose state can matter to what the request finds; nil when it searches. An insertion finds
    /// nothing that it does not lock.
    fileprivate func namedRecords(in collection: CollectionState) -> [[UInt8]]? {
        let statements: [(filter: Document?, whole: Document)]
        switch operation {
        case .insert: return []
        case .find, .findAndModify: statements = [(ReadBody(body).filter, body)]
        case .update, .delete:
            guard documents.count <= 64 else { return nil }
            statements = documents.map { ($0["q"]?.asDocument, $0) }
        default: return nil
        }
        var records: [[UInt8]] = []
        for (filter, whole) in statements {
            // Under a collation an `_id` means all that are equal to it.
            guard let id = filter?["_id"], KeySpace.isPlainID(id), collection.collation == nil,
                whole["collation"] == nil
            else { return nil }
            records.append(collection.recordKey(id: id))
        }
        return records
    }
}
