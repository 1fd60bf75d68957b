import CairnBSON
import CairnProtocol
import CairnQuery
import CairnStorage

/// A pipeline over the documents that a plan brings.
final class AggregateStream: DocumentStream {
    private let source: any DocumentStream
    private let executor: PipelineExecutor
    private let joined: JoinedCollections?
    private var hasLimit = true
    let drainsInput: Bool
    /// Whether all that the source has is asked for in any case, and nothing of it but the documents.
    private let takesBatches: Bool

    /// Documents, and their bytes, that the pipeline is given at once.
    private static let batchMax = 128
    private static let batchBytesMax = 1 << 20

    /// - Parameter isRanked: whether somebody will ask for the ranks of its results.
    init(
        source: any DocumentStream, pipeline: Pipeline, joined: JoinedCollections? = nil, isMeasured: Bool = false,
        isRanked: Bool = false
    ) {
        self.source = source
        self.joined = joined
        let sort = pipeline.rankedSort?.order
        let needsRanks = isRanked || sort != nil
        executor = pipeline.makeExecutor(
            isMeasured: isMeasured, rankOfInput: needsRanks ? { source.rank(before: sort) } : nil)
        drainsInput = pipeline.drainsInput
        takesBatches = drainsInput && !needsRanks
    }

    func rank(before _: SortSpecification?) -> [UInt8] { executor.rank }

    /// What each stage did up to now, of a stream that measures.
    var reports: [StageReport] { executor.reports }

    func next() throws -> Document? {
        while true {
            switch try executor.poll() {
            case .document(let document): return document
            case .finished: return nil
            case .needsInput:
                try feed()
            case .needsForeign(let request):
                guard let joined else {
                    throw QueryError(
                        .illegalOperation,
                        "this part of a pipeline cannot read the collection '\(request.collection)'")
                }
                try joined.answer(request, hasLimit: hasLimit)
            }
        }
    }

    /// Has a pipeline that drains its input take what its source has at present. The source may get more afterwards.
    func takeAhead() throws {
        while let document = try source.next() {
            executor.feed(document)
            guard case .needsInput = try executor.poll() else {
                preconditionFailure("a stage answered before its input ended")
            }
        }
    }

    /// Gives the pipeline its next document, or several where none of them is read in vain.
    private func feed() throws {
        if let batch = try source.nextBatch() { return try executor.take(batch) }
        guard let first = try source.next() else { return executor.finishInput() }
        guard takesBatches else { return executor.feed(first) }
        var documents: [Document] = []
        documents.reserveCapacity(Self.batchMax)
        documents.append(first)
        var bytes = first.byteCount
        while documents.count < Self.batchMax, bytes < Self.batchBytesMax {
            let before = documents.count
            try source.takeFound(Self.batchMax - before, to: &documents)
            if documents.count == before {
                guard let next = try source.next() else { break }
                documents.append(next)
            }
            for place in before..<documents.count { bytes += documents[place].byteCount }
        }
        executor.feed(documents)
    }

    var heldBytes: Int { executor.heldBytes + source.heldBytes }

    func rest(in store: any SpillStore) throws {
        try executor.rest(in: store)
        try source.rest(in: store)
    }

    func liftLimit() {
        hasLimit = false
        source.liftLimit()
    }
}

/// Documents that are there already.
final class GivenDocuments: DocumentStream {
    var rest: ArraySlice<Document>
    private let areRanked: Bool
    private var lastRank: [UInt8] = []

    /// - Parameter areRanked: whether each is an encoded ``RankedDocument``.
    init(_ documents: [Document], areRanked: Bool = false) { (rest, self.areRanked) = (documents[...], areRanked) }

    func next() -> Document? {
        guard areRanked else { return rest.popFirst() }
        guard let ranked = rest.popFirst().map(RankedDocument.init(encoded:)) else { return nil }
        lastRank = ranked.rank
        return ranked.document
    }

    func rank(before _: SortSpecification?) -> [UInt8] { lastRank }
    func liftLimit() {}
}

extension Query {
    /// Bytes of a document that another node can be sent.
    private static let sentBytesMax = 60 << 20

    var joinedCollections: JoinedCollections? { joined.isEmpty ? nil : JoinedCollections(joined, for: self) }

    func aggregate() throws -> QueryResult {
        let body = AggregateBody(request.body)
        let batchSize = try body.batchSize()
        // What goes on to other stages may be larger than what a client can be given.
        let documentBytesMax = body.isAnswer ? Pipeline.answerBytesMax : Self.sentBytesMax
        let stream = try aggregateStream(mayBegin: batchSize != 0)
        // A joint read keeps no cursor, and the groups would do again what is done by the time of its first result.
        let isAtOnce = !joint.isEmpty && stream.drainsInput
        return try firstBatch(
            of: stream, batchSize: isAtOnce ? .max : batchSize, isRanked: body.isRanked,
            documentBytesMax: documentBytesMax)
    }

