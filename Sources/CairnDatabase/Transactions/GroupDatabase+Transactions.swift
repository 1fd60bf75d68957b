import CairnBSON
import CairnBase
import CairnDefects
import CairnProtocol
import CairnStorage

// How a request gets its snapshot: it waits for staged transactions, chooses a version, and enters its transaction.
extension GroupDatabase {
    /// A first statement has told nobody its snapshot and holds nothing, so it can wait and take a newer one.
    private static let firstStatementPatienceMilliseconds: UInt64 = 50

    // MARK: - Staged transactions

    /// A staged transaction that may change what a request finds at a version.
    func blocker(of request: GroupRequest, through version: Version) -> SessionStamp? {
        guard staged.hasPending, !options.defects.contains(.readPastStaged) else { return nil }
        let named = catalog[request.collection].flatMap(request.namedRecords)
        let joins = request.operation == .aggregate || request.operation == .explain
        let joined = joins ? (try? ReadBody(request.body).joined().map(\.id)) ?? [] : []
        let (table, forgets) = (transactions, options.defects.contains(.forgetStagedLocks))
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
    func waitForAcknowledged(_ request: GroupRequest, _ retry: inout RequestRetryState) -> Evaluation? {
        guard request.operation.isStatement || request.operation == .promiseReadVersion || !request.operation.isWrite
        else { return nil }
        let arrival = retry.arrival ?? engine.lastVersion
        retry.arrival = arrival
        return blocker(of: request, through: arrival).map(blocked(by:))
    }

    // MARK: - Versions of reads

    /// Chooses the version of a read that names none and cannot take the newest; `retry.version` is that then.
    ///
    /// - Returns: what the read has to wait for until its version is final.
    func settleVersion(
        of request: GroupRequest, _ context: EvaluationContext, _ retry: inout RequestRetryState
    ) throws -> Evaluation? {
        if let wanted = request.readVersion { return try waitUntilFinal(wanted, for: request, context) }
        guard request.operation != .statistics else { return nil }
        if let wait = waitForAcknowledged(request, &retry) { return wait }
        if retry.version == nil, blocker(of: request, through: .max) == nil { return nil }
        // Those that were staged meanwhile may commit below the newest version. Later ones cannot, so this ends.
        let version = retry.version ?? engine.lastVersion
        retry.version = version
        return try waitUntilFinal(version, for: request, context)
    }

    /// Sees to it that what a request reads at `version` never changes any more.
    ///
    /// - Returns: the wait, when the promise for the version has to get into the log first, writes at or below it are
    ///   still under way, or a staged transaction may commit there.
    func waitUntilFinal(
        _ version: Version, for request: GroupRequest, _ context: EvaluationContext
    ) throws -> Evaluation? {
        if let evaluator {
            guard evaluator.clock.observe(version, nowMilliseconds: context.nowMilliseconds) else {
                throw QueryError(
                    .badValue,
                    "read version \(version) is too far in the future: a node's clock is, or was, more than a minute "
                        + "ahead")
            }
            let position = try evaluator.promise(version, context)
            guard position == 0 else { return Evaluation(.again, restsOn: position) }
        } else if version > engine.lastVersion {
            // A follower promises nothing, but what it has applied is final.
            throw GroupFailure.unavailable("version \(version) is not applied on this replica")
        }
        return blocker(of: request, through: version).map(blocked(by:))
    }

    // MARK: - Statements

    /// Settles the snapshot of a read (`retry.version`), and gives it what its transaction has written here.
    ///
    /// - Returns: what it has to wait for first.
    func beginRead(
        _ request: GroupRequest, in mark: TransactionMark, of collection: CollectionState,
        _ context: EvaluationContext, _ retry: inout RequestRetryState, overlay: inout Overlay?
    ) throws -> Evaluation? {
        let evaluator = try requireTerm()
        guard mark.workspace != 0 || mark.isSerializable else {
            return try settleSnapshot(of: request, mark, evaluator, context, &retry)
        }
        switch try enter(mark, request, collection, evaluator, context, &retry) {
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
        _ context: EvaluationContext, _ retry: inout RequestRetryState
    ) throws -> Evaluation {
        let now = context.monotonicMilliseconds
        let end = retry.patienceEnd ?? now + Self.firstStatementPatienceMilliseconds
        guard request.transaction?.snapshot == nil, now < end else {
            evaluator.transactions.close(transaction.id)
            let namespace = descriptor(of: request.collection)?.namespace ?? ""
            throw QueryError(
                .writeConflict,
                "Write conflict in \(namespace): another has written the document, or a unique value of it, since "
                    + "this transaction began. Run the transaction again")
        }
        evaluator.transactions.remove(transaction)
        retry = RequestRetryState()
        (retry.patienceEnd, retry.startsOver) = (end, true)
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
        _ context: EvaluationContext, _ retry: inout RequestRetryState
    ) throws -> TransactionEntry {
        try evaluator.catalog.requireRecordedLevel()
        let table = evaluator.transactions
        var held = table.all[mark.id]
        let expected = options.defects.contains(.reopenLostTransaction) ? 0 : max(mark.workspace, retry.workspace)
        guard expected == 0 || held?.workspace == expected else { throw lost(mark.id) }
        // The first request has come twice.
        if let held { retry.version = held.snapshot }
        if let wait = try settleSnapshot(of: request, mark, evaluator, context, &retry) { return .waits(wait) }
        guard let snapshot = retry.version else { preconditionFailure("a settled snapshot has a version") }
        if held == nil {
            guard table.all.count < options.transactionsMax else {
                throw QueryError(.transactionTooLarge, "group \(group.rawValue) has too many open transactions")
            }
            held = try table.open(mark.id, at: snapshot, now: context.monotonicMilliseconds)
        }
        guard let held, held.isOpen, held.snapshot == snapshot else { throw lost(mark.id) }
        retry.workspace = held.workspace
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

    /// Chooses a statement's snapshot, which `retry.version` is then.
    ///
    /// - Returns: what it has to wait for until that is final.
    private func settleSnapshot(
        of request: GroupRequest, _ mark: TransactionMark, _ evaluator: Evaluator, _ context: EvaluationContext,
        _ retry: inout RequestRetryState
    ) throws -> Evaluation? {
        if mark.snapshot == nil, retry.version == nil, let wait = waitForAcknowledged(request, &retry) { return wait }
        let version = mark.snapshot ?? retry.version ?? max(request.time, evaluator.snapshotAtOnce(context))
        retry.version = version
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
}

extension GroupRequest {
    /// The id keys of the only records whose state can matter to what the request finds; nil when it searches. An
    /// insertion finds nothing that it does not lock.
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
            records.append(collection.idKey(id))
        }
        return records
    }
}
