import CairnBSON
import CairnProtocol

/// Takes over into a copy what ``GroupOperation/changes`` gave of the original: deletes what has changed there, so that
/// it can be inserted anew, or files the sessions' records (``AdoptedSessions``).
///
/// A deletion is numbered like a client's write: a second copy of the request that comes late would delete what was
/// inserted since. Only its end is remembered: nothing is inserted earlier, so a new leader may begin anew.
enum Adoption {
    static func execute(
        _ request: GroupRequest, on collection: CollectionState, _ write: inout WriteOperation
    ) throws -> WriteStep<GroupReply> {
        let share = try CopyBody(request.body).share()
        var run = try StatementRun(request, on: collection, write)
        guard run.earlierResult(0) == nil else { return .ready(GroupReply()) }
        for (index, document) in zip(run.next..., request.documents[run.next...]) {
            if index > run.next, write.mustYield {
                run.rest(before: index)
                return run.end(counts: false, write)
            }
            write.countLookup()
            guard let key = document["k"]?.asBinary else { throw QueryError(.badValue, "adopt: a key is missing") }
            switch share {
            case .documents: throw QueryError(.badValue, "documents are inserted into a copy")
            case .keys:
                guard let match = try write.view.record(under: collection.idKey(ofCopied: key.data)) else { continue }
                let change = DocumentChange(
                    deleting: match, from: collection, statement: index)
                guard let need = try change.execute(&write) else { break }
                guard need.isOffloaded, index > run.next else { return .needs(need) }
                // The next slice begins with this document.
                run.rest(before: index, waitsForCommit: true)
                return run.end(counts: false, write)
            case .sessions: try file(document["r"]?.asBinary, of: key, in: collection, &write)
            }
            write.term.closeBatchIfFull(write.context)
        }
        run.executed(0, StatementResult())
        run.flush(write)
        return .ready(GroupReply())
    }

    /// Stores a session's record, unless the copy has a newer one.
    private static func file(
        _ bytes: Binary?, of session: Binary, in collection: CollectionState, _ write: inout WriteOperation
    ) throws {
        guard let key = AdoptedSessions.key(collection.id, session: session), let bytes else {
            throw QueryError(.badValue, "adopt: no session")
        }
        var record = try SessionRecord(decoding: bytes.data[...])
        // Mostly it is filed as it came, and an image of megabytes is not copied.
        var merged = bytes.data[...]
        if let stored = try write.view.get(key[...]) {
            let known = try SessionRecord(decoding: stored)
            if known.transactionNumber > record.transactionNumber { return }
            if known.transactionNumber == record.transactionNumber, ByteOrder.compare(stored, merged) != 0 {
                record.add(known)
                merged = record.encoded()[...]
            }
        }
        write.put(key, merged)
    }
}
