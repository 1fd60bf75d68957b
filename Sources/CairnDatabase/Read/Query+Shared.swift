import CairnBSON
import CairnQuery
import CairnStorage

// Queries that look at all documents of a collection for long, carried out by several threads: each takes parts of the records. What
// comes of the parts is put together in their order, as that of several groups is.

extension Query {
    /// What a stage may hold of one part. Several parts are under way, and one that needs more leaves too much.
    private static let heldBytesMax = 8 << 20
    /// What a part may leave: so many bytes in any case, and else bytes that have room in memory many times, in
    /// documents that are less work to put together than they were to make.
    private static let leftBytesAnyway = 64 << 10
    private static let leftBytesMax = 1 << 20
    /// What it takes to put one of them together with the others.
    private static let stepsOfLeftDocument = 64

    /// The results of a pipeline over what `source` would bring, once all parts are put together.
    ///
    /// - Returns: nil if the query is one thread's work, as it is where a part leaves so much that putting the parts
    ///   together would be most of the work.
    func sharedAggregate(
        _ source: QueryStream, _ pipeline: Pipeline, _ scan: WholeScan
    ) throws -> sending AggregateStream? {
        guard pipeline.splitsForParts, isShareable(scan),
            let split = try pipeline.splitForParts(partBytesMax: Self.heldBytesMax), split.whole.drainsInput
        else { return nil }
        let shown = split.part.neededPaths
        let work = try sharing(source, scan) { part -> [Document]? in
            do {
                let pipeline = try split.part.forPartOfScan()
                return try Self.results(of: pipeline, over: part.makeStream(shown, for: .pipeline(pipeline)))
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
        let (meter, steps) = (WorkMeter.current, WorkMeter.current?.stepsLeft ?? 0)
        var left: [Document] = []
        var bytes = 0
        while let document = try stream.next() {
            left.append(document)
            bytes += document.byteCount
            let isLittle = bytes <= leftBytesMax && left.count * stepsOfLeftDocument <= steps - (meter?.stepsLeft ?? 0)
            guard isLittle || bytes <= leftBytesAnyway else { return nil }
        }
        return left
    }

    /// The first documents that `source` would bring, when it has to sort all that there are; nil if that is one thread's work.
    func sharedSort(of source: QueryStream, _ arguments: FindArguments, _ scan: WholeScan) throws -> AggregateStream? {
        guard source.sorts, let sort = arguments.sort, let wanted = arguments.wanted, !arguments.returnsKey,
            !arguments.showsRecordID, isShareable(scan)
        else { return nil }
        let stages: [Document] = [["$sort": .document(sort)], ["$limit": .int64(Int64(wanted))]]
        return try sharedAggregate(source, Pipeline(parsing: stages, context: queryContext(of: arguments)), scan)
    }

    /// How many documents `source` would bring, or nil if counting them is one thread's work.
    func sharedCount(_ source: QueryStream, _ arguments: FindArguments, _ scan: WholeScan) throws -> Int? {
        guard arguments.limit == 0,
            let work = try sharing(source, scan, { try $0.makeStream(nil, for: .count).count() })
        else { return nil }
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
        fileprivate let scan: WholeScan
        fileprivate let stretch: Int

        /// - Parameter shown: the paths that are looked at; nil for whole documents.
        func makeStream(_ shown: [FieldPath]?, for consumer: ColumnPlan.Consumer) throws -> QueryStream {
            let filter = try filter.forPartOfScan(context: filterContext)
            let stream = QueryStream(
                view: query.makeView(), collection: query.collection,
                needs: QueryNeeds(shown: shown, filter: filter, sort: nil), choice: choice,
                options: query.options, stretch: scan.layout.stretches[stretch])
            try scan.prepare(stream, for: consumer, stretch: stretch)
            return stream
        }
    }

    /// Whether several threads may look for what a scan would bring. A short read that could have them as a long one
    /// does not overrun.
    private func isShareable(_ scan: WholeScan) -> Bool {
        guard options.helpers != nil, scan.layout.stretches.count > 1 else { return false }
        WorkMeter.current?.forbidOverrun()
        return isLong
    }

    /// Has several threads do `work` with each part of what `source` would bring. Nil if that is one thread's work.
    private func sharing<Outcome>(
        _ source: QueryStream, _ scan: WholeScan, _ work: @escaping @Sendable (Part) throws -> Outcome
    ) throws -> SharedWork<Outcome>? {
        guard isShareable(scan), let helpers = options.helpers else { return nil }
        let filterContext = try queryContext(of: FindArguments(request.body))
        let (filter, choice) = (source.filter, source.choice)
        let shared = SharedWork(count: scan.layout.stretches.count) { [self] part in
            try work(
                Part(
                    query: self, filter: filter, filterContext: filterContext, choice: choice, scan: scan, stretch: part
                ))
        }
        shared.share(with: helpers)
        return shared
    }
}
