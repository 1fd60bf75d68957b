import CairnBSON
import CairnQuery

/// `find`.
///
/// With one group to ask, the group does everything and the router passes its batches on. With several, each sorts its share
/// and gives at most skip + limit documents; the router merges, skips, limits and, when the order needs fields that the
/// projection leaves out, projects. Without an order it merges them by `_id`. All groups read at one version
/// (``RouterOptions/scansReadOneVersion``).
extension Router {
    func find(_ command: ClientCommand) async throws(QueryError) -> Document {
        let namespace = try namespace(of: command)
        var query = try FindArguments(command.body)
        let context = command.context
        query.variables = try await values(of: query.variables, context)
        try query.checkTailing()
        if let view = try await view(namespace, context) {
            return try await find(query, over: view, context)
        }
        var retries = StaleRetries()
        var isFresh = false
        while let descriptor = try await collection(namespace, fresh: isFresh, context) {
            if !isFresh, query.isAhead(of: descriptor) {
                isFresh = true
                continue
            }
            if query.isTailable {
                let cursor = try openTail(query, of: descriptor, namespace)
                return try await firstReply(
                    cursor, batchSize: firstBatchSize(query.batchSize), isSingleBatch: false, context)
            }
            let bounded = try query.bounded(in: descriptor)
            let collation = try descriptor.collation(asGiven: query.collation)
            let targets = try await targets(for: query.filter, in: descriptor, collation, context)
            do throws(CommandFailure) {
                let cursor = try await openFind(
                    bounded, collation, on: targets, of: descriptor, namespace, context)
                return try await replyOrFail(cursor, query, context)
            } catch {
                guard case .stale = error else { throw error.queryError }
                try await retries.next(self, context)
                isFresh = true
            }
        }
        try query.check()
        return Router.cursorReply(id: 0, namespace: namespace.description, batch: [], isFirst: true)
    }

    /// A cursor over what a query finds; nil when there is no such collection.
    func openCursor(
        _ query: FindArguments, over namespace: Namespace, _ context: CommandContext
    ) async throws(QueryError) -> RouterCursor? {
        var retries = StaleRetries()
        var isFresh = false
        while let descriptor = try await collection(namespace, fresh: isFresh, context) {
            if !isFresh, query.isAhead(of: descriptor) {
                isFresh = true
                continue
            }
            let collation = try descriptor.collation(asGiven: query.collation)
            do throws(CommandFailure) {
                return try await openFind(
                    try query.boundedOrFail(in: descriptor), collation, on: Targets(descriptor.groups), of: descriptor,
                    namespace,
                    context)
            } catch {
                guard case .stale = error else { throw error.queryError }
                try await retries.next(self, context)
                isFresh = true
            }
        }
        return nil
    }

    private func replyOrFail(
        _ cursor: RouterCursor, _ query: FindArguments, _ context: CommandContext
    ) async throws(CommandFailure) -> Document {
        cursor.leftByLimit = query.documentsMax
        do throws(QueryError) {
            return try await firstReply(
                cursor, batchSize: firstBatchSize(query.batchSize), isSingleBatch: query.isSingleBatch,
                context)
        } catch {
            throw .error(error)
        }
    }

    private func openFind(
        _ query: FindArguments, _ collation: Collation?, on targets: Targets, of descriptor: CollectionDescriptor,
        _ namespace: Namespace, _ context: CommandContext
    ) async throws(CommandFailure) -> RouterCursor {
        let isMerged = targets.groups.count > 1
        var given = query
        given.batchSize = nil
        given.isSingleBatch = false
        var query = query
        var order: SortSpecification?
        var shape: FindShape?
        var isSorted = false
        do throws(QueryError) {
            if isMerged, let given = try query.sortSpecification(collation) {
                order = given.breakingTies(as: descriptor.indexes.map(\.key))
                shape = try FindShape(query)
                isSorted = true
            } else if isMerged, let natural = try query.inNaturalOrder(of: descriptor) {
                (query, order, shape) = natural
            }
        } catch {
            throw .error(error)
        }
        // Where documents come group by group, or by the fields of an index that is named, they would come in another order.
        if order != nil, isSorted || given.hint == nil, given.collectionOnlyOption == nil {
            let whole = given.groupBody(isMerged: false, withoutProjection: false)
            if let stream = try await readJointly(.find, whole, on: targets.groups, of: descriptor, context) {
                return try merge([stream], given, nil, nil, namespace)
            }
        }
        // No copy of a long list is sent along with its parts.
        if targets.haveOwnFilters { query.filter = Document() }
        if isSorted, let order, let share = query.share(of: targets.groups.count) {
            let body = query.groupBody(isMerged: true, withoutProjection: true, share: share)
            var streams = try await openStreams(.find, body: body, on: targets, of: descriptor, context)
            do throws(QueryError) {
                var turnBegan = clock.nanoseconds
                for index in streams.indices {
                    try streams[index].makeKeys(order)
                    try await makeWay(since: &turnBegan)
                }
            } catch {
                throw .error(error)
            }
            if streams.suffice(for: query.skip + query.limit, share: Int(share)) {
                return try merge(streams, query, order, shape, namespace)
            }
            for stream in streams where !stream.isExhausted { close(stream) }
        }
        let body = query.groupBody(isMerged: isMerged, withoutProjection: isSorted)
        let streams = try await openStreams(
            .find, body: body, on: targets, of: descriptor, context)
        return try merge(streams, query, order, shape, namespace)
    }

