import Algorithms
import CairnBSON

/// Keeps from a sort with a limit the rows that cannot be among its first, by the first field of its order alone.
///
/// It knows the best values of that field so far, as many as the sort keeps. A row with a worse one has that many
/// ahead of it. The others go to the sort, which decides by the whole order.
struct TopKThreshold {
    private static let countMax = 1_000
    /// A row with a longer value goes to the sort in any case, as one with an array does.
    private static let valueBytesMax = 1 << 10

    let paths: ColumnPaths
    private let field: SortSpecification.Part
    private let collation: Collation?
    private let count: Int
    /// In the sort's order.
    private var best: [Value] = []

    init?(_ order: SortSpecification, count: Int) {
        // Two later fields may lie in parallel arrays, an error that the sort has to meet at any row.
        guard (1...Self.countMax).contains(count), let field = order.parts.first,
            order.parts.dropFirst().count(where: { $0.path.string != "_id" }) <= 1,
            let paths = ColumnPaths(of: field.path)
        else { return nil }
        (self.paths, self.field, collation, self.count) = (paths, field, order.collation, count)
    }

    mutating func prune(_ batch: inout ColumnBatch) throws(QueryError) {
        let classes = try batch.classes(by: paths)
        var passes = [Bool](repeating: true, count: classes.count)
        var candidates: [(code: Int, key: Value)] = []
        for (row, times) in classes.members {
            guard let key = try key(of: classes.document(row)) else { continue }
            if isBehind(key) {
                passes[classes[row]] = false
            } else {
                try insert(key, times: times)
                candidates.append((classes[row], key))
            }
        }
        for (code, key) in candidates where isBehind(key) { passes[code] = false }
        batch.keep(classes, passes)
    }

    private func key(of document: Document) throws(QueryError) -> Value? {
        switch field.path.plainValue(in: document) {
        case .array: return nil
        case .missing: return .some(.null)
        case .value(let value, _):
            guard ExpressionFrame.size(value) <= Self.valueBytesMax else { return nil }
            return collation == nil ? value : try value.meteredKey(under: collation)
        }
    }

    private func precedes(_ left: Value, _ right: Value) -> Bool {
        field.isDescending ? Value.compare(left, right) > 0 : Value.compare(left, right) < 0
    }

    private func isBehind(_ key: Value) -> Bool { best.count == count && precedes(best[count - 1], key) }

    private mutating func insert(_ key: Value, times: Int) throws(QueryError) {
        let place = best.partitioningIndex { precedes(key, $0) }
        let copies = min(times, count - place)
        try WorkMeter.count(8 + best.count >> 5)
        best.insert(contentsOf: repeatElement(key.compacted(), count: copies), at: place)
        best.removeLast(max(0, best.count - count))
    }
}
