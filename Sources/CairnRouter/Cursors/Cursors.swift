import CairnSecurity
import CairnBSON
import CairnQuery

/// Gives out the batches of cursors, and ends the cursors that clients are done with.
package final class Cursors: RouterPart {
    let caller: GroupCaller
    let work: Offloader
    package let table = CursorTable()
    /// Where pipelines and resting cursors put what does not fit into memory; nil makes that an error.
    package var spill: (any SpillStore)?

    init(_ caller: GroupCaller, _ work: Offloader) { (self.caller, self.work) = (caller, work) }

    // MARK: - First batches

    /// Gives out a cursor's first batch, and keeps the cursor if there is more to come.
    ///
    /// - Parameter batchSize: nil when the client names none.
    func firstReply(
        _ cursor: RouterCursor, batchSize: Int?, isSingleBatch: Bool = false, _ context: CommandContext
    ) async throws(QueryError) -> Document {
        let size = batchSize ?? options.firstBatchDocuments
        let batch: [Document]
        var id: Int64 = 0
        cursor.transaction = context.transaction
        do throws(QueryError) {
            batch = size == 0 ? [] : try await cursor.nextBatch(size, context)
            if !isSingleBatch, cursor.staysOpen(after: batch.count, of: size) {
                cursor.usedAt = clock.nanoseconds
                if !cursor.awaitsData { cursor.nanosecondsLeft = context.limit.map { $0 - min($0, cursor.usedAt) } }
                try keep(cursor)
                // The client does not know the cursor yet, so it must not count as idle.
                (id, cursor.isBusy) = (cursor.id, true)
                defer { cursor.isBusy = false }
                try await cursor.rest()
            }
        } catch {
            _ = table.remove(id)
            cursor.close()
            throw error
        }
        if id == 0 { cursor.close() }
        return try await reply(id: id, namespace: cursor.namespace, batch: batch, isFirst: true)
    }

    /// Replies with documents that are here already: with all of them, unless the command has `cursor.batchSize`.
    func reply(listing documents: [Document], namespace: String, to command: ClientCommand) async throws(QueryError)
        -> Document
    {
        let size = try command.body.nested("cursor")?.count("batchSize")
        let cursor = RouterCursor(self, namespace: namespace, streams: [.of(documents)])
        return try await firstReply(cursor, batchSize: Int(size ?? .max), command.context)
    }

    /// Keeps a cursor for its client.
    ///
    /// - Throws: ``QueryError`` when there are too many cursors, all in use.
    func keep(_ cursor: RouterCursor) throws(QueryError) {
        if table.count >= options.cursorsMax {
            close(table.removeForgotten(now: clock.nanoseconds, count: options.cursorsMax / 10 + 1))
        }
        guard table.count < options.cursorsMax else {
            throw QueryError(.tooManyLogicalSessions, "this router has \(table.count) open cursors, its limit")
        }
        table.insert(cursor)
    }

    /// Notes whose the cursor is that a reply gives out, if it does.
    func claim(_ reply: Document, for command: ClientCommand) -> Document {
        if table.hasUnclaimed {
            table.claim(reply, of: command, now: clock.nanoseconds, wallMilliseconds: clock.wallMilliseconds)
        }
        return reply
    }

    private func reply(
        id: Int64, namespace: String, batch: [Document], isFirst: Bool, token: Document? = nil
    ) async throws(QueryError) -> Document {
        guard batch.byteCount > Offloader.bytesCopiedAtOnce else {
            return Reply.cursor(id: id, namespace: namespace, batch: batch, isFirst: isFirst, token: token)
        }
        return try await work.offload(isBounded: true, .endless) { () throws(QueryError) in
            Reply.cursor(id: id, namespace: namespace, batch: batch, isFirst: isFirst, token: token)
        }
    }

    // MARK: - Ends

    /// Closes cursors that were taken out of the table. They may be thousands, each with a stream in every group.
    func close(_ removed: [RouterCursor]) { clock.forEachYielding(removed) { $0.close() } }

    /// Closes some users' cursors of sessions that have ended, or with nil those of all sessions.
    package func close(ofSessions ids: [Binary]?, where isMeant: (Account?) -> Bool) async {
        var began = clock.nanoseconds
        for id in ids ?? table.sessionIDs {
            close(table.remove(ofSession: id, where: isMeant))
            // Not `Offloader.yield`: sessions end also when the command that asked for it is cancelled.
            if clock.nanoseconds &- began > options.sliceNanoseconds {
                await clock.yield()
                began = clock.nanoseconds
            }
        }
    }

    /// Closes the cursors that nobody has asked for in `idle` nanoseconds, and those of sessions that have expired.
    func tick(idle: UInt64) {
        let now = clock.nanoseconds
        close(table.removeForgotten(now: now, queryBytesMax: options.cursorQueryBytesMax))
        clock.forEachYielding(table.ids) { [weak table] in table?.removeIfIdle($0, now: now, after: idle)?.close() }
    }

    /// The cursors that wait for their clients, in the shape of `$currentOp` with `idleCursors`.
    package func idle(host: String) async -> [Document] {
        await clock.compactMapYielding(table.ids.sorted()) { table.idleDocument(of: $0, host: host) }
    }

    // MARK: - Commands

    /// `getMore`: the next batch of a cursor of this router.
    func getMore(_ command: ClientCommand) async throws(QueryError) -> Document {
        guard let id = try command.body.integer("getMore") else {
            throw QueryError(.typeMismatch, "BSON field 'getMore.getMore' is the wrong type, expected type 'long'")
        }
        guard let collection = try command.body.string("collection") else { throw .missing("getMore.collection") }
        guard let cursor = table[id] else {
            throw QueryError(.cursorNotFound, "cursor id \(id) not found")
        }
        if let account = command.account {
            guard let owner = table.account(of: id), owner.isSameUser(as: account) else {
                throw QueryError(.unauthorized, "cursor id \(id) was not created by the authenticated user")
            }
            guard owner.tenure == account.tenure else {
                throw QueryError(.cursorKilled, "cursor id \(id) has ended, because its user has lost a right")
            }
        }
        let namespace = "\(command.database).\(collection)"
        guard cursor.namespace == namespace else {
            throw QueryError(
                .unauthorized,
                "Requested getMore on namespace '\(namespace)', but cursor belongs to a different namespace")
        }
        try table.requireOrigin(of: id, for: command)
        let batchSize = try command.body.count("batchSize").flatMap { $0 == 0 ? nil : Int(clamping: $0) }
        guard !cursor.isBusy else {
            throw QueryError(.cursorInUse, "cursor id \(id) is already in use")
        }
        let limit = try command.body.count("maxTimeMS")
        if cursor.awaitsData {
            // Without a limit MongoDB waits for a second.
            let patience = UInt64(clamping: min(limit ?? 1_000, 86_400_000)) * 1_000_000
            cursor.tail?.patienceNanoseconds = patience
            cursor.changes?.patienceNanoseconds = patience
        } else if let limit, limit > 0, cursor.tail != nil {
            throw QueryError(.badValue, "cannot set maxTimeMS on getMore command for a non-awaitData cursor")
        }
        var context = command.context
        let end = cursor.nanosecondsLeft.map { min(clock.nanoseconds + $0, context.limit ?? .max) }
        if let end { (context.deadline, context.limit) = (end, end) }
        cursor.isBusy = true
        defer {
            cursor.isBusy = false
            cursor.usedAt = clock.nanoseconds
            cursor.nanosecondsLeft = end.map { $0 - min($0, cursor.usedAt) }
        }
        let batch: [Document]
        do throws(QueryError) {
            if cursor.nanosecondsLeft == 0 { throw QueryError(.maxTimeMSExpired, "operation exceeded time limit") }
            batch = try await cursor.nextBatch(batchSize, context)
        } catch {
            _ = table.remove(id)
            cursor.close()
            if error.code == .hostUnreachable, end != nil {
                throw QueryError(.maxTimeMSExpired, "operation exceeded time limit: \(error.message)")
            }
            guard cursor.changes != nil, error.code.resumesStream else { throw error }
            return Reply.error(error).appending("errorLabels", ["ResumableChangeStreamError"])
        }
        table.noteBatch(of: id, documents: batch.count, wallMilliseconds: clock.wallMilliseconds)
        // The cursor may have been killed while the groups were asked.
        let isOpen = table[id] != nil && cursor.staysOpen(after: batch.count, of: batchSize)
        if !isOpen, table.remove(id) != nil { cursor.close() }
        return try await reply(
            id: isOpen ? id : 0, namespace: namespace, batch: batch, isFirst: false,
            token: cursor.changes?.token)
    }

    /// `killCursors`.
    func killCursors(_ command: ClientCommand) async throws(QueryError) -> Document {
        guard let list = try command.body.list("cursors") else { throw .missing("killCursors.cursors") }
        var killed: [Value] = []
        var unknown: [Value] = []
        var sliceBegan = clock.nanoseconds
        for (count, value) in list.enumerated() {
            if count & 255 == 255 { try await work.yield(since: &sliceBegan) }
            guard let id = value.asInt64Exactly else {
                throw QueryError(.typeMismatch, "BSON field 'killCursors.cursors' must hold numbers")
            }
            if let account = command.account, table[id] != nil, table.account(of: id)?.name != account.name,
                !account.rights.allow(onCluster: [.killAnyCursor])
            {
                throw QueryError(.unauthorized, "not authorized to kill cursor id \(id), which is another user's")
            }
            if let cursor = table.remove(id) {
                cursor.close()
                killed.append(.int64(id))
            } else {
                unknown.append(.int64(id))
            }
        }
        return try await work.offloadIfMany(killed.count + unknown.count) { [killed, unknown] in
            [
                "cursorsKilled": .array(BSONArray(killed)), "cursorsNotFound": .array(BSONArray(unknown)),
                "cursorsAlive": [], "cursorsUnknown": [], "ok": 1.0,
            ]
        }
    }
}
