import CairnBSON
import CairnQuery
import CairnStorage

/// Neighbouring documents of one stretch, as columns. Where it ends depends on the documents alone, so columns that
/// different queries have made of an unchanged stretch fit together.
struct ColumnSegment: Sendable {
    /// Every so many rows have their record key kept. The others are found by steps from there.
    static let rowsOfFence = 32
    private static let documentBytesMax = 4 << 20

    /// Where the next segment begins.
    private(set) var end: [UInt8]
    private(set) var rowCount = 0
    private(set) var fences: [[UInt8]] = []
    var columns: [ColumnPath: Column] = [:]

    /// About what it takes of memory, without its columns.
    var ownByteCount: Int { fences.reduce(256) { $0 + 48 + $1.count } }

    /// Reads the first documents of `range` that the group owns.
    ///
    /// - Throws: ``ColumnsBuilder/TooWide``, and as a read does.
    init(
        reading paths: [ColumnPath], in range: KeyRange, of collection: CollectionState, _ view: ReadView, rowsMax: Int
    ) throws {
        end = range.upper
        var builder = ColumnsBuilder(paths)
        var bytes = 0
        let cursor = try view.range(lower: range.lower[...], upper: range.upper[...])
        let (limit, ownsEverything) = (view.limit, collection.owned.isAll)
        while try cursor.next() {
            try limit?.count()
            guard ownsEverything || cursor.withKey({ collection.owns(record: $0) }) else { continue }
            guard rowCount < rowsMax, bytes < Self.documentBytesMax else {
                end = Array(cursor.key)
                break
            }
            if rowCount.isMultiple(of: Self.rowsOfFence) { fences.append(Array(cursor.key)) }
            let (failure, size) = cursor.withValue { (builder.append($0), $0.byteCount) }
            if let failure { throw failure }
            try WorkMeter.count(paths.count + size >> 7)
            rowCount += 1
            bytes += size
        }
        columns = builder.finish()
    }
}
