import CairnBSON
import CairnQuery

/// `findAndModify`. The document is looked for in all groups when its `_id` is not given, in the order of `sort`, and
/// then changed where it lives; as with other single writes, a lost race starts the search again.
extension Router {
    func findAndModify(_ command: ClientCommand) async throws(QueryError) -> Document {
        let namespace = try namespace(of: command)
        try refuseCatalogWrite(namespace)
        let context = command.context
        let variables = try await variables(of: command)
        var command = command
        if let variables { command.body.set("let", .document(variables)) }
        let filter = try command.body.nested("query") ?? Document()
        let sort = try command.body.nested("sort")
        let given = try command.body.givenCollation()
        let isUpsert = command.body.flag("upsert") ?? false
        let removes = command.body.flag("remove") ?? false
        let update = command.body["update"]
        if removes == (update != nil) {
            throw QueryError(
                .failedToParse,
                removes
                    ? "Cannot specify both an update and remove=true"
                    : "Either an update or remove=true must be specified")
        }
        if removes, isUpsert {
            throw QueryError(.failedToParse, "Cannot specify both upsert=true and remove=true")
        }
        if removes, command.body.flag("new") == true {
            throw QueryError(
                .failedToParse,
                "Cannot specify both new=true and remove=true; 'remove' always returns the deleted document")
        }
        let statementID = try command.body.integer("stmtId").flatMap(Int32.init(exactly:)) ?? 0
        let stamp = command.session ?? caller.takeSession()
        defer { if command.session == nil { caller.giveBack(stamp) } }

        var retries = StaleRetries()
        var races = 0
        // Only a client's number may be used by several tries, and any for one before the collection was replaced.
        let isNumbered = command.session != nil
        var claim: Claim?
        var descriptor =
            isUpsert
            ? try await collectionForWriting(namespace, context)
            : try await collection(namespace, context)
        while let current = descriptor {
            do throws(CommandFailure) {
                if let group = try await oneGroup(for: filter, given, in: current, context) {
                    return Router.findAndModifyReply(
                        try await carryOut(
                            command.body, on: group, filter: filter, upsert: isUpsert, stamp, statementID, nil, current,
                            context))
                }
                if isNumbered || hasFormerWrites(current), claim == nil {
                    let (new, executed) = try await self.claim(
                        stamp, statementID: statementID, of: current, context)
                    if let executed {
                        // It has the whole answer under the number, and does nothing again.
                        return Router.findAndModifyReply(
                            try await carryOut(
                                command.body, on: executed.group, filter: filter, upsert: isUpsert, stamp, statementID,
                                new.attempt, current, context))
                    }
                    claim = new
                }
                if let (group, id) = try await firstMatch(
                    filter, sort: sort, given, hint: command.body["hint"], variables, in: current,
                    confirming: claim?.confirmations ?? [], context)
                {
                    var body = command.body
                    var narrowed = filter.and(id: id)
                    if try comparesUnderCollation(given, current) {
                        // A filter for the `_id` could mean others that are equal to it.
                        body.set(Router.recordField, id)
                        narrowed = filter
                    }
                    let reply = try await carryOut(
                        body, on: group, filter: narrowed, upsert: false, stamp, statementID, claim?.attempt, current,
                        context)
                    if case .document(let last)? = reply.body["lastErrorObject"], try last.countField("n") > 0 {
                        return Router.findAndModifyReply(reply)
                    }
                    races += 1
                    guard races < Router.racesMax, clock.nanoseconds < context.deadline else {
                        throw .error(QueryError(.writeConflict, "other writes were faster \(races) times"))
                    }
                    continue
                }
                guard isUpsert else { break }
                let id = try upsertIDOrFail(filter: filter, update: update, variables: variables)
                return Router.findAndModifyReply(
                    try await carryOut(
                        command.body, on: Targeting.group(of: id, in: current), filter: filter.and(id: id),
                        upsert: true, stamp, statementID, claim?.attempt, current, context))
            } catch {
                guard case .stale = error else { throw error.queryError }
                claim = nil
                try await retries.next(self, context)
                descriptor =
                    isUpsert
                    ? try await collectionForWriting(namespace, fresh: true, context)
                    : try await collection(namespace, fresh: true, context)
            }
        }
        return [
            "lastErrorObject": removes ? ["n": 0] : ["n": 0, "updatedExisting": false], "value": .null, "ok": 1.0,
        ]
    }

