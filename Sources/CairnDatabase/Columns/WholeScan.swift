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

    /// Nil for a stream that does anything else.
    ///
    /// - Throws: ``ReadLimit/Reached`` on the event loop, where it is plain that the scan would come to that.
    init?(_ stream: QueryStream, of query: Query) throws {
        guard query.documentsMax == nil || stream.readsEverything, query.collection.cappedLimits == nil,
            case .collection(descending: false) = stream.plan.access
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
            if stream.readsEverything { try Self.expect(documents: documents * max(1, stream.source.parts.count)) }
            return nil
        }
        (cache, collection, self.documents) = (query.options.columnCache, query.collection, documents)
        layout = try cache.layout(of: collection, in: query.engine, rowsMin: 6 * query.options.documentsReadAtOnce)
    }

    /// Has the stream go by columns, if it can.
    ///
    /// - Parameter stretch: the one that the stream reads; nil for all.
    /// - Throws: what ends a run that has too few steps left for the documents that it would have to read. So a long
    ///   scan begins where it can go on, and with all threads.
    func prepare(_ stream: QueryStream, for consumer: ColumnPlan.Consumer, stretch: Int? = nil) throws {
        var unread = 1.0
        if stream.source.view.isFixed, let plan = ColumnPlan(stream.filter, for: consumer),
            cache.use(plan.paths, in: layout)
        {
            if stretch == nil {
                unread = cache.uncachedShare(of: plan.paths, collection, in: stream.source.view.engine)
            }
            stream.source.columns = ColumnScan(
                plan, stretches: stretch.map { $0..<$0 + 1 } ?? layout.stretches.indices, of: layout, in: cache,
                collection: collection, view: stream.source.view, isDrained: stream.readsEverything)
        }
        if stretch == nil, stream.readsEverything { try Self.expect(documents: Int(unread * Double(documents))) }
    }

    /// See ``Planner/uncachedShare``.
    static func uncachedShare(of query: Query, _ filter: Filter, _ pipeline: Pipeline) -> Double? {
        guard query.documentsMax == nil, query.overlay == nil, query.joint.isEmpty,
            query.collection.cappedLimits == nil,
            let plan = ColumnPlan(filter, for: .pipeline(pipeline)), plan.givesBatches
        else { return nil }
        return query.options.columnCache.uncachedShare(of: plan.paths, query.collection, in: query.engine)
    }

    private static func expect(documents: Int) throws { try WorkMeter.expect(documents * stepsOfDocument) }
}
