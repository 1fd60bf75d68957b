import CairnBSON
import CairnQuery
import CairnStorage

// A collection's copy takes its place in another group, where nobody knows which retryable writes the groups of the original have
// carried out. So the copy brings their sessions' records along, beside its documents:
//
//     collection u32 BE ‖ 0xFFFC u16 ‖ session 16 bytes → SessionRecord
//
// They count for writes to this collection alone. The group's own records are of all its collections, and a write to another one,
// with the same number, may have been carried out in one of those groups and not yet in this.
enum AdoptedSessions {
    private static let index = IndexID(0xFFFC)
    private static let sessionBytes = 16
    /// For how long a leader heeds them at least, whatever its wall clock says.
    static let millisecondsMin: UInt64 = 10 * 60_000

    static func prefix(_ collection: CollectionID) -> [UInt8] { KeySpace.prefix(collection, index) }

    static func key(_ collection: CollectionID, _ session: SessionID) -> [UInt8] {
        prefix(collection) + session.key.bytes.dropFirst(KeySpace.prefixBytes)
    }

    /// - Returns: nil when that is no session.
    static func key(_ collection: CollectionID, session: Binary) -> [UInt8]? {
        session.data.count == sessionBytes ? prefix(collection) + session.data : nil
    }

    /// A key in words; nil for an index's.
    static func text(of key: ArraySlice<UInt8>, _ number: UInt16) -> String? {
        IndexID(number) == index ? "session of the collection that this one replaced" : nil
    }
}

extension Evaluator {
    /// Takes over into a copy what ``GroupOperation/changes`` gave of the original: deletes what has changed there, so that it can
    /// be inserted anew, or files the sessions' records.
    ///
    /// A deletion is numbered like a client's write: a second copy of the request that comes late would delete what
    /// was inserted since. Only its end is remembered: nothing is inserted earlier, so a new leader may begin anew.
    ///
    /// - Returns: nil when there is more to do.
    func adopt(
        _ request: GroupRequest, _ collection: CollectionState, _ context: EvaluationContext
    ) throws -> GroupReply? {
        let share = try CopyBody(request.body).share()
        var run = try beginStatements(request, collection, context)
        guard run.earlierResult(0) == nil else { return GroupReply() }
        for (index, document) in zip(run.next..., request.documents[run.next...]) {
            if index > run.next, hasHadItsShare {
                run.rest(before: index)
                return end(&run, counts: false)
            }
            countLookup()
            guard let key = document["k"]?.asBinary else { throw QueryError(.badValue, "adopt: a key is missing") }
            switch share {
            case .documents: throw QueryError(.badValue, "documents are inserted into a copy")
            case .keys:
                let record = collection.recordKey(ofCopied: key.data)
                guard let bytes = try view.get(record[...]) else { continue }
                do {
                    try remove(Document(trusted: bytes), record: record, from: collection, of: index)
                } catch is Unprepared where index > run.next {
                    // The next share begins with this document.
                    run.rest(before: index, waitsForCommit: true)
                    return end(&run, counts: false)
                }
            case .sessions:
                guard let key = AdoptedSessions.key(collection.id, session: key), let bytes = document["r"]?.asBinary
                else { throw QueryError(.badValue, "adopt: no session") }
                var record = try SessionRecord(decoding: bytes.data[...])
                // Mostly it is filed as it came, and an image of megabytes is not copied.
                var merged = bytes.data[...]
                if let stored = try view.get(key[...]) {
                    let known = try SessionRecord(decoding: stored)
                    if known.transactionNumber > record.transactionNumber { continue }
                    if known.transactionNumber == record.transactionNumber, ByteOrder.compare(stored, merged) != 0 {
                        record.add(known)
                        merged = record.encoded()[...]
                    }
                }
                put(key, merged)
            }
            if isBatchFull { closeBatch(nowMilliseconds: context.nowMilliseconds) }
        }
        run.executed(0, StatementResult())
        run.flush(into: self)
        return GroupReply()
    }

    /// A write's record, with what the groups of the collection's original did under its number.
    ///
    /// - Throws: ``QueryError`` 225 (TransactionTooOld) when they carried out a later write of the session; 217
    ///   (IncompleteTransactionHistory) when they have forgotten the results of this one.
    func withAdopted(
        _ record: SessionRecord, _ stamp: SessionStamp, _ session: SessionID, by copy: CollectionID
    ) throws -> SessionRecord {
        guard let adopted = try adoptedRecord(session, of: copy, for: stamp) else { return record }
        if adopted.transactionNumber > stamp.transactionNumber {
            throw Self.transactionTooOld(stamp, newest: adopted.transactionNumber)
        }
        var record = record
        if adopted.transactionNumber == stamp.transactionNumber { record.add(adopted) }
        guard !record.isExpired else {
            throw QueryError(.incompleteTransactionHistory, "the results of this write are no longer kept")
        }
        return record
    }

    /// Whether clients may still try writes again that the collection's original has carried out. A wall clock that is
    /// ahead must not end that time, so this leader also has to have known the collection for a while.
    func awaitsRetries(_ collection: CollectionState, _ context: EvaluationContext) -> Bool {
        guard let until = collection.descriptor.retriesUntil else { return false }
        let now = context.monotonicMilliseconds
        guard let since = copiesKnownSince[collection.id] else {
            copiesKnownSince[collection.id] = now
            return true
        }
        return Int64(clamping: context.nowMilliseconds) < until || now < since + AdoptedSessions.millisecondsMin
    }

    /// What came along with a copy about a session; nil for nothing.
    func adoptedRecord(
        _ session: SessionID, of collection: CollectionID, for stamp: SessionStamp
    ) throws -> SessionRecord? {
        try view.get(AdoptedSessions.key(collection, session)[...]).map { try SessionRecord(decoding: $0, for: stamp) }
    }

    /// Deletes what copies brought along, once no client tries so old a write again.
    func forgetAdoptedSessions(_ context: EvaluationContext) throws {
        copiesKnownSince = copiesKnownSince.filter { catalog[$0.key] != nil }
        let copies = catalog.collections.values.filter {
            $0.descriptor.retriesUntil != nil && !awaitsRetries($0, context)
        }
        for collection in copies.sorted(by: { $0.id < $1.id }) {
            let prefix = AdoptedSessions.prefix(collection.id)
            if try !view.isEmpty(prefix: prefix) {
                deleteRange(from: prefix, to: ByteOrder.successor(ofPrefix: prefix)!)
            }
        }
    }
}
