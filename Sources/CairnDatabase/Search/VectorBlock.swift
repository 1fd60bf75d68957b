import CairnBSON
import CairnQuery

/// Some neighbouring entries of a vector index as a search scans them: quantised vectors, and the filter fields as
/// columns.
final class VectorBlock: EntrySummary {
    /// Of the entries, which are read again after a write to one of them.
    private static let entryBytesMax = 3 << 19

    let vectors: QuantizedVectors
    private let columns: [ColumnPath: Column]
    /// The ends of the entries' keys one after the other, and where each begins.
    private let records: [UInt8]
    private let starts: [UInt32]

    var byteCount: Int {
        columns.values.reduce(vectors.byteCount + records.count + 4 * starts.count) { $0 + $1.byteCount }
    }

    /// - Parameter prefixBytes: of the keys, before the record.
    static func summarizer(
        of field: VectorIndex.Field, in index: VectorIndex, prefixBytes: Int
    ) -> SearchResources.Summarizer<VectorBlock> {
        .init(
            entriesMax: min(1_024, max(128, entryBytesMax / field.storedByteCount)),
            stepsOfEntry: 32 + field.dimensions / 8
        ) {
            try VectorBlock($0, of: field, in: index, prefixBytes: prefixBytes, quantizer: $1?.vectors.quantizer)
        }
    }

    private init(
        _ entries: [SearchResources.Summarizer<VectorBlock>.Entry], of field: VectorIndex.Field, in index: VectorIndex,
        prefixBytes: Int, quantizer shared: Quantizer?
    ) throws {
        let values = entries.map(\.value)
        guard values.allSatisfy({ $0.count > field.storedByteCount }) else { throw VectorSearch.undecodable }
        let quantizer = shared.flatMap { $0.isRepresentative ? $0 : nil } ?? Quantizer(for: field, sample: values)
        vectors = QuantizedVectors(values, by: quantizer)
        var (records, starts) = ([UInt8](), [UInt32](arrayLiteral: 0))
        for entry in entries {
            records += entry.key.dropFirst(prefixBytes)
            starts.append(UInt32(records.count))
        }
        (self.records, self.starts) = (records, starts)
        var columns: [ColumnPath: Column] = [:]
        // Each by itself, so that one that is too wide leaves the others.
        for path in index.filterColumns {
            var builder = ColumnsBuilder([path])
            let fits = values.allSatisfy { value in
                unsafe builder.append(value.span.bytes.extracting(droppingFirst: field.storedByteCount)) == nil
            }
            if fits { columns.merge(builder.finish()) { $1 } }
        }
        self.columns = columns
    }

    func record(ofRow row: Int) -> ArraySlice<UInt8> { records[Int(starts[row])..<Int(starts[row + 1])] }

    /// The rows that a filter leaves, of some or of all; nil where the columns cannot tell.
    func rows(selectedBy plan: inout ColumnPlan, among rows: [UInt16]? = nil) throws -> [UInt16]? {
        var needed: [ColumnPath: Column] = [:]
        for path in plan.paths {
            guard vectors.count > 0, let column = columns[path] ?? columns[ColumnPath([path.names[0]])] else {
                return nil
            }
            needed[path] = column
        }
        var batch = ColumnBatch(needed, rowCount: vectors.count, rows: rows)
        try plan.select(in: &batch)
        return batch.rows
    }
}
