import CairnBSON
import CairnQuery
import CairnStorage

// Queries that look at all documents of a collection for long, carried out by several threads: each takes parts of the records. What
// comes of the parts is put together in their order, as that of several groups is.

extension Query {
    /// Bytes of tables in a part, where that gives neither too few parts for all threads to have some until the end nor too many.
    private static let partBytes: UInt64 = 4 << 20
    private static let partCounts = 32...4_096

    /// What a stage may hold of one part. Several parts are under way, and one that needs more leaves too much.
    private static let heldBytesMax = 8 << 20
    /// What a part may leave: so many bytes in any case, and else one document of four, and bytes that have room in memory many times.
    private static let leftBytesAnyway = 64 << 10
    private static let leftBytesMax = 1 << 20

    /// The results of a pipeline over what `source` would bring, once all parts are put together.
    ///
    /// - Returns: nil if the query is one thread's work, as it is where a part leaves so much that putting the parts
    ///   together would be most of the work.
    func sharedAggregate(_ source: QueryStream, _ pipeline: Pipeline) throws -> sending AggregateStream? {
        guard isShareable(source), let split = try pipeline.splitForParts(partBytesMax: Self.heldBytesMax),
            split.whole.drainsInput
        else { return nil }
        let shown = split.part.neededPaths
        let work = try sharing(source) { part -> [Document]? in
            do {
                return try Self.results(of: split.part.forPartOfScan(), over: part.makeStream(shown))
            } catch let error as QueryError
                where [.exceededMemoryLimit, .queryExceededMemoryLimitNoDiskUseAllowed].contains(error.code)
            {
                return nil
            }
        }
        guard let work else { return nil }
        defer { work.stop() }
        let given = GivenDocuments([], areRanked: split.part.rankedSort != nil)
        let whole = AggregateStream(source: given, pipeline: split.whole, joined: joinedCollections)
        while let part = try work.next() {
            guard let documents = part else { return nil }
            given.rest = documents[...]
            try whole.takeAhead()
        }
        return whole
    }

    /// - Returns: nil when the part leaves too much.
    private static func results(of pipeline: Pipeline, over source: QueryStream) throws -> [Document]? {
        source.source.expectAll()
        let results = AggregateStream(source: source, pipeline: pipeline)
        let stream: any DocumentStream = pipeline.rankedSort == nil ? results : RankedStream(results)
        var left: [Document] = []
        var bytes = 0
        while let document = try stream.next() {
            left.append(document)
            bytes += document.byteCount
            let isLittle = bytes <= leftBytesMax && left.count <= source.matched / 4
            guard isLittle || bytes <= leftBytesAnyway else { return nil }
        }
        return left
    }

    /// The first documents that `source` would bring, when it has to sort all that there are; nil if that is one thread's work.
    func sharedSort(of source: QueryStream, _ arguments: FindArguments) throws -> AggregateStream? {
        guard isShareable(source), source.sorts, let sort = arguments.sort, let wanted = arguments.wanted,
            !arguments.returnsKey,
            !arguments.showsRecordID
        else { return nil }
        let stages: [Document] = [["$sort": .document(sort)], ["$limit": .int64(Int64(wanted))]]
        return try sharedAggregate(source, Pipeline(parsing: stages, context: queryContext(of: arguments)))
    }

    /// How many documents `source` would bring, or nil if counting them is one thread's work.
    func sharedCount(_ source: QueryStream, _ arguments: FindArguments) throws -> Int? {
        guard arguments.limit == 0, let work = try sharing(source, { try $0.makeStream(nil).count() }) else {
            return nil
        }
        defer { work.stop() }
        var n = 0
        while let found = try work.next() { n += found }
        return max(0, n - arguments.skip)
    }

    /// One stretch of the records, and how to read it.
    struct Part: Sendable {
        fileprivate let query: Query
        fileprivate let filter: Filter
        fileprivate let filterContext: QueryContext
        fileprivate let choice: PlanChoice
        fileprivate let stretch: KeyRange

        /// - Parameter shown: the paths that are looked at; nil for whole documents.
        func makeStream(_ shown: [String]?) throws -> QueryStream {
            let filter = try filter.forPartOfScan(context: filterContext)
            return QueryStream(
                view: query.makeView(), collection: query.collection,
                needs: QueryNeeds(shown: shown, filter: filter, sort: nil), choice: choice,
                options: query.options, stretch: stretch)
        }
    }

    /// Whether several threads may look for what `source` would bring: all documents of one group, where that takes long.
    private func isShareable(_ source: QueryStream) -> Bool {
        guard isLong, options.helpers != nil, joint.isEmpty, collection.cappedLimits == nil,
            case .collection(descending: false) = source.plan.access
        else { return false }
        return true
    }

    /// Has several threads do `work` with each part of what `source` would bring. Nil if that is one thread's work.
    private func sharing<Outcome>(
        _ source: QueryStream, _ work: @escaping @Sendable (Part) throws -> Outcome
    ) throws -> SharedWork<Outcome>? {
        guard isShareable(source), let helpers = options.helpers else { return nil }
        let stretches = try stretchesOfRecords()
        guard stretches.count > 1 else { return nil }
        let filterContext = try queryContext(of: FindArguments(request.body))
        let (filter, choice) = (source.filter, source.choice)
        let shared = SharedWork(count: stretches.count) { [self] part in
            try work(
                Part(
                    query: self, filter: filter, filterContext: filterContext, choice: choice, stretch: stretches[part])
            )
        }
        shared.share(with: helpers)
        return shared
    }

    private func stretchesOfRecords() throws -> [KeyRange] {
        let all = KeySpace.records(of: collection.id)
        let bytes = try engine.estimateTableBytes(from: all.lower[...], to: all.upper[...])
        let count = min(max(Int(bytes / Self.partBytes), Self.partCounts.lowerBound), Self.partCounts.upperBound)
        let inner = try engine.splitKeys(from: all.lower[...], to: all.upper[...], parts: count)
        return zip([all.lower] + inner, inner + [all.upper]).map { KeyRange(lower: $0, upper: $1) }
    }
}
