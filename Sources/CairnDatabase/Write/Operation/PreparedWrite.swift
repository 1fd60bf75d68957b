import CairnBSON
import CairnProtocol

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
    /// See ``WriteOperation/birth(of:)``.
    var firstBirth: Birth?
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
    var indexRun: IndexRun.Progress?
    /// What takes long to work out from their documents.
    var done: [Int: StatementWork] = [:]
    /// How often the same statement was prepared. After a few times the write goes on wherever it leads: its documents
    /// change too fast.
    var rounds = 0
    var preparedFrom = 0
    /// True if a worker has read what the request is going to look at, or has tried all of it. The next evaluation then
    /// goes on wherever it leads.
    public internal(set) var isWhole = false
    /// True if it is to go on when ``GroupDatabase/isReservationFree`` says so.
    public internal(set) var waitsForReservation = false
    /// True if it still held the reservation when it was offloaded.
    var holdsReservation = false
    /// The last values that it has sent ahead, or is sending.
    var shipment: Shipment?
    /// Whether some of its statements may have been carried out.
    public var isBegun: Bool { run != nil }

    /// The index entries in bulk that were worked out for it.
    var bulks: [BulkEntries] {
        done.values.flatMap { work -> [BulkEntries] in
            let own = try? work.entries?.result.get()
            let evicted = try? work.evictions?.result.get()
            return (own?.values.flatMap(\.changes.bulks) ?? []) + (evicted?.changes.bulks ?? [])
        }
    }

    /// Takes over what a statement has computed so far, and forgets that of the statements before it.
    mutating func keep(_ carried: StatementWork.Carried, of statement: Int) {
        done = done.filter { $0.key >= statement }
        var work = done[statement] ?? StatementWork()
        (work.change, work.upsert) = (carried.change ?? work.change, carried.upsert ?? work.upsert)
        done[statement] = work
    }
}