    /// Has one group carry the command out, with a filter of ours.
    private func carryOut(
        _ command: Document, on group: GroupID, filter: Document, upsert: Bool, _ stamp: SessionStamp,
        _ statementID: Int32, _ attempt: UInt64?, _ descriptor: CollectionDescriptor, _ context: CommandContext
    ) async throws(CommandFailure) -> GroupReply {
        var body = command
        body.set("query", .document(filter))
        if (command.flag("upsert") ?? false) != upsert { body.set("upsert", .bool(upsert)) }
        let request = GroupRequest(
            .findAndModify, collection: descriptor.id, epoch: descriptor.epoch, session: stamp,
            statementIDs: [statementID], attempt: attempt, body: body)
        return try await caller.ask(Question(group, request, descriptor), context).reply()
    }

    private func oneGroup(
        for filter: Document, _ given: Document?, in descriptor: CollectionDescriptor, _ context: CommandContext
    ) async throws(CommandFailure) -> GroupID? {
        if descriptor.chunks.count == 1 { return descriptor.chunks[0].group }
        do throws(QueryError) {
            return try await group(
                for: filter, in: descriptor, try descriptor.collation(asGiven: given), context)
        } catch {
            throw .error(error)
        }
    }

    private func comparesUnderCollation(
        _ given: Document?, _ descriptor: CollectionDescriptor
    ) throws(CommandFailure) -> Bool {
        do throws(QueryError) {
            return try descriptor.collation(asGiven: given) != nil
        } catch {
            throw .error(error)
        }
    }

    private func upsertIDOrFail(
        filter: Document, update: Value?, variables: Document?
    ) throws(CommandFailure) -> Value {
        do throws(QueryError) {
            return try upsertID(filter: filter, update: update, variables: variables)
        } catch {
            throw .error(error)
        }
    }

    /// The first document in the sort's order over all groups; without one in that of `_id`.
    private func firstMatch(
        _ filter: Document, sort: Document?, _ given: Document?, hint: Value?, _ variables: Document?,
        in descriptor: CollectionDescriptor, confirming confirmations: [Question], _ context: CommandContext
    ) async throws(CommandFailure) -> (group: GroupID, id: Value)? {
        let targets: Targets
        let order: SortSpecification
        do throws(QueryError) {
            let collation = try descriptor.collation(asGiven: given)
            targets = try await self.targets(for: filter, in: descriptor, collation, context)
            if let sort, !sort.isEmpty {
                order = try SortSpecification(parsing: sort, collation: collation)
            } else {
                order = try .byID
            }
        } catch {
            throw .error(error)
        }
        var body: Document = ["filter": .document(filter), "limit": 1, "batchSize": 1, "singleBatch": true]
        if let sort { body.set("sort", .document(sort)) } else { body.set("projection", ["_id": 1]) }
        if let hint { body.set("hint", hint) }
        if let given { body.set("collation", .document(given)) }
        if let variables { body.set("let", .document(variables)) }
        let questions = targets.groups.enumerated().map { place, group in
            Question(
                group,
                GroupRequest(
                    .find, collection: descriptor.id, epoch: descriptor.epoch, body: targets.body(body, at: place)),
                descriptor)
        }
        var best: (group: GroupID, document: Document)?
        let replies = try await caller.ask(questions + confirmations, context).replies()
        for (group, reply) in zip(targets.groups, replies) {
            guard let document = reply.documents.first else { continue }
            if let former = best, try !order.isBefore(document, former.document) { continue }
            best = (group, document)
        }
        guard let best, let id = best.document["_id"] else { return nil }
        return (best.group, id)
    }

    private static func findAndModifyReply(_ reply: GroupReply) -> Document {
        var builder = DocumentBuilder()
        builder.append(elementsOf: reply.body)
        builder.append("ok", .double(1))
        return builder.finish()
    }
}

extension SortSpecification {
    /// The order of documents of which nobody asked an order.
    static var byID: SortSpecification {
        get throws(QueryError) { try SortSpecification(parsing: ["_id": 1], collation: nil) }
    }

    func isBefore(_ left: Document, _ right: Document) throws(CommandFailure) -> Bool {
        do throws(QueryError) {
            return try compare(left, right) < 0
        } catch {
            throw .error(error)
        }
    }
}
