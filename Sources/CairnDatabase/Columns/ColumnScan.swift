import CairnBSON
import CairnBase
import CairnQuery
import CairnStorage

/// Scans some stretches of a collection by their columns: those of the cache, or those that it makes for it.
///
/// It may end early, where a column is too wide or a condition fails. ``rest`` is then to be read document by document,
/// which meets an error exactly where it would have without columns.
final class ColumnScan {
    private var plan: ColumnPlan
    private let cache: ColumnCache
    private let layout: ScanLayout
    private let collection: CollectionState
    private let view: ReadView
    /// Those that are not read to their end.
    private var stretches: Range<Int>
    /// Of the next segment; nil where the stretch has changed since the scan's version, so that it is not shared.
    private var address: ColumnCache.Address?
    /// What the run had left when a scan began that is drained.
    private let stepsAtStart: Int?
    private var stretchesRead = 0
    /// The records that no batch has stood for.
    private(set) var rest: KeyRange
    /// How many documents the batches have stood for.
    private(set) var documentsExamined = 0

    /// The selected rows of the last segment that ``nextRecord()`` has not come to, and how to find them.
    private var selected: ArraySlice<UInt16> = []
    private var fences: [[UInt8]] = []
    private var cursor: RangeCursor?
    /// The row that the cursor's next step leads to; nil before it was moved into the segment.
    private var nextRow: Int?

    var givesBatches: Bool { plan.givesBatches }
    var paths: [ColumnPath] { plan.paths }

    /// - Parameter isDrained: whether all of it is read within the run at hand.
    /// - Precondition: the view ``ReadView/isFixed``.
    init(
        _ plan: ColumnPlan, stretches: Range<Int>, of layout: ScanLayout, in cache: ColumnCache,
        collection: CollectionState, view: ReadView, isDrained: Bool
    ) {
        stepsAtStart = isDrained ? WorkMeter.current?.stepsLeft : nil
        (self.plan, self.stretches, self.layout, self.cache) = (plan, stretches, layout, cache)
        (self.collection, self.view) = (collection, view)
        rest = KeyRange(
            lower: layout.stretches[stretches.lowerBound].lower, upper: layout.stretches[stretches.upperBound - 1].upper
        )
        beginStretch()
    }

    /// The next segment with the rows that are selected; nil at the end.
    func nextBatch() throws -> ColumnBatch? {
        try expectRest()
        guard let stretch = stretches.first.map({ layout.stretches[$0] }),
            let segment = try segment(in: KeyRange(lower: rest.lower, upper: stretch.upper))
        else { return nil }
        var batch = ColumnBatch(segment.columns, rowCount: segment.rowCount)
        do { try plan.select(in: &batch) } catch {
            // Unless it was the end of the run.
            try WorkMeter.current?.checkEnd()
            return nil
        }
        documentsExamined += segment.rowCount
        (rest.lower, fences) = (segment.end, segment.fences)
        address?.ordinal += 1
        if segment.end == stretch.upper {
            stretches.removeFirst()
            stretchesRead += 1
            beginStretch()
        }
        return batch
    }

    /// A cursor on the document of the next selected row; nil at the end.
    func nextRecord() throws -> RangeCursor? {
        while selected.isEmpty {
            guard let batch = try nextBatch() else { return nil }
            (selected, nextRow) = (batch.rows[...], nil)
        }
        let row = Int(selected.removeFirst())
        let fence = row / ColumnSegment.rowsOfFence
        let cursor = try self.cursor ?? view.range(lower: fences[fence][...], upper: rest.upper[...])
        self.cursor = cursor
        var position = fence * ColumnSegment.rowsOfFence
        if let nextRow, nextRow >= position { position = nextRow } else { try cursor.skip(to: fences[fence][...]) }
        while position <= row {
            guard try cursor.next() else {
                throw QueryError(.internalError, "a segment of columns has more rows than its stretch has documents")
            }
            try view.limit?.count()
            if collection.owned.isAll || cursor.withKey({ collection.owns(record: $0) }) { position += 1 }
        }
        nextRow = position
        return cursor
    }

    /// Ends a run whose steps will not last at the rate so far, so that little is lost when it begins anew with all
    /// threads.
    private func expectRest() throws {
        guard stretchesRead > 0, let stepsAtStart, let left = WorkMeter.current?.stepsLeft, left < stepsAtStart else {
            return
        }
        try WorkMeter.expect((stepsAtStart - left) / stretchesRead * stretches.count)
    }

    private func beginStretch() {
        address = nil
        guard let stretch = stretches.first, let changed = layout.watch.lastChange(ofPart: stretch),
            let seen = view.version, changed <= seen
        else { return }
        address = ColumnCache.Address(layout: layout, stretch: stretch, version: changed)
    }

    /// The segment with which a range begins; nil if it cannot have one of the columns.
    private func segment(in range: KeyRange) throws -> ColumnSegment? {
        let kept = address.flatMap(cache.segment(at:))
        let missing = plan.paths.filter { kept?.columns[$0] == nil }
        if let kept, missing.isEmpty { return kept }
        do {
            var made = try ColumnSegment(reading: missing, in: range, of: collection, view, rowsMax: cache.rowsMax)
            if let address { cache.add(made, at: address, beside: plan.paths) }
            made.columns.merge(kept?.columns ?? [:]) { new, _ in new }
            return made
        } catch let failure as ColumnsBuilder.TooWide {
            cache.noteWide(failure.path, in: layout)
            return nil
        }
    }
}
