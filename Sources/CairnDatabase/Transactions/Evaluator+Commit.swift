import CairnBSON
import CairnProtocol
import CairnStorage

// A small transaction in one group commits as any write does: its writes go into the open batch.
//
// Any other is *staged*: each of its groups logs its writes under keys of the system's. It is committed as soon as all
// have, at the highest of their versions, so there is no coordinator to lose. To *finish* it is to tell each group so.
// Every replica then applies the writes at that one version, though its log has moved on; whoever might read them has
// waited meanwhile.
extension Evaluator {
    /// Bytes of writes that go into one log entry.
    private static let partBytes = 1 << 20
    /// Staging that has made no step for so long was given up.
    static let stagingPatienceMilliseconds: UInt64 = 5_000
    private static let forgottenAtOnce = 4_000

    /// Commits a small transaction, or stages the next part of any other.
    func commit(_ request: GroupRequest, _ context: EvaluationContext) throws -> WriteStep<GroupReply> {
        let mark = try mark(of: request)
        guard let transaction = transactions.all[mark.id], transaction.workspace == mark.workspace,
            transaction.isOpen || transaction.unstaged != nil
        else { return .ready(try outcome(request, context)) }
        if transaction.isOpen {
            let asked = CommitBody(request.body)
            if let refusal = try refusal(toCommit: transaction, asked, context) {
                transactions.close(mark.id)
                throw refusal
            }
            let writes = OpenTransaction.Writes(transaction.layers.tables)
            if asked.participants.count == 1, transaction.byteCount <= Self.partBytes,
                transaction.position <= options.transactionPartWrites
            {
                try noteCommit(of: mark.id, transaction.totals, context)
                putAll(writes)
                transactions.close(mark.id)
                closeBatchIfFull(context)
                return .ready(GroupReply(OutcomeReply(.committed(nil))))
            }
            transaction.record = StagedRecord(
                participants: asked.participants, collections: transaction.collections, totals: transaction.totals)
            transaction.unstaged = writes
            if !transaction.reads.isEmpty { transactions.guards.append(transaction) }
        }
        try stagePart(of: transaction, context)
        return transaction.unstaged == nil ? .ready(try outcome(request, context)) : .needs(.slice(nil))
    }