    /// The results of the request's pipeline.
    ///
    /// - Parameter mayBegin: whether documents may be read before the first result is asked for.
    func aggregateStream(mayBegin: Bool) throws -> sending AggregateStream {
        let body = AggregateBody(request.body)
        let (source, pipeline) = try aggregateSource(body.document, countsEqual: !joined.isEmpty)
        noteUse(of: source.plan)
        if mayBegin, let counted = try countedAggregate(source, pipeline) { return counted }
        source.isDrained = pipeline.drainsInput
        if mayBegin, let scan = try WholeScan(source, of: self) {
            let sample = try RowSample(for: pipeline) { try knownCount(of: source) }
            try scan.prepare(source, for: sample.map { .sample($0) } ?? .pipeline(pipeline))
            if let shared = try sharedAggregate(source, pipeline, scan) { return shared }
        }
        if mayBegin, !joint.isEmpty { try leaveIfLong(source) }
        return AggregateStream(source: source, pipeline: pipeline, joined: joinedCollections, isRanked: body.isRanked)
    }

    /// What it takes to look a document up, and to sort or group it.
    private static let stepsOfDrainedDocument = 96

    /// Ends a joint read before it has begun, where its plan leads to many documents: the groups have columns, and work
    /// side by side.
    private func leaveIfLong(_ source: QueryStream) throws {
        guard documentsMax == nil, source.readsEverything, source.needs.runs(by: source.plan) == nil else { return }
        let view = source.source.view
        var entries = try view.estimateEntries(of: source.plan.access)
        if entries.isInfinite {
            let records = KeySpace.records(of: collection.id)
            entries = try Double(view.engine.estimateEntries(from: records.lower[...], to: records.upper[...]))
        }
        try WorkMeter.expect(Int(entries) * max(1, source.source.parts.count) * Self.stepsOfDrainedDocument)
    }

    /// A pipeline that wants to know no more of the documents than how many there are; nil for any other.
    private func countedAggregate(_ source: QueryStream, _ pipeline: Pipeline) throws -> sending AggregateStream? {
        guard let pipeline = pipeline.takingCount else { return nil }
        let count = try knownCount(of: source) ?? count(source, .everything)
        return AggregateStream(
            source: GivenDocuments(Pipeline.documents(standingFor: count)), pipeline: pipeline,
            joined: joinedCollections)
    }

    /// How many documents a pipeline's source has, if the stored totals tell.
    private func knownCount(of source: QueryStream) throws -> Int? {
        // With a hint the documents of that index are meant.
        guard source.filter.isAlwaysTrue, !AggregateBody(request.body).hasHint else { return nil }
        return try totals(in: makeView()).map { Int($0.documents) }
    }

    /// The plan for the leading `$match` and `$sort` of a pipeline, and what of the pipeline is left to run over it.
    ///
    /// - Parameter countsEqual: whether what is left may be another pipeline that does the same for less.
    func aggregateSource(
        _ body: Document, countsEqual: Bool = false
    ) throws -> sending (source: QueryStream, pipeline: Pipeline) {
        let stages = try AggregateBody(body).stages()
        let arguments = try FindArguments(body)
        let context = queryContext(of: arguments)
        let pipeline = try Pipeline(parsing: stages, context: context, allowsInternal: true)
        let leading = try pipeline.leading()
        if pipeline.startsWithDocuments {
            let nothing = PlanChoice(winner: Plan(access: .nothing, providesSort: true))
            return (
                QueryStream(
                    view: makeView(), collection: collection, needs: QueryNeeds(shown: nil, filter: .all, sort: nil),
                    choice: nothing,
                    options: options), pipeline
            )
        }
        let view = makeView()
        let needs = QueryNeeds(
            shown: leading.afterMatch.neededPaths, filter: leading.filter, sort: nil,
            representative: leading.afterMatch.representative, collation: context.collation,
            ignoresOrder: leading.afterMatch.ignoresInputOrder)
        let parts = parts(seenAs: view)
        let choice = try Planner(
            collection: collection, view: view, collation: context.collation, groupCount: max(1, parts.count),
            uncachedShare: { WholeScan.uncachedShare(of: self, leading.filter, leading.afterMatch) }
        )
        .choose(leading.filter, sort: leading.sort, limit: leading.limit, hint: arguments.hint, needs: needs)
        var rest = leading.sort != nil && choice.winner.providesSort ? leading.afterSort : leading.afterMatch
        if countsEqual, let counting = try rest.countingEqual() { rest = counting }
        // A router names one for the sort with which the group's part of the pipeline begins.
        let isSorted = leading.sort != nil && choice.winner.providesSort
        let ofRouter = isSorted ? AggregateBody(body).representative.flatMap(Representative.init) : nil
        let left = QueryNeeds(
            shown: rest.neededPaths, filter: leading.filter, sort: nil,
            representative: ofRouter ?? rest.representative, collation: context.collation)
        let source = QueryStream(
            view: view, collection: collection, needs: left, choice: choice,
            options: options, parts: parts, sort: leading.sort)
        if leading.limit == nil { source.source.expectAll(inAnyOrder: rest.ignoresInputOrder) }
        return (source, rest)
    }
}
