import CairnBSON
import CairnProtocol
import CairnQuery
import CairnStorage

/// The operators that answer a `find`, `count`, `distinct` or `aggregate`, and that `explain` prints.
///
/// A ``Selection`` finds the documents, the stages of a pipeline run over them, and a ``ProjectedStream`` shapes the
/// results of a `find`. A `find` whose index does not give its order has a pipeline too: `$sort`, `$skip`, `$limit`.
final class QueryPlan {
    /// An access path that is followed instead of the planner's choice, to see how it does.
    struct Trial {
        let plan: Plan
        let view: ReadView
    }

    let selection: Selection
    /// Nil for no stages.
    private(set) var pipeline: Pipeline?
    /// The columns that the selection goes by.
    private(set) var columns: [ColumnPath] = []
    /// How many documents the selection has, where that is all that is asked and the stored totals tell.
    private(set) var storedCount: Int?

    private let query: Query
    private let context: QueryContext
    private let shape: ProjectedStream.Shape?
    /// Who takes what the selection finds.
    private var consumer: ColumnPlan.Consumer
    /// With a hint the documents of that index are meant, which may be fewer than all.
    private let hasHint: Bool
    private var scan: WholeScan?

    /// Whether no more is asked of the selection than how many documents it has.
    var isCounted: Bool { if case .count = consumer { true } else { false } }

    // MARK: - Planning

    /// Of a `find`, or for another consumer of a `count` or `distinct`.
    init(
        _ arguments: FindArguments, for consumer: ColumnPlan.Consumer = .documents, of query: Query,
        trial: Trial? = nil
    ) throws {
        var (collection, context) = (query.collection, query.queryContext(of: arguments))
        let window = arguments.window.minimum != nil || arguments.window.maximum != nil ? arguments.window : nil
        var given = arguments.filter
        if let window, Planner.meansID(arguments.hint, in: collection) { given = try window.narrowing(given) }
        var filter = try collection.filter(given, context)
        if let search = filter.search,
            arguments.keepsMeasure
                || [arguments.sort, arguments.projection].contains(where: { $0.map(Measure.isAsked) == true })
        {
            (filter.carriesMeasure, context.measure) = (true, search.measure)
        }
        var hint = arguments.hint
        var sort: SortSpecification?
        if let asked = arguments.sort, asked.count == 1, asked.contains("$natural") {
            hint = .document(asked)
        } else if let asked = arguments.sort, !asked.isEmpty {
            sort = try SortSpecification(parsing: asked, collation: context.collation, measure: context.measure)
                .breakingTies(as: context.indexKeys, byRank: context.hasBirths)
        }
        let shape = try ProjectedStream.Shape(arguments, sort: sort, context: context)
        let needs = QueryNeeds(
            shown: shape == nil ? arguments.shown : shape?.shown, filter: filter, sort: sort,
            representative: arguments.representative, collation: context.collation,
            ignoresOrder: arguments.shown != nil)
        let view = trial?.view ?? query.makeView()
        let (parts, page) = (query.parts(seenAs: view), arguments.page)
        let choice =
            try trial.map { PlanChoice(winner: $0.plan) }
            ?? Self.planner(of: query, view, parts, needs, consumer, context)
            .choose(filter, sort: sort, limit: page.end, hint: hint, window: window, needs: needs)
        selection = Selection(
            view: view, collection: collection, needs: needs, choice: choice, parts: parts, sort: sort)
        (self.query, self.context, self.shape, hasHint) = (query, context, shape, hint != nil)
        if let sort, !choice.winner.providesSort {
            let sorting = Pipeline(sorting: sort, skip: page.skip, limit: page.limit, context: context)
            (pipeline, self.consumer, selection.isDrained) = (sorting, .pipeline(sorting), true)
        } else {
            (self.consumer, selection.isDrained) = (consumer, needs.ignoresOrder && page.limit == nil)
            selection.narrow(to: page)
        }
    }

