import CairnBSON
import CairnBase
import CairnDefects
import CairnProtocol
import CairnStorage

// Of two transactions that write one document the first wins, and the other hears so at once. Nobody who holds a lock
// waits for an open transaction, and a staged one waits for nobody, so there is no deadlock.
extension Evaluator {
    var hasTransactions: Bool { !transactions.all.isEmpty }

    /// To be called before a value of a unique index is written. A transaction keeps it until its end.
    ///
    /// - Returns: what the write has to wait for, or its transaction's conflict.
    /// - Throws: code 257 when the transaction is too large.
    @inline(__always)
    func lock(_ key: [UInt8], in collection: CollectionID, for transaction: OpenTransaction?) throws -> WriteNeed? {
        hasTransactions ? try contend(for: key, writtenUnder: key, in: collection, transaction) : nil
    }

    /// The same for a document. Its lock is its id key, which stays when it is deleted and inserted again.
    ///
    /// - Parameter key: that of its record; its id key if the write sees none.
    @inline(__always)
    func lock(document key: [UInt8], in collection: CollectionID, for transaction: OpenTransaction?) throws
        -> WriteNeed?
    {
        hasTransactions
            ? try contend(for: KeySpace.idKey(of: key), writtenUnder: key, in: collection, transaction) : nil
    }

    private func contend(
        for key: [UInt8], writtenUnder written: [UInt8], in collection: CollectionID, _ transaction: OpenTransaction?
    ) throws
        -> WriteNeed?
    {
        let holder = transactions.locks[key] ?? guardian(of: key, in: collection)
        guard let transaction else {
            return options.defects.contains(.overlookLocks) ? nil : holder.map { .blocked(by: $0.id) }
        }
        guard transaction.fits(in: options.transactionBytesMax),
            transaction.lockCount <= options.transactionLocksMax
        else { throw GroupFailure.error(tooLarge) }
        guard holder !== transaction else { return nil }
        // One that is staged may yet be aborted, or commit below the snapshot: it may be the session's own last one.
        if let holder { return holder.isOpen ? .conflict(holder: holder.id) : .blocked(by: holder.id) }
        if try hasChanged(written, since: transaction.snapshot), !options.defects.contains(.overlookConflicts) {
            return .conflict(holder: nil)
        }
        transactions.locks.take(key, for: transaction)
        return nil
    }

    /// Gives a transaction the values of a check that has left no doubt.
    func lock(checked check: UniqueCheck, for transaction: OpenTransaction) throws {
        for (bulk, new) in zip(check.bulks, check.unlockedCounts) {
            // Each bulk makes all later looks for a lock slower.
            if bulk.entries.count > 2 * options.entriesOfDocumentAtOnce {
                transactions.locks.take(bulk, new: new, for: transaction)
            } else {
                for key in bulk.values.map(Array.init) where transactions.locks[key] == nil {
                    transactions.locks.take(key, for: transaction)
                }
            }
        }
        // As with single ones, the last may be one too many.
        guard transaction.lockCount - 1 <= options.transactionLocksMax else { throw GroupFailure.error(tooLarge) }
    }

    var tooLarge: QueryError {
        QueryError(
            .transactionTooLarge,
            "a transaction may write \(options.transactionBytesMax >> 20) MiB and \(options.transactionLocksMax) "
                + "documents and unique values in one group: write less in each")
    }

    private func guardian(of key: [UInt8], in collection: CollectionID) -> OpenTransaction? {
        transactions.guards.first { guardian in
            guard !guardian.isInherited else {
                return guardian.collections.contains(collection) && !options.defects.contains(.forgetStagedLocks)
            }
            return guardian.reads.collections.contains(collection) || guardian.reads.records.contains(key)
        }
    }

    /// Whether a key that begins so was written after a version up to which everything is applied.
    private func hasChanged(_ prefix: [UInt8], since version: Version) throws -> Bool {
        if tip.layers.hasWrite(to: prefix[...], behind: appliedPosition) { return true }
        guard version < engine.lastVersion else { return false }
        if let value = crowded.use(prefix[...], in: engine), value.since <= version { return value.lastWrite > version }
        let upper = ByteOrder.successor(ofPrefix: prefix)
        var walk = IteratorOptions()
        walk.passedAtOnce = options.entriesOfCrowdedValue
        let changes = try engine.makeChangeIterator(
            since: version, lower: prefix[...], upper: upper?[...], options: walk)
        try changes.seekToFirst()
        if changes.isPaused, KeySpace.isIndexEntry(prefix[...]) { _ = crowded.add(prefix[...], in: engine) }
        var passed = walk.passedAtOnce
        while changes.isPaused, passed < options.entriesPassedForConflict {
            try changes.resume()
            passed += walk.passedAtOnce
        }
        // Where it would take long to know, the transaction runs again. By then the value is followed.
        return changes.isValid || changes.isPaused
    }

    /// Whether a transaction that commits now comes after all that it has seen, and before none that must not see it.
    func keepsSerialOrder(_ transaction: OpenTransaction) throws -> Bool {
        for guardian in transactions.guards where !guardian.isInherited {
            guard guardian.reads.collections.isDisjoint(with: transaction.totals.keys),
                !guardian.reads.records.contains(where: { transactions.locks[$0] === transaction })
            else { return false }
        }
        let reads = transaction.reads
        guard !reads.isEmpty, !options.defects.contains(.skipReadValidation) else { return true }
        let staged = transactions.those { !$0.isOpen }
        guard staged.allSatisfy({ !$0.isInherited || $0.collections.isDisjoint(with: transaction.collections) }) else {
            return false
        }
        for collection in reads.collections {
            guard totals.lastWrite(to: collection) ?? transactions.termBegan <= transaction.snapshot,
                staged.allSatisfy({ $0.totals[collection] == nil })
            else { return false }
        }
        let seen = ReadView(engine: engine, version: transaction.snapshot)
        return try reads.records.allSatisfy {
            try transactions.locks[$0]?.isOpen != false
                && !hasChanged(seen.recordKey(under: $0) ?? $0, since: transaction.snapshot)
        }
    }

    /// Before a collection's descriptor changes: aborts its open transactions, which went by the old one.
    ///
    /// - Returns: the wait for one that is staged. No more are staged then, or this might never end.
    func endTransactions(in collection: CollectionID, _ context: EvaluationContext) -> WriteNeed? {
        let using = transactions.using(collection)
        for transaction in using where transaction.isOpen { transactions.close(transaction.id) }
        let staged = using.first { !$0.isOpen }
        transactions.fences[collection] = staged.map { _ in context.monotonicMilliseconds + 1_000 }
        return staged.map { .blocked(by: $0.id) }
    }

    /// Frees what a staged transaction has held, once the entry that has finished it is applied.
    func release(_ id: SessionStamp) {
        guard let transaction = transactions.all[id] else { return }
        // Its writes have passed by the tip.
        let count = transaction.recent.notedCount
        if !transaction.isInherited, count <= RecentRecords.changedMax, let written = transaction.recent.last(count) {
            for key in written { recent.note(key, at: openPosition) }
        } else {
            recent.forget(through: appliedPosition)
        }
        transactions.close(id)
    }
}