    private func merge(
        _ streams: [CursorStream], _ query: FindArguments, _ order: SortSpecification?, _ shape: FindShape?,
        _ namespace: Namespace
    ) throws(CommandFailure) -> RouterCursor {
        let isMerged = streams.count > 1
        do throws(QueryError) {
            return try RouterCursor(
                id: cursors.newID(random: random), namespace: namespace.description, router: self, streams: streams,
                order: order, shape: shape, skip: isMerged ? query.skip : 0,
                limit: isMerged && query.limit > 0 ? query.limit : nil)
        } catch {
            throw .error(error)
        }
    }
}

/// The arguments of `find`.
struct FindArguments {
    var filter: Document
    var projection: Document?
    var sort: Document?
    var skip: Int64
    /// 0 for none.
    var limit: Int64
    var batchSize: Int64?
    var isSingleBatch: Bool
    var hint: Value?
    var variables: Document?
    var collation: Document?
    /// Whether the cursor stays open at the end of a capped collection, and waits there for more.
    var isTailable = false
    var awaitsData = false
    /// The first key of the hinted index to look at, and the first not to.
    var minimum: Document?
    var maximum: Document?
    /// Whether the keys of the index that is used are wanted instead of documents.
    var returnsKey = false
    var showsRecordID = false

    /// The option that only a collection can be asked for, no pipeline.
    var collectionOnlyOption: String? {
        if isTailable { return "tailable" }
        if minimum != nil { return "min" }
        if maximum != nil { return "max" }
        if returnsKey { return "returnKey" }
        return showsRecordID ? "showRecordId" : nil
    }
    var allowsDiskUse: Bool?

    /// How many documents there can be, by the query alone.
    var documentsMax: Int64 {
        if filter.count == 1, let id = filter["_id"], id.type != .document, id.type != .regex { return 1 }
        return limit > 0 ? limit : .max
    }

    init(_ body: Document) throws(QueryError) {
        filter = try body.nested("filter") ?? Document()
        projection = try body.nested("projection").flatMap { $0.isEmpty ? nil : $0 }
        sort = try body.nested("sort").flatMap { $0.isEmpty ? nil : $0 }
        skip = try body.count("skip") ?? 0
        limit = try body.integer("limit") ?? 0
        batchSize = try body.count("batchSize")
        isSingleBatch = body.flag("singleBatch") ?? false
        guard limit >= 0 else {
            throw QueryError(ErrorCode(51024), "BSON field 'limit' value must be >= 0, actual value '\(limit)'")
        }
        hint = body["hint"]
        if case .document(let document)? = hint, document.isEmpty { hint = nil }
        variables = try body.nested("let")
        collation = try body.givenCollation()
        isTailable = body.flag("tailable") ?? false
        awaitsData = body.flag("awaitData") ?? false
        minimum = try body.nested("min").flatMap { $0.isEmpty ? nil : $0 }
        maximum = try body.nested("max").flatMap { $0.isEmpty ? nil : $0 }
        returnsKey = body.flag("returnKey") ?? false
        // Keys are all that a document is then made of.
        showsRecordID = !returnsKey && (body.flag("showRecordId") ?? false)
        allowsDiskUse = body.flag("allowDiskUse")
    }

    /// The query's mistakes, when there is no collection whose groups would find them.
    func check() throws(QueryError) {
        _ = try Filter(parsing: filter)
        _ = try sortSpecification(collation.flatMap { (given) throws(QueryError) in try Collation.parse(given) })
        _ = try parsedProjection()
    }

    func sortSpecification(_ collation: Collation?) throws(QueryError) -> SortSpecification? {
        guard let sort else { return nil }
        // See ``inNaturalOrder(of:)``.
        if sort["$natural"] != nil { return nil }
        return try SortSpecification(parsing: sort, collation: collation)
    }

    func parsedProjection() throws(QueryError) -> Projection? {
        guard let projection else { return nil }
        return try Projection(parsing: projection)
    }

    /// What a group is asked.
    ///
    /// - Parameter share: how many documents are asked for, all at once; nil for what the query says.
    func groupBody(isMerged: Bool, withoutProjection: Bool, share: Int64? = nil) -> Document {
        var builder = DocumentBuilder()
        builder.append("filter", .document(filter))
        if let projection, !withoutProjection { builder.append("projection", .document(projection)) }
        if let sort { builder.append("sort", .document(sort)) }
        if let share {
            builder.append("limit", .int64(share))
            builder.append("batchSize", .int64(share))
        } else if isMerged {
            let (needed, overflow) = skip.addingReportingOverflow(limit)
            if limit > 0, !overflow { builder.append("limit", .int64(needed)) }
        } else {
            if skip > 0 { builder.append("skip", .int64(skip)) }
            if limit > 0 { builder.append("limit", .int64(limit)) }
        }
        // A merge needs something of everyone at once, also when the client wants an empty first batch.
        if let batchSize, share == nil, !(isMerged && batchSize == 0) {
            let wanted = isMerged ? batchSize.addingReportingOverflow(skip).partialValue : batchSize
            builder.append("batchSize", .int32(Int32(clamping: min(max(wanted, 0), 10_000))))
        }
        if isSingleBatch, !isMerged { builder.append("singleBatch", .bool(true)) }
        if let hint { builder.append("hint", hint) }
        if let minimum { builder.append("min", .document(minimum)) }
        if let maximum { builder.append("max", .document(maximum)) }
        if returnsKey {
            builder.append("returnKey", .bool(true))
            if withoutProjection { builder.append("keepDocuments", .bool(true)) }
        }
        if showsRecordID { builder.append("showRecordId", .bool(true)) }
        if let allowsDiskUse { builder.append("allowDiskUse", .bool(allowsDiskUse)) }
        if let variables { builder.append("let", .document(variables)) }
        if let collation { builder.append("collation", .document(collation)) }
        return builder.finish()
    }
}