    private func putAll(_ writes: OpenTransaction.Writes) {
        var records: [(key: [UInt8], value: ArraySlice<UInt8>)] = []
        for entry in writes {
            guard let value = entry.value else {
                delete(entry.key)
                continue
            }
            if ChangeLog.contains(entry.key[...]) { records.append((entry.key, value)) } else { put(entry.key, value) }
        }
        for record in records.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
            changes.append(record.value)
        }
    }

    private func mark(of request: GroupRequest) throws -> TransactionMark {
        guard let mark = request.transaction else { throw QueryError(.badValue, "the request names no transaction") }
        return mark
    }

    private func refusal(
        toCommit transaction: OpenTransaction, _ asked: CommitBody, _ context: EvaluationContext
    ) throws -> QueryError? {
        guard asked.participants.contains(catalog.group) else {
            return QueryError(.badValue, "group \(catalog.group.rawValue) is not among the participants")
        }
        guard transaction.fits(in: options.transactionBytesMax) else { return tooLarge }
        // The other groups would have to follow it into the future.
        let version = max(VersionClock.milliseconds(of: clock.last), context.nowMilliseconds)
        if asked.participants.count > 1, version > asked.wallMilliseconds + options.clockDriftMillisecondsMax {
            return QueryError(
                .badValue, "the clock of group \(catalog.group.rawValue) is far ahead of the router's: set the clocks")
        }
        if transaction.collections.contains(where: { transactions.fences[$0] ?? 0 > context.monotonicMilliseconds }) {
            return QueryError(.writeConflict, "a collection of the transaction is being changed")
        }
        guard try !keepsSerialOrder(transaction) else { return nil }
        return QueryError(.writeConflict, "a serializable transaction and another have read what the other has written")
    }

    private func stagePart(of transaction: OpenTransaction, _ context: EvaluationContext) throws {
        guard var record = transaction.record else { return }
        var part = WriteBatch()
        while part.byteCount < Self.partBytes, part.count < options.transactionPartWrites {
            guard let entry = transaction.unstaged?.next() else {
                transaction.unstaged = nil
                break
            }
            if let value = entry.value { part.put(entry.key, value) } else { part.delete(entry.key) }
        }
        try putSystem(.stagedPart(transaction.id, record.parts), part.encodedSlice)
        record.parts += 1
        // The entry has exactly this version: a read at or above it finds the transaction staged.
        let version = clock.next(nowMilliseconds: context.nowMilliseconds)
        if transaction.unstaged == nil { record.prepared = version }
        try putSystem(.staged(transaction.id), record.encoded[...])
        closeBatch(at: version)
        (transaction.record, transaction.since) = (record, context.monotonicMilliseconds)
    }

    private func noteCommit(
        of id: SessionStamp, _ changes: [CollectionID: CollectionTotals], _ context: EvaluationContext
    ) throws {
        let session = SessionID(lastCommitOf: id)
        let last = try sessionRecord(session, for: id, in: view)
        let isNewest = last.map { $0.transactionNumber < id.transactionNumber } ?? true
        try count(changes)
        guard isNewest else { return }
        let now = ages.stamp(context)
        store(SessionRecord(transactionNumber: id.transactionNumber, milliseconds: now), of: session)
    }

    /// Says what has become of a transaction here. One that is not staged never will be: only this leader could.
    func outcome(_ request: GroupRequest, _ context: EvaluationContext) throws -> GroupReply {
        let id = try mark(of: request).id
        let transaction = transactions.all[id]
        guard let record = transaction?.record ?? transactions.staged.finished[id] else {
            transactions.close(id)
            let last = try sessionRecord(SessionID(lastCommitOf: id), for: id, in: view)
            let isCommitted = last?.transactionNumber == id.transactionNumber
            return GroupReply(OutcomeReply(isCommitted ? .committed(nil) : .aborted))
        }
        if let transaction, transaction.since + Self.stagingPatienceMilliseconds < context.monotonicMilliseconds {
            transaction.unstaged = nil
        }
        let outcome: TransactionOutcome =
            if let version = record.outcome {
                version == .zero ? .aborted : .committed(version)
            } else if let version = record.prepared {
                .staged(version)
            } else { transaction?.unstaged == nil ? .aborted : .staging }
        return GroupReply(OutcomeReply(outcome, participants: record.participants))
    }

    /// Has one part of a staged transaction applied, or thrown away.
    func finish(_ request: GroupRequest, _ context: EvaluationContext) throws -> WriteStep<GroupReply> {
        let id = try mark(of: request).id
        guard let transaction = transactions.all[id], var record = transaction.record else {
            transactions.close(id)
            return .ready(GroupReply())
        }
        guard let version = FinishBody(request.body).version, record.outcome ?? version == version,
            version == .zero || version >= record.prepared ?? .max
        else { throw QueryError(.internalError, "transaction \(id.text) cannot have that outcome") }
        guard record.isPending else { return .ready(GroupReply()) }
        if record.parts == 1, version != .zero { try noteCommit(of: id, record.totals, context) }
        clock.advance(to: version)
        (record.outcome, record.parts) = (version, record.parts - 1)
        // Nobody has to be told of an abort: it is what a group without a record says.
        try putSystem(.staged(id), record.isPending || version != .zero ? record.encoded[...] : nil)
        try putSystem(.stagedPart(id, record.parts), nil)
        (transaction.record, transaction.unstaged) = (record, nil)
        return record.isPending ? .needs(.slice(nil)) : .ready(GroupReply())
    }

    /// Deletes the records that no participant can ask for, because none has anything staged that is so old.
    ///
    /// The reply says whether there may be more.
    func forgetFinished(_ request: GroupRequest) throws -> GroupReply {
        let horizons = ForgetBody(request.body).horizons
        let done = transactions.staged.finished.lazy.filter { _, record in
            record.participants.allSatisfy { horizons[$0] ?? .zero >= record.outcome ?? .max }
        }
        let ids = done.map(\.key).sorted()
        for id in ids.prefix(Self.forgottenAtOnce) { try putSystem(.staged(id), nil) }
        return GroupReply(body: ["more": .bool(ids.count > Self.forgottenAtOnce)])
    }
}
