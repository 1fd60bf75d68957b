import CairnBSON
import CairnSecurity

/// The cursors that clients hold at a router, and whose they are.
///
/// A cursor that was opened in a session lives as long as the session: until somebody ends it, or for
/// ``sessionNanoseconds`` after its last use, whatever that was. Any other is closed once nobody has asked for it for a
/// while, unless its client said `noCursorTimeout`. That is MongoDB's rule; its source is the manual, "Cursor
/// Behaviors".
package final class CursorTable {
    /// How long a session lives on after its last use.
    static let sessionNanoseconds: UInt64 = 30 * 60 * 1_000_000_000
    /// Bytes of a command that are kept to be shown; of a longer one the beginning.
    private static let commandBytesMax = 4 << 10
    /// The bits of an id that say which loop of the node has the cursor; a node has no more loops than they can tell
    /// apart.
    private static let placeBits: Int64 = 63

    /// What is known of a cursor besides what it reads.
    private struct Holding {
        let cursor: RouterCursor
        var owner: Owner?
        var batches: Int64 = 1
        var documents: Int64 = 0
        var usedAtMilliseconds: Int64 = 0
        /// Of its command, if that is long and the cursor keeps what was parsed from it.
        var queryBytes = 0
    }

    /// Who opened a cursor, and how.
    private struct Owner {
        let account: Account?
        let session: Value?
        let transaction: Int64?
        let neverTimesOut: Bool
        let command: Document
        let openedAtMilliseconds: Int64
    }

    private struct Session {
        var cursors: Set<Int64> = []
        var usedAt: UInt64
    }

    private var cursors: [Int64: Holding] = [:]
    private var sessions: [Binary: Session] = [:]
    /// Cursors that were opened by a command whose reply has not been seen yet.
    private var unclaimed: Set<Int64> = []
    /// When forgotten cursors may be searched for again. A search looks at every cursor, and a refusal has to be cheap.
    private var nextSearch: UInt64 = 0
    /// The sum of the holdings'.
    private var queryBytes = 0
    /// The loop whose cursors these are, by its place in the node.
    package var place = 0

    package var count: Int { cursors.count }

    /// The sessions that have cursors.
    var sessionIDs: [Binary] { Array(sessions.keys) }

    subscript(id: Int64) -> RouterCursor? { cursors[id]?.cursor }

    /// An id that is not in use and cannot be guessed; positive, because some drivers take the sign for an error.
    func newID(random: () -> UInt64) -> Int64 {
        while true {
            let id = Int64(random() >> 1) & ~Self.placeBits | Int64(place) & Self.placeBits
            if id != 0, cursors[id] == nil { return id }
        }
    }

    /// The place of the loop that gave out an id.
    package static func place(of id: Int64) -> Int { Int(id & placeBits) }

    func insert(_ cursor: RouterCursor) {
        cursors[cursor.id] = Holding(cursor: cursor)
        unclaimed.insert(cursor.id)
    }

    func remove(_ id: Int64) -> RouterCursor? {
        guard let holding = cursors.removeValue(forKey: id) else { return nil }
        unclaimed.remove(id)
        queryBytes -= holding.queryBytes
        if let session = holding.owner?.session.flatMap(Self.key) {
            sessions[session]?.cursors.remove(id)
            if sessions[session]?.cursors.isEmpty == true { sessions[session] = nil }
        }
        return holding.cursor
    }

    // MARK: Owners

    /// Whether a reply may have given a cursor to a client that is not known as its owner yet.
    var hasUnclaimed: Bool { !unclaimed.isEmpty }

    /// Takes in that `reply` gave a cursor to the client that sent `command`.
    func claim(_ reply: Document, of request: ClientCommand, now: UInt64, wallMilliseconds: Int64) {
        let command = request.body
        guard let cursor = reply["cursor"]?.asDocument, let id = cursor["id"]?.int64Exactly,
            unclaimed.remove(id) != nil
        else { return }
        let session = command["lsid"]?.compacted()
        cursors[id]?.owner = Owner(
            account: request.account, session: session, transaction: request.transactionNumber,
            neverTimesOut: command["noCursorTimeout"]?.isTruthy == true,
            command: Self.shown(command),
            openedAtMilliseconds: wallMilliseconds)
        cursors[id]?.documents = Int64(cursor["firstBatch"]?.asArray?.count ?? 0)
        cursors[id]?.usedAtMilliseconds = wallMilliseconds
        if command.byteCount > Self.commandBytesMax, cursors[id]?.cursor.keepsQuery == true {
            cursors[id]?.queryBytes = command.byteCount
            queryBytes += command.byteCount
        }
        if let key = session.flatMap(Self.key) { sessions[key, default: Session(usedAt: now)].cursors.insert(id) }
    }

    /// The user who opened a cursor; nil where nobody is held to rights.
    func account(of id: Int64) -> Account? { cursors[id]?.owner?.account }

    /// - Throws: MongoDB's codes when a `getMore` is not in the session and the transaction that opened its cursor.
    func requireOrigin(of id: Int64, for command: ClientCommand) throws(QueryError) {
        let owner = cursors[id]?.owner
        func require<Place: Equatable>(
            _ what: String, opened: Place?, asked: Place?, codes: (outside: Int32, missing: Int32, other: Int32)
        ) throws(QueryError) {
            guard opened != asked else { return }
            let (code, origin) =
                opened == nil ? (codes.outside, "no") : asked == nil ? (codes.missing, "a") : (codes.other, "another")
            throw QueryError(
                ErrorCode(code), "cursor id \(id) was opened in \(origin) \(what), and goes on only as it was opened")
        }
        try require(
            "session", opened: owner?.session.flatMap(Self.key), asked: command.sessionID, codes: (50736, 50737, 50738))
        try require(
            "transaction", opened: owner?.transaction, asked: command.transactionNumber, codes: (50739, 50740, 50741))
    }

    /// Takes in that a cursor gave out a batch.
    func noteBatch(of id: Int64, documents: Int, wallMilliseconds: Int64) {
        cursors[id]?.batches += 1
        cursors[id]?.documents += Int64(documents)
        cursors[id]?.usedAtMilliseconds = wallMilliseconds
    }

    /// Takes in that a session was used, for whatever it was.
    func noteUse(of session: Binary, now: @autoclosure () -> UInt64) {
        if !sessions.isEmpty { sessions[session]?.usedAt = now() }
    }

    private static func shown(_ command: Document) -> Document {
        if command.byteCount <= commandBytesMax { return command.compacted() }
        return ["$truncated": .string(BSONString(ExtendedJSON.beginning(of: command, bytesMax: 1_000)))]
    }

    private static func key(_ session: Value) -> Binary? { session.asDocument?["id"]?.asBinary }

    // MARK: Ends

    /// Takes out those that have rested longest, so that cursors which nobody closes do not keep others from having
    /// any.
    func removeForgotten(now: UInt64, count: Int) -> [RouterCursor] {
        guard now >= nextSearch else { return [] }
        nextSearch = now + Self.nanosecondsBetweenSearches
        return resting(now: now) { _ in true }.prefix(count).compactMap { remove($0.id) }
    }

    /// The same among those that keep long queries, until the rest of these have no more than so many bytes.
    func removeForgotten(now: UInt64, queryBytesMax: Int) -> [RouterCursor] {
        guard queryBytes > queryBytesMax else { return [] }
        return resting(now: now) { $0.queryBytes > 0 }.compactMap { queryBytes > queryBytesMax ? remove($0.id) : nil }
    }

    /// Those first that have rested longest.
    private func resting(now: UInt64, where isMeant: (Holding) -> Bool) -> [RouterCursor] {
        cursors.values.filter(isMeant).map(\.cursor).filter { !$0.isBusy && $0.usedAt + Self.restNanoseconds <= now }
            .sorted { $0.usedAt < $1.usedAt }
    }

    private static let restNanoseconds: UInt64 = 10_000_000_000
    private static let nanosecondsBetweenSearches: UInt64 = 100_000_000

    var ids: [Int64] { Array(cursors.keys) }

    /// Takes a cursor out if nobody holds on to it any more.
    func removeIfIdle(_ id: Int64, now: UInt64, after idle: UInt64) -> RouterCursor? {
        guard let holding = cursors[id], !holding.cursor.isBusy else { return nil }
        // Not `now - usedAt`: a cursor used after `now` was read must not underflow.
        if let session = holding.owner?.session.flatMap(Self.key) {
            guard let usedAt = sessions[session]?.usedAt, usedAt + Self.sessionNanoseconds < now else { return nil }
        } else {
            guard holding.owner?.neverTimesOut != true, holding.cursor.usedAt + idle < now else { return nil }
        }
        return remove(id)
    }

    /// Takes out some users' cursors of a session.
    func remove(ofSession id: Binary, where isMeant: (Account?) -> Bool) -> [RouterCursor] {
        (sessions[id]?.cursors ?? []).filter { isMeant(account(of: $0)) }.compactMap { remove($0) }
    }

    func remove(where isVoid: (Account) -> Bool) -> [RouterCursor] {
        cursors.keys.filter { account(of: $0).map(isVoid) == true }.compactMap { remove($0) }
    }

    // MARK: Reports

    /// A cursor in the shape of `$currentOp` with `idleCursors`; nil unless it waits for its client.
    func idleDocument(of id: Int64, host: String) -> Document? {
        guard let holding = cursors[id], !holding.cursor.isBusy, let owner = holding.owner else { return nil }
        let cursor = holding.cursor
        var document: Document = [
            "type": "idleCursor", "host": .text(host), "ns": .text(cursor.namespace),
        ]
        if let account = owner.account { document.append("effectiveUsers", [account.name].value(.user)) }
        if let session = owner.session { document.append("lsid", session) }
        if let lag = cursor.changes?.lagMilliseconds { document.append("lagMillis", .int64(Int64(clamping: lag))) }
        let isTailable = cursor.tail != nil || cursor.changes != nil
        document.append(
            "cursor",
            [
                "cursorId": .int64(cursor.id), "createdDate": .date(milliseconds: owner.openedAtMilliseconds),
                "lastAccessDate": .date(milliseconds: holding.usedAtMilliseconds),
                "nDocsReturned": .int64(holding.documents), "nBatchesReturned": .int64(holding.batches),
                "noCursorTimeout": .bool(owner.neverTimesOut), "tailable": .bool(isTailable),
                "awaitData": .bool(cursor.awaitsData),
                "originatingCommand": .document(owner.command),
            ])
        return document
    }
}
