import CairnBSON
import CairnProtocol
import CairnQuery

/// A client's `find`, for the fast path and the general one. Its query is the struct that groups are sent.
struct FindCommand {
    var query = FindBody()
    /// Whether the cursor stays open at the end of a capped collection, and waits there for more.
    private(set) var isTailable = false
    private(set) var awaitsData = false
    /// Whether the command has only the fields that the fast path obeys.
    private(set) var isPlain = true

    init(_ query: FindBody) { self.query = query }

    /// Reads the usual fields in one pass, and looks for the others only if there are any. `let` is left to
    /// ``CommandVariables``.
    init(_ command: ClientCommand) throws(QueryError) {
        let body = command.body
        var filter: Value?, projection: Value?, sort: Value?, skip: Value?, limit: Value?, batchSize: Value?,
            single: Value?
        for element in body.dropFirst() {
            switch element.name {
            case "filter": filter = filter ?? element.value
            case "limit": limit = limit ?? element.value
            case "singleBatch": single = single ?? element.value
            case "projection": projection = projection ?? element.value
            case "batchSize": batchSize = batchSize ?? element.value
            case "sort": sort = sort ?? element.value
            case "skip": skip = skip ?? element.value
            case "hint": query.hint = query.hint ?? element.value
            case let name: isPlain = isPlain && command.isRoutine(name)
            }
        }
        if let given = try filter.nested("filter") { query.filter = given }
        query.projection = try projection.nested("projection")?.unlessEmpty
        query.sort = try sort.nested("sort")?.unlessEmpty
        query.skip = Int(try skip.count("skip") ?? 0)
        query.limit = Int(try limit.integer("limit") ?? 0)
        query.batchSize = try batchSize.count("batchSize").map { Int($0) }
        query.isSingleBatch = single.flag ?? false
        guard query.limit >= 0 else {
            throw QueryError(ErrorCode(51024), "BSON field 'limit' value must be >= 0, actual value '\(query.limit)'")
        }
        if query.hint?.asDocument?.isEmpty == true { query.hint = nil }
        if isPlain { return }
        query.collation = try body.givenCollation()
        query.minimum = try body.nested("min")?.unlessEmpty
        query.maximum = try body.nested("max")?.unlessEmpty
        query.returnsKey = body.flag("returnKey") ?? false
        // Keys are all that a document is then made of.
        query.showsRecordID = !query.returnsKey && (body.flag("showRecordId") ?? false)
        query.allowsDiskUse = body.flag("allowDiskUse")
        (isTailable, awaitsData) = (body.flag("tailable") ?? false, body.flag("awaitData") ?? false)
    }

    /// - Throws: what MongoDB says to a tailable cursor that makes no sense.
    func checkTailing() throws(QueryError) {
        guard isTailable else {
            if awaitsData { throw QueryError(.failedToParse, "Cannot set 'awaitData' without also setting 'tailable'") }
            return
        }
        if query.isSingleBatch {
            throw QueryError(.failedToParse, "Cannot use tailable option with the 'singleBatch' option")
        }
        guard let sort = query.sort else { return }
        guard sort.count == 1, let natural = sort["$natural"]?.numericDouble, natural > 0 else {
            throw QueryError(.badValue, "cannot use tailable option with a sort other than {$natural: 1}")
        }
    }

    /// Whether the command takes for granted what the router would refuse by this descriptor, but perhaps not by a
    /// newer one: an index, or a capped collection, that came to be through another router. Only groups would notice
    /// that.
    func isAhead(of descriptor: CollectionDescriptor) -> Bool {
        if isTailable, descriptor.cappedLimits == nil { return true }
        guard query.minimum ?? query.maximum != nil, case .string(let name)? = query.hint, name != "_id_" else {
            return false
        }
        return descriptor.index(named: name.string) == nil
    }
}

extension FindBody {
    /// The option that only a collection can be asked for, no pipeline.
    var collectionOnlyOption: String? {
        if minimum != nil { return "min" }
        if maximum != nil { return "max" }
        if returnsKey { return "returnKey" }
        return showsRecordID ? "showRecordId" : nil
    }

    /// How many documents there can be, by the query alone.
    var documentsMax: Int {
        if let id = ShardKey.literalID(in: filter), id.type != .document { return 1 }
        return limit > 0 ? limit : .max
    }

    /// Skip and limit together, which is what each of several groups may have to give; 0 for all.
    var neededOfEach: Int {
        let (needed, overflow) = skip.addingReportingOverflow(limit)
        return limit > 0 && !overflow ? needed : 0
    }

    /// The bytes of the parts that a client can make long.
    var byteCount: Int { filter.byteCount + (projection?.byteCount ?? 0) + (variables?.byteCount ?? 0) }

