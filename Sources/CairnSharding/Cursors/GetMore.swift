import CairnSecurity
import CairnBSON
import CairnQuery

extension Router {
    /// `getMore`: the next batch of a cursor of this router.
    func getMore(_ command: ClientCommand) async throws(QueryError) -> Document {
        guard let id = try command.body.integer("getMore") else {
            throw QueryError(.typeMismatch, "BSON field 'getMore.getMore' is the wrong type, expected type 'long'")
        }
        guard let collection = try command.body.string("collection") else {
            throw QueryError(
                .missingRequiredField, "BSON field 'getMore.collection' is missing but a required field")
        }
        guard let cursor = cursors[id] else {
            throw QueryError(.cursorNotFound, "cursor id \(id) not found")
        }
        if let account = command.account {
            guard let owner = cursors.account(of: id), owner.isSameUser(as: account) else {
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
        try cursors.requireOrigin(of: id, for: command)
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
            throw QueryError(
                .badValue, "cannot set maxTimeMS on getMore command for a non-awaitData cursor")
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
            _ = cursors.remove(id)
            closeAtGroups(cursor)
            if error.code == .hostUnreachable, end != nil {
                throw QueryError(.maxTimeMSExpired, "operation exceeded time limit: \(error.message)")
            }
            guard cursor.changes != nil, Self.isResumable(error.code) else { throw error }
            return Self.errorReply(error).appending("errorLabels", ["ResumableChangeStreamError"])
        }
        cursors.noteBatch(of: id, documents: batch.count, wallMilliseconds: clock.wallMilliseconds)
        // It may have been killed while the groups were asked.
        let isOpen = cursors[id] != nil && cursor.staysOpen(after: batch.count, of: batchSize)
        if !isOpen, cursors.remove(id) != nil { closeAtGroups(cursor) }
        return try await reply(
            id: isOpen ? id : 0, namespace: namespace, batch: batch, isFirst: false,
            token: cursor.changes?.token.document)
    }

    /// `killCursors`.
    func killCursors(_ command: ClientCommand) async throws(QueryError) -> Document {
        guard let list = try command.body.list("cursors") else {
            throw QueryError(
                .missingRequiredField, "BSON field 'killCursors.cursors' is missing but a required field")
        }
        var killed: [Value] = []
        var unknown: [Value] = []
        var turnBegan = clock.nanoseconds
        for (count, value) in list.enumerated() {
            if count & 255 == 255 { try await makeWay(since: &turnBegan) }
            guard let id = value.asInt64Exactly else {
                throw QueryError(.typeMismatch, "BSON field 'killCursors.cursors' must hold numbers")
            }
            if let account = command.account, cursors[id] != nil, cursors.account(of: id)?.name != account.name,
                !account.rights.allow(onCluster: [.killAnyCursor])
            {
                throw QueryError(.unauthorized, "not authorized to kill cursor id \(id), which is another user's")
            }
            if let cursor = cursors.remove(id) {
                closeAtGroups(cursor)
                killed.append(.int64(id))
            } else {
                unknown.append(.int64(id))
            }
        }
        return try await apartIfMany(killed.count + unknown.count) { [killed, unknown] in
            [
                "cursorsKilled": .array(BSONArray(killed)), "cursorsNotFound": .array(BSONArray(unknown)),
                "cursorsAlive": [], "cursorsUnknown": [], "ok": 1.0,
            ]
        }
    }
}
