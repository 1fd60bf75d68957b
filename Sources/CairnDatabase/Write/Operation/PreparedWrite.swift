import CairnBSON
import CairnQuery

/// What was found out about a write where nobody waits for it, and what it has come to, for its next evaluation to go
/// by.
public struct PreparedWrite: Sendable {
    /// Whether there are threads for what takes long.
    var hasReaders = false
    /// What its statements have come to, if it has begun.
    var run: StatementRun?
    /// Statements with long filters, parsed, by their place in the request.
    var updates: [Int: UpdateStatement] = [:]
    var deletions: [Int: DeleteStatement] = [:]
    /// What is wrong with statements.
    var errors: [Int: QueryError] = [:]
    /// The documents that one of them is about.
    var matches: (statement: Int, found: Matches)?
    /// Where the documents are that statements about one each mean.
    var found: [Int: FoundRecords] = [:]
    /// The documents whose time was over, if it is to delete those.
    var expired: Expiry.Step?
    /// The same for sessions.
    var oldSessions: SessionExpiry?
    /// The documents of a step of an index build, if they were hard to find.
    var indexStep: IndexBuildStep?
    /// What takes long to work out from their documents.
    var done: [Int: [DocumentWork.Kind: DocumentWork.Done]] = [:]
    /// How often the same statement was prepared. After a few times the write goes on wherever it leads: its documents
    /// change too fast.
    var rounds = 0
    var preparedFrom = 0
    /// Whether what the request is going to look at was read, or the whole of it tried, so that the next evaluation may go on wherever it
    /// leads.
    public internal(set) var isWhole = false
    /// Whether it is to go on when ``GroupDatabase/hasRoomForLargeDocument`` says so.
    public internal(set) var waitsForRoom = false
    /// Whether it had that room when it was put aside.
    var holdsRoom = false
    /// The last values that it has sent ahead, or is sending.
    var shipment: Shipment?
    /// Whether some of its statements may have been carried out.
    public var isBegun: Bool { run != nil }

    /// The index entries in bulk that were worked out for it.
    var bulks: [BulkEntries] {
        done.values.flatMap { work -> [BulkEntries] in
            let own = work[.entries].flatMap { try? $0.result.get() as? [IndexID: EntryDifference] }
            let evicted = work[.evictions].flatMap { try? $0.result.get() as? EvictedEntries }
            return (own?.values.flatMap(\.changes.bulks) ?? []) + (evicted?.changes.bulks ?? [])
        }
    }

    /// Takes over what a statement has worked out so far, and forgets that of the statements before it.
    mutating func keepWork(of need: Unprepared) {
        done = done.filter { $0.key >= need.statement }
        done[need.statement, default: [:]].merge(need.earlier) { $1 }
    }
}

/// Thrown by a statement that has written nothing and has to wait; see ``Evaluator/hasRoomForLargeDocument``.
struct NoRoomYet: Error {}

/// Thrown by an evaluation that comes to a statement which takes long to begin.
struct Unprepared: Error {
    /// Its place in the request.
    let statement: Int
    /// The record that it has come to, if it is about many documents and has begun.
    let after: [UInt8]?
    /// What it has to work out, if it has found its document.
    var work: DocumentWork?
    /// Or what it has to send ahead.
    var shipment: Shipment?
    /// What it has worked out on the way there. Done again, that could come out differently: with another time or `_id`.
    var earlier: [DocumentWork.Kind: DocumentWork.Done] = [:]

    var hasDocument: Bool { work != nil || shipment != nil }

    func keeping(_ output: any Sendable, of kind: DocumentWork.Kind, on input: Document) -> Unprepared {
        var need = self
        need.earlier[kind] = DocumentWork.Done(input: input, result: .success(output))
        return need
    }
}