    /// Of an `aggregate`. The selection takes over the leading `$match`, and the `$sort` and `$skip` where it can.
    init(_ body: AggregateBody, of query: Query, trial: Trial? = nil) throws {
        let stages = try body.stages()
        let arguments = try FindArguments(body.document)
        let context = query.queryContext(of: arguments)
        let whole = try Pipeline(parsing: stages, context: context, allowsInternal: true)
        let leading = try whole.leading()
        let view = trial?.view ?? query.makeView()
        let parts = query.parts(seenAs: view)
        let choice: PlanChoice
        if let plan = whole.startsWithDocuments ? Plan(access: .nothing, providesSort: true) : trial?.plan {
            choice = PlanChoice(winner: plan)
        } else {
            let needs = QueryNeeds(
                shown: leading.afterMatch.neededPaths, filter: leading.filter, sort: nil,
                representative: leading.afterMatch.representative, collation: context.collation,
                ignoresOrder: leading.afterMatch.ignoresInputOrder)
            choice = try Self.planner(of: query, view, parts, needs, .pipeline(leading.afterMatch), context)
                .choose(leading.filter, sort: leading.sort, limit: leading.limit, hint: arguments.hint, needs: needs)
        }
        let isSorted = leading.sort != nil && choice.winner.providesSort
        var rest = isSorted ? leading.afterSort : leading.afterMatch
        if !query.joined.isEmpty, let counting = try rest.countingEqual() { rest = counting }
        // A router names one for the sort with which the group's part of the pipeline begins.
        let ofRouter = isSorted ? body.representative.flatMap(Representative.init) : nil
        let needs = QueryNeeds(
            shown: rest.neededPaths, filter: leading.filter, sort: nil, representative: ofRouter ?? rest.representative,
            collation: context.collation)
        selection = Selection(
            view: view, collection: query.collection, needs: needs, choice: choice, parts: parts, sort: leading.sort)
        if leading.limit == nil { selection.source.expectAll(inAnyOrder: rest.ignoresInputOrder) }
        if selection.skipsEntries, let (skip, behind) = rest.leadingSkip {
            selection.narrow(to: Page(skip: skip))
            rest = behind
        }
        if let limit = leading.limit, choice.winner.providesSort { selection.expect(limit) }
        selection.isDrained = rest.drainsInput
        (self.query, self.context, shape, hasHint) = (query, context, nil, body.hasHint)
        (pipeline, consumer) = rest.isEmpty ? (nil, .documents) : (rest, .pipeline(rest))
    }

    private static func planner(
        of query: Query, _ view: ReadView, _ parts: [CollectionPart], _ needs: QueryNeeds,
        _ consumer: ColumnPlan.Consumer, _ context: QueryContext
    ) -> Planner {
        Planner(
            collection: query.collection, view: view, collation: needs.collation,
            readViews: parts.isEmpty ? [view] : parts.map(\.view),
            uncachedShare: { WholeScan.uncachedShare(of: query, needs.filter, for: consumer) },
            resources: needs.filter.search.map { _ in
                SearchResources(
                    cache: query.options.summaryCache, helpers: query.options.helpers, memory: context.memory)
            })
    }

    /// Lets the stored totals or columns stand in for documents, where they can. A plan that is to read nothing before
    /// its first `getMore` does without.
    func prepare() throws {
        if let counting = pipeline?.takingCount { (pipeline, consumer) = (counting, .count) }
        if isCounted {
            storedCount = try totalCount()
            if storedCount != nil { return }
        }
        scan = try WholeScan(selection, of: query)
        guard let scan else { return }
        let sample = try pipeline.flatMap { try RowSample(for: $0, of: totalCount) }
        scan.useColumns(in: selection, for: sample.map { .sample($0) } ?? consumer)
        columns = selection.source.columns?.paths ?? []
    }

    private func totalCount() throws -> Int? {
        guard selection.filter.isAlwaysTrue, !hasHint else { return nil }
        return try query.totals(in: selection.source.view).map { selection.page.count(of: Int($0.documents)) }
    }

    // MARK: - Running

    /// The results of a `find` or an `aggregate`.
    ///
    /// - Parameter isRanked: whether somebody will ask for their ranks.
    func documents(isRanked: Bool = false) throws -> any DocumentStream {
        let results: any DocumentStream =
            if let pipeline { try stages(pipeline, isRanked: isRanked) } else { selection }
        return shape.map { ProjectedStream(results, of: selection, as: $0) } ?? results
    }

    private func stages(_ pipeline: Pipeline, isRanked: Bool) throws -> AggregateStream {
        var input: any DocumentStream = selection
        if isCounted {
            input = GivenDocuments(Pipeline.documents(standingFor: try count()))
        } else {
            try scan?.expectAll(of: selection)
            if pipeline.splitsForParts, let shared = try parallelScan()?.aggregate(pipeline) { return shared }
        }
        let stream = AggregateStream(
            source: input, pipeline: pipeline, joined: query.joinedCollections, isMeasured: isMeasured,
            isRanked: isRanked)
        if isMeasured { measured = stream }
        return stream
    }

    func count() throws -> Int {
        if let storedCount { return storedCount }
        try scan?.expectAll(of: selection)
        guard selection.page.limit == nil, let all = try parallelScan()?.count() else { return try selection.count() }
        return selection.page.count(of: all)
    }

    /// - Precondition: the plan was made for `distinct`.
    func distinctValues() throws -> Distinct {
        guard case .distinct(var values) = consumer else { preconditionFailure("no plan for distinct") }
        try scan?.expectAll(of: selection)
        while let batch = try selection.nextBatch() { try values.add(batch) }
        while let document = try selection.next() { try values.add(document) }
        return values
    }

    private func parallelScan() -> ParallelScan? {
        isMeasured ? nil : scan.flatMap { ParallelScan($0, of: selection, query, context) }
    }

    // MARK: - Measuring

    /// Whether each operator counts what it gives, for which one thread runs them all. Set before it runs.
    var isMeasured = false
    private var measured: AggregateStream?

    /// What each stage of the pipeline has done.
    var reports: [StageReport] { measured?.reports ?? [] }
}
