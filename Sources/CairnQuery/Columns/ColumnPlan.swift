import CairnBSON

/// What a scan can do with the columns of its documents: choose among the rows, and perhaps hand them on as batches.
package struct ColumnPlan {
    /// Who takes what the scan finds.
    package enum Consumer {
        case documents
        case count
        case distinct(Distinct)
        /// A sort that keeps so many.
        case topK(SortSpecification, Int)
        /// Of a scan without a filter.
        case sample(RowSample)
        case pipeline(Pipeline)
    }

    /// The columns that a batch has to have.
    package private(set) var paths: [ColumnPath] = []
    /// Whether the consumer takes batches. If not, it takes the documents of the rows that are selected.
    package private(set) var givesBatches = false
    private var conditions: [(node: FilterNode, paths: ColumnPaths)] = []
    private var threshold: TopKThreshold?
    private var sample: RowSample?
    private var weighted: ColumnPaths?

    /// Nil where columns cannot tell what matches, or where there is nothing for them to do.
    package init?(_ filter: Filter, for consumer: Consumer) {
        let nodes = if case .and(let nodes) = filter.node { nodes } else { [filter.node] }
        for node in filter.isAlwaysTrue ? [] : nodes {
            guard let paths = ColumnPaths(of: node), need([paths]) else { return nil }
            conditions.append((node, paths))
        }
        plan(for: consumer)
        guard givesBatches || threshold != nil || sample != nil || !conditions.isEmpty else { return nil }
    }

    private mutating func plan(for consumer: Consumer) {
        switch consumer {
        case .documents: break
        case .count: givesBatches = true
        case .distinct(let distinct): givesBatches = distinct.columns.map { need([$0]) } ?? false
        case .topK(let order, let count):
            if let made = TopKThreshold(order, count: count), need([made.paths]) { threshold = made }
        case .sample(let drawn): sample = drawn
        case .pipeline(let pipeline):
            switch pipeline.steps.first?.stage {
            case .group(let group)?: givesBatches = GroupColumns(group).map { need([$0.id] + $0.inputs) } ?? false
            case .sort(let order, let limit?)?: plan(for: .topK(order, limit))
            default:
                weighted = ColumnPaths(upToGroupOf: pipeline.steps).flatMap { need([$0]) ? $0 : nil }
                givesBatches = weighted != nil
            }
        }
    }

    /// - Returns: false, with nothing changed, if the columns would be too many.
    private mutating func need(_ more: [ColumnPaths]) -> Bool {
        var all = paths
        for path in more.flatMap(\.paths) where !all.contains(path) { all.append(path) }
        guard ColumnsBuilder.takes(all) else { return false }
        paths = all
        return true
    }

    /// Leaves the rows that match and may be wanted. Batches have to come in one scan.
    ///
    /// - Throws: what a condition runs into at any row, also behind those that anybody will ask for.
    package mutating func select(in batch: inout ColumnBatch) throws(QueryError) {
        for (node, paths) in conditions where !batch.rows.isEmpty {
            try batch.keep(by: paths, where: node.matches)
        }
        try threshold?.prune(&batch)
        sample?.prune(&batch)
        batch.weighted = weighted
    }
}
