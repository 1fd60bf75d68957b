import Algorithms
import CairnBSON

/// What a scan can do with the columns of its documents: choose among the rows, and perhaps hand them on as batches.
package struct ColumnPlan: Sendable {
    /// Who takes what the scan finds.
    package enum Consumer {
        case documents
        case count
        case distinct(Distinct)
        /// Of a scan without a filter.
        case sample(RowSample)
        case pipeline(Pipeline)
    }

    /// The columns that a batch has to have.
    package private(set) var paths: [ColumnPath] = []
    /// Whether the consumer takes batches. If not, it takes the documents of the rows that are selected.
    package private(set) var givesBatches = false
    private let conditions: [ColumnExpression]
    private var threshold: TopKThreshold?
    private var sample: RowSample?
    private var weighted: ColumnPaths?
    private var unwinding: ColumnUnwinding?

    /// Nil where columns cannot tell what matches, or where there is nothing for them to do.
    package init?(_ filter: Filter, for consumer: Consumer) {
        guard let conditions = ColumnExpression.conditions(of: filter) else { return nil }
        self.conditions = conditions
        guard need(conditions.flatMap(\.paths)) else { return nil }
        plan(for: consumer)
        guard givesBatches || threshold != nil || sample != nil || !conditions.isEmpty else { return nil }
    }

    private mutating func plan(for consumer: Consumer) {
        switch consumer {
        case .documents: break
        case .count: givesBatches = true
        case .distinct(let distinct): givesBatches = distinct.columns.map { need($0.paths) } ?? false
        case .sample(let drawn): sample = drawn
        case .pipeline(let pipeline):
            switch pipeline.steps.first?.stage {
            case .group(let group)?: givesBatches = GroupColumns(group).map { need($0.paths) } ?? false
            case .sort(let order, let limit?)?:
                if let made = TopKThreshold(order, count: limit), need(made.paths.paths) { threshold = made }
            default:
                unwinding = ColumnUnwinding(pipeline.steps).flatMap { need($0.paths) ? $0 : nil }
                if unwinding == nil {
                    weighted = ColumnPaths(upToGroupOf: pipeline.steps).flatMap { need($0.paths) ? $0 : nil }
                }
                givesBatches = weighted != nil || unwinding != nil
            }
        }
    }

    /// - Returns: false, with nothing changed, if the columns would be too many.
    private mutating func need(_ more: [ColumnPath]) -> Bool {
        let all = Array((paths + more).uniqued())
        guard ColumnsBuilder.takes(all) else { return false }
        paths = all
        return true
    }

    /// Leaves the rows that match and may be wanted. Batches have to come in one scan.
    ///
    /// - Throws: what a condition runs into at any row, also behind those that anybody will ask for.
    package mutating func select(in batch: inout ColumnBatch) throws(QueryError) {
        try batch.keep(where: conditions)
        try threshold?.prune(&batch)
        sample?.prune(&batch)
        (batch.weighted, batch.unwinding) = (weighted, unwinding)
    }
}
