import CairnBSON
import CairnQuery

/// `find`.
///
/// With one group to ask, the group does everything and the router passes its batches on. With several, each sorts its
/// share and gives at most skip + limit documents; the router merges, skips, limits and, when the order needs fields
/// that the projection leaves out, projects. Without an order it merges them by `_id`. All groups read at one version.
extension Router {
    func find(_ command: ClientCommand) async throws(QueryError) -> Document {
        let namespace = try namespace(of: command)
        if let made = try await madeDocuments(of: namespace, command.context) {
            return try await find(command, in: made, of: namespace)
        }
        var query = try FindArguments(command.body)
        let context = command.context
        query.variables = try await variables(of: command)
        try query.checkTailing()
        if let view = try await view(namespace, context) {
            return try await find(query, over: view, context)
        }
        let cursor = try await withOwners(of: namespace, context) { (descriptor, isRepeated) async throws(QueryError) in
            if !isRepeated, query.isAhead(of: descriptor) { throw .stale }
            if query.isTailable { return try openTail(query, of: descriptor, namespace) }
            let cursor = try await open(query, in: descriptor, namespace, context)
            cursor.leftByLimit = query.documentsMax
            return cursor
        }
        guard let cursor else {
            try await hereOrApart(reading: command.body.byteCount, context) { [query] () throws(QueryError) in
                try query.check()
            }
            return Router.cursorReply(id: 0, namespace: namespace.description, batch: [], isFirst: true)
        }
        return try await firstReply(
            cursor, batchSize: firstBatchSize(query.batchSize), isSingleBatch: query.isSingleBatch, context)
    }

    /// A cursor over what a query finds; nil when there is no such collection.
    func openCursor(
        _ query: FindArguments, over namespace: Namespace, _ context: CommandContext
    ) async throws(QueryError) -> RouterCursor? {
        try await withOwners(of: namespace, context) { (descriptor, isRepeated) async throws(QueryError) in
            if !isRepeated, query.isAhead(of: descriptor) { throw .stale }
            return try await open(query, in: descriptor, namespace, context)
        }
    }

    private func open(
        _ asked: FindArguments, in descriptor: CollectionDescriptor, _ namespace: Namespace, _ context: CommandContext
    ) async throws(QueryError) -> RouterCursor {
        let given = try asked.bounded(in: descriptor)
        let collation = try descriptor.collation(asGiven: given.collation)
        let targets = try await targets(for: given.filter, in: descriptor, collation, context)
        let isMerged = targets.chunks.count > 1
        var query = given
        var order: SortSpecification?
        var shape: FindShape?
        var isSorted = false
        if isMerged, let sort = try query.sortSpecification(collation) {
            order = sort.breakingTies(as: descriptor.indexes.map(\.key))
            let environment = given.environment(collation, nowMilliseconds: clock.wallMilliseconds)
            let byteCount = given.projection.map { $0.byteCount + given.filter.byteCount } ?? 0
            shape = try await hereOrApart(reading: byteCount, context) { () throws(QueryError) in
                try FindShape(given, in: environment)
            }
            isSorted = true
        } else if isMerged, let natural = try query.inNaturalOrder(of: descriptor) {
            (query, order, shape) = natural
        }
        // No copy of a long list is sent along with its parts.
        if targets.haveOwnFilters { query.filter = Document() }
        var read = GroupRead(.find, on: targets, of: descriptor) { [query, isSorted] in
            query.groupBody(isMerged: isMerged, withoutProjection: isSorted)
        }
        read.byteCount = given.byteCount
        // Documents that come group by group, or by the fields of an index that is named, would come in another order.
        if order != nil, isSorted || given.hint == nil, given.collectionOnlyOption == nil {
            read.jointRequest = jointRequest(
                .find, given.wholeBody, copying: read.byteCount, on: targets.groups, of: descriptor)
        }
        if isSorted, let order, let count = query.share(of: targets.chunks.count) {
            read.share = GroupRead.Share(
                body: { [query] in query.groupBody(isMerged: true, withoutProjection: true, share: count) },
                count: count,
                needed: query.skip + query.limit, order: order)
        }
        let (streams, isJoint, _) = try await open(read, context)
        let id = cursors.newID(random: random)
        guard isMerged, !isJoint else {
            return try RouterCursor(id: id, namespace: namespace.description, router: self, streams: streams)
        }
        return try RouterCursor(
            id: id, namespace: namespace.description, router: self, streams: streams, order: order, shape: shape,
            skip: query.skip, limit: query.limit > 0 ? query.limit : nil)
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

    /// Of the parts that may be long.
    var byteCount: Int { filter.byteCount + (projection?.byteCount ?? 0) + (variables?.byteCount ?? 0) }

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
        _ = try Filter(parsing: filter, context: environment())
        _ = try sortSpecification(collation.flatMap { (given) throws(QueryError) in try Collation.parse(given) })
        _ = try parsedProjection(in: environment())
    }

    func sortSpecification(_ collation: Collation?) throws(QueryError) -> SortSpecification? {
        guard let sort else { return nil }
        // See ``inNaturalOrder(of:)``.
        if sort["$natural"] != nil { return nil }
        return try SortSpecification(parsing: sort, collation: collation)
    }

    /// What the query's expressions see where the router evaluates them in the place of a group.
    func environment(_ collation: Collation? = nil, nowMilliseconds now: Int64 = 0) -> QueryContext {
        var context = QueryContext(
            nowMilliseconds: now, variables: variables?.map { ($0.name.string, $0.value) } ?? [],
            randomSeed: UInt64(truncatingIfNeeded: now))
        context.collation = collation
        return context
    }

    func parsedProjection(in environment: QueryContext) throws(QueryError) -> Projection? {
        guard let projection else { return nil }
        return try Projection(parsing: projection, context: environment)
    }

    /// What a group is asked.
    ///
    /// - Parameter share: how many documents are asked for, all at once; nil for what the query says.
    func groupBody(isMerged: Bool, withoutProjection: Bool, share: Int64? = nil) -> Document {
        var body = FindBody(filter: filter, projection: withoutProjection ? nil : projection)
        body.sort = sort
        if let share {
            (body.limit, body.batchSize) = (Int(share), Int(share))
        } else if isMerged {
            let (needed, overflow) = skip.addingReportingOverflow(limit)
            if limit > 0, !overflow { body.limit = Int(needed) }
        } else {
            (body.skip, body.limit) = (Int(skip), Int(limit))
        }
        // A merge needs something of everyone at once, also when the client wants an empty first batch.
        if let batchSize, share == nil, !(isMerged && batchSize == 0) {
            let wanted = isMerged ? batchSize.addingReportingOverflow(skip).partialValue : batchSize
            body.batchSize = Int(min(max(wanted, 0), 10_000))
        }
        body.isSingleBatch = isSingleBatch && !isMerged
        (body.hint, body.minimum, body.maximum) = (hint, minimum, maximum)
        (body.returnsKey, body.keepsDocuments) = (returnsKey, returnsKey && withoutProjection)
        (body.showsRecordID, body.allowsDiskUse) = (showsRecordID, allowsDiskUse)
        (body.variables, body.collation) = (variables, collation)
        return body.document
    }

    /// What one node is asked for the whole result.
    var wholeBody: Document {
        var whole = self
        whole.batchSize = nil
        whole.isSingleBatch = false
        return whole.groupBody(isMerged: false, withoutProjection: false)
    }
}