    /// The query's mistakes, when there is no collection whose groups would find them.
    func check() throws(QueryError) {
        let measure = try Filter(query: filter, context: environment()).search?.measure
        if let refusal = measure?.refusalWithoutCollection(isStage: false) { throw refusal }
        _ = try sortSpecification(try Collation.parse(given: collation))
        _ = try parsedProjection(in: environment())
    }

    func sortSpecification(_ collation: Collation?) throws(QueryError) -> SortSpecification? {
        let measure = Measure(of: filter)
        guard let sort else { return measure == .geoNearDistance ? .byDistance : nil }
        // See ``inNaturalOrder(of:)``.
        if sort["$natural"] != nil { return nil }
        return try SortSpecification(parsing: sort, collation: collation, measure: measure)
    }

    /// ``sortSpecification(_:)``, and what the filter's search tells of each document. Both take a look at all of it.
    func order(
        _ collation: Collation?, by work: Offloader, _ context: CommandContext
    ) async throws(QueryError) -> (sort: SortSpecification?, measure: Measure?) {
        try await work.offloadIfLong(reading: filter.byteCount, context) { () throws(QueryError) in
            (try sortSpecification(collation), Measure(of: filter))
        }
    }

    /// What the query's expressions see where the router evaluates them in the place of a group.
    func environment(_ collation: Collation? = nil, nowMilliseconds now: Int64 = 0) -> QueryContext {
        var context = QueryContext(
            nowMilliseconds: now, variables: variables?.map { ($0.name.string, $0.value) } ?? [],
            randomSeed: UInt64(truncatingIfNeeded: now))
        context.collation = collation
        return context
    }

    func parsedProjection(in environment: QueryContext, allowsMetadata: Bool = true) throws(QueryError) -> Projection? {
        guard let projection else { return nil }
        var environment = environment
        environment.measure = Measure(of: filter)
        return try Projection(parsing: projection, context: environment, allowsMetadata: allowsMetadata)
    }

    /// The body of the request to one group.
    ///
    /// - Parameter quota: how many documents are asked for, all at once; nil for what the query says.
    func groupBody(isMerged: Bool, withoutProjection: Bool, quota: Int? = nil) -> Document {
        var body = self
        if withoutProjection { (body.projection, body.keepsDocuments) = (nil, returnsKey) }
        if isMerged {
            (body.skip, body.limit, body.isSingleBatch) = (0, quota ?? neededOfEach, false)
            // A merge needs something of everyone at once, also when the client wants an empty first batch.
            body.batchSize = quota ?? batchSize.flatMap { $0 == 0 ? nil : max($0 &+ skip, 0) }
        }
        body.batchSize = body.batchSize.map { min($0, 10_000) }
        return body.document
    }

    /// The body of a joint read, which asks one node for the whole result.
    var wholeBody: Document {
        var whole = self
        whole.batchSize = nil
        whole.isSingleBatch = false
        return whole.groupBody(isMerged: false, withoutProjection: false)
    }

    /// The stages of a pipeline that gives what the query asks for.
    func stages() throws(QueryError) -> [Document] {
        var stages: [Document] = []
        if !filter.isEmpty { stages.append(["$match": .document(filter)]) }
        if let sort, sort["$natural"] == nil { stages.append(["$sort": .document(sort)]) }
        if skip > 0 { stages.append(["$skip": .int64(Int64(skip))]) }
        if limit > 0 { stages.append(["$limit": .int64(Int64(limit))]) }
        if let projection {
            for element in projection {
                let name = element.name.string
                let isOperator =
                    name.hasSuffix(".$") || element.value.asDocument?["$elemMatch"] != nil
                    || element.value.asDocument?["$slice"]?.isNumber == true
                guard !isOperator else {
                    throw QueryError(
                        ErrorCode(31324),
                        "Cannot use positional projection, $elemMatch or $slice in an aggregation: \(name)")
                }
            }
            stages.append(["$project": .document(projection)])
        }
        return stages
    }

    /// Filters, sorts, skips, limits and projects.
    func page(of documents: [Document], _ environment: QueryContext) throws(QueryError) -> [Document] {
        let filter = try Filter(parsing: self.filter, context: environment)
        var found: [Document] = []
        for document in documents where try filter.matches(document) { found.append(document) }
        if let order = try sortSpecification(environment.collation) {
            var keyed: [(key: [UInt8], document: Document)] = []
            for document in found { keyed.append((try order.sortKey(of: document), document)) }
            keyed.sort { $0.key.lexicographicallyPrecedes($1.key) }
            found = keyed.map(\.document)
        } else if sort?["$natural"]?.numericDouble == -1 {
            found.reverse()
        }
        found.removeFirst(min(found.count, skip))
        if limit > 0 { found = Array(found.prefix(limit)) }
        if let projection = try parsedProjection(in: environment, allowsMetadata: false) {
            for index in found.indices { found[index] = try projection.apply(found[index]) }
        }
        return found
    }
}
