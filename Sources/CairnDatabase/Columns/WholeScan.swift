import CairnBSON
import CairnProtocol
import CairnQuery
import CairnStorage

/// A query's scan of all documents of a collection that has many, away from the event loop. It goes by columns where it
/// can, and its stretches can be read by several threads.
struct WholeScan: Sendable {
    /// What it takes to read a document and to do something with it.
    private static let stepsOfDocument = 16

    let layout: ScanLayout
    private let cache: ColumnCache
    private let collection: CollectionState
    /// An estimate.
    private let documents: Int

    /// Nil for a selection that does anything else.
    ///
    /// - Throws: ``ReadLimit/Reached`` on the event loop, where it is plain that the scan would come to that.
    init?(_ selection: Selection, of query: Query) throws {
        guard query.documentsMax == nil || selection.isDrained, query.collection.cappedLimits == nil,
            case .collection(descending: false) = selection.plan.access
        else { return nil }
        let records = KeySpace.records(of: query.collection.id)
        let documents = try query.engine.estimateEntries(
            from: records.lower[...], to: records.upper[...], mode: query.documentsMax == nil ? .any : .cacheOnly)
        if let limit = query.documentsMax {
            // The estimate counts old versions too.
            if documents / 4 > limit { throw ReadLimit.Reached() }
            return nil
        }
        guard documents > query.options.documentsReadAtOnce else { return nil }
        // The groups have columns, which a read of several on one node has not: it leaves a long scan to them at once.
        guard query.joint.isEmpty else {
            if selection.isDrained { try Self.expect(documents: documents * max(1, selection.source.parts.count)) }
            return nil
        }
        (cache, collection, self.documents) = (query.options.columnCache, query.collection, documents)
        layout = try cache.layout(of: collection, in: query.engine, rowsMin: 6 * query.options.documentsReadAtOnce)
    }

    /// Has a selection go by columns, if it can.
    ///
    /// - Parameter stretch: the one that it reads; nil for all.
    func useColumns(in selection: Selection, for consumer: ColumnPlan.Consumer, stretch: Int? = nil) {
        let view = selection.source.view
        guard view.isFixed, let plan = ColumnPlan(selection.filter, for: consumer), cache.use(plan.paths, in: layout)
        else { return }
        selection.source.columns = ColumnScan(
            plan, stretches: stretch.map { $0..<$0 + 1 } ?? layout.stretches.indices, of: layout, in: cache,
            collection: collection, view: view, isDrained: selection.isDrained)
    }

    /// Ends a run that has too few steps left for the documents that it would have to read. So a long scan begins where
    /// it can go on, and with all threads.
    func expectAll(of selection: Selection) throws {
        guard selection.isDrained else { return }
        let source = selection.source
        let unread = source.columns.map { cache.uncachedShare(of: $0.paths, collection, in: source.view.engine) } ?? 1
        try Self.expect(documents: Int(unread * Double(documents)))
    }

    /// See ``Planner/uncachedShare``.
    static func uncachedShare(of query: Query, _ filter: Filter, for consumer: ColumnPlan.Consumer) -> Double? {
        guard query.documentsMax == nil, query.overlay == nil, query.joint.isEmpty,
            query.collection.cappedLimits == nil,
            let plan = ColumnPlan(filter, for: consumer), plan.givesBatches
        else { return nil }
        return query.options.columnCache.uncachedShare(of: plan.paths, query.collection, in: query.engine)
    }

    private static func expect(documents: Int) throws { try WorkMeter.expect(documents * stepsOfDocument) }
}
