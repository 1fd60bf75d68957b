import CairnBSON
import CairnQuery
import CairnStorage

/// A ``WholeScan`` by several threads: each takes stretches of the records. What comes of these parts is put together
/// in their order, as that of several groups is.
struct ParallelScan: Sendable {
    /// What a stage may hold of one part. Several parts are under way, and one that needs more leaves too much.
    private static let heldBytesMax = 8 << 20
    /// What a part may leave: so many bytes in any case, and else bytes that have room in memory many times, in
    /// documents that are less work to put together than they were to make.
    private static let leftBytesAnyway = 64 << 10
    private static let leftBytesMax = 1 << 20
    /// What it takes to put one of them together with the others.
    private static let stepsOfLeftDocument = 64

    private let scan: WholeScan
    private let query: Query
    private let filter: Filter
    private let context: QueryContext
    private let choice: PlanChoice
    private let helpers: any QueryHelpers

    /// Nil where the scan is one thread's work. A short read that could have several as a long one does not overrun.
    ///
    /// - Parameter context: that of the selection's filter.
    init?(_ scan: WholeScan, of selection: Selection, _ query: Query, _ context: QueryContext) {
        guard let helpers = query.options.helpers, scan.layout.stretches.count > 1 else { return nil }
        WorkMeter.current?.forbidOverrun()
        guard query.isLong else { return nil }
        (self.scan, self.query, self.context, self.helpers) = (scan, query, context, helpers)
        (filter, choice) = (selection.filter, selection.choice)
    }

    /// How many documents match.
    func count() throws -> Int {
        let work = share { try selection(of: $0, showing: nil, for: .count).count() }
        defer { work.stop() }
        var count = 0
        while let found = try work.next() { count += found }
        return count
    }

    /// The results of a pipeline over the documents that match, once all parts are put together.
    ///
    /// - Returns: nil where a part leaves so much that putting the parts together would be most of the work.
    func aggregate(_ pipeline: Pipeline) throws -> AggregateStream? {
        guard let split = try pipeline.splitForParts(partBytesMax: Self.heldBytesMax), split.whole.drainsInput
        else { return nil }
        let shown = split.part.neededPaths
        let work = share { stretch -> [Document]? in
            do {
                let pipeline = try split.part.forPartOfScan()
                return try Self.results(
                    of: pipeline, over: selection(of: stretch, showing: shown, for: .pipeline(pipeline)))
            } catch let error as QueryError
                where [.exceededMemoryLimit, .queryExceededMemoryLimitNoDiskUseAllowed].contains(error.code)
            {
                return nil
            }
        }
        defer { work.stop() }
        let given = GivenDocuments([], areRanked: split.part.rankedSort != nil)
        let whole = AggregateStream(source: given, pipeline: split.whole, joined: query.joinedCollections)
        while let part = try work.next() {
            guard let documents = part else { return nil }
            given.rest = documents[...]
            try whole.takeAhead()
        }
        return whole
    }

    /// - Returns: nil when the part leaves too much.
    private static func results(of pipeline: Pipeline, over selection: Selection) throws -> [Document]? {
        selection.source.expectAll()
        let results = AggregateStream(source: selection, pipeline: pipeline)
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

    /// - Parameter shown: the paths that are looked at; nil for whole documents.
    private func selection(
        of stretch: Int, showing shown: [FieldPath]?, for consumer: ColumnPlan.Consumer
    ) throws -> Selection {
        let needs = QueryNeeds(shown: shown, filter: try filter.forPartOfScan(context: context), sort: nil)
        let selection = Selection(
            view: query.makeView(), collection: query.collection, needs: needs, choice: choice,
            stretch: scan.layout.stretches[stretch])
        scan.useColumns(in: selection, for: consumer, stretch: stretch)
        return selection
    }

    private func share<Outcome>(_ work: @escaping @Sendable (_ stretch: Int) throws -> Outcome) -> SharedWork<Outcome> {
        let shared = SharedWork(count: scan.layout.stretches.count, work)
        shared.share(with: helpers)
        return shared
    }
}
