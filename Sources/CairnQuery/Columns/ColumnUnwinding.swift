import Algorithms
import CairnBSON

/// An `$unwind` of a top-level field and the `$match`es behind it, on the way to a `$group`: it turns a batch of
/// documents into batches of their elements, without making a document of any.
struct ColumnUnwinding {
    private let name: BSONString
    private var conditions: [ColumnExpression] = []
    /// What the stages behind it look at; one at least is in the array.
    private var shown: [ColumnPath] = []

    /// The columns that a batch has to have.
    var paths: [ColumnPath] { shown.map(stored) }

    /// Nil unless the steps begin with such stages.
    init?(_ steps: [Pipeline.Step]) {
        guard case .unwind(let unwind)? = steps.first?.stage, unwind.path.components.count == 1,
            unwind.indexPath == nil, !unwind.preservesEmpty
        else { return nil }
        name = unwind.path.head
        var rest = steps.dropFirst()
        while case .match(let filter)? = rest.first?.stage {
            guard let more = ColumnExpression.conditions(of: filter) else { return nil }
            conditions += more
            rest.removeFirst()
        }
        guard case .group(let group)? = rest.first?.stage, let columns = GroupColumns(group) else { return nil }
        shown = Array((conditions.flatMap(\.paths) + columns.paths).uniqued())
        if !paths.contains(where: \.isUnwound) { shown.append(ColumnPath([name])) }
    }

    private func stored(_ path: ColumnPath) -> ColumnPath { ColumnPath(path.names, isUnwound: path.names[0] == name) }

    /// Hands on the elements of the batch's rows that match, in their order.
    func forEachBatch(of batch: ColumnBatch, _ take: (ColumnBatch) throws(QueryError) -> Void) throws(QueryError) {
        let offsets = paths.first(where: \.isUnwound).map { batch[$0].offsets } ?? []
        var (elements, parents): ([Int32], [Int32]) = ([], [])
        func handOn() throws(QueryError) {
            try WorkMeter.count(64 + (1 + shown.count) * elements.count >> 3)
            let columns = zip(shown, paths).map { ($0, batch[$1].gathering($1.isUnwound ? elements : parents)) }
            var unwound = ColumnBatch(Dictionary(uniqueKeysWithValues: columns), rowCount: elements.count)
            try unwound.keep(where: conditions)
            try take(unwound)
            (elements, parents) = ([], [])
        }
        for row in batch.rows {
            for element in offsets[Int(row)]..<offsets[Int(row) + 1] {
                elements.append(element)
                parents.append(Int32(row))
                if elements.count == Column.rowsMax { try handOn() }
            }
        }
        if !elements.isEmpty { try handOn() }
    }
}
