import CairnQuery

/// How an index gives the order that a query asks for.
struct IndexOrder {
    /// Whether it is read backwards.
    private(set) var isReversed = false
    /// How many leading fields have several values that the order pays no heed to; see ``SortMerge``.
    private(set) var mergedFields = 0

    /// - Parameter collation: the query's.
    /// - Returns: nil when it does not give it.
    init?(of index: IndexState, within bounds: IndexBounds, for sort: SortSpecification?, _ collation: Collation?) {
        guard let sort, !bounds.mayRepeat, index.collation == collation else { return nil }
        if let place = index.extractor.wildcard?.place {
            guard !index.isMultikey, (0..<place).allSatisfy(bounds.isConstant), sort.fields.count == 1,
                sort.fields[0].path == bounds.paths[place + 1]
            else { return nil }
            isReversed = index.descending[place + 1] != sort.fields[0].isDescending
            return
        }
        guard index.extractor.traits.hasEveryDocument else { return nil }
        var wanted: [(field: Int, isReversed: Bool)] = []
        for (path, isDescending) in sort.fields {
            // An array is sorted by its least element, which need not be the one that the bounds find.
            guard let field = index.paths.firstIndex(of: path), !index.flags.hasArrays(inField: field) else {
                return nil
            }
            if !bounds.isConstant(field) { wanted.append((field, index.descending[field] != isDescending)) }
        }
        guard let first = wanted.first else { return }
        let following = (first.field..<index.paths.count).filter { !bounds.isConstant($0) }
        guard first.field <= bounds.pointFields, following.starts(with: wanted.map(\.field)),
            wanted.allSatisfy({ $0.isReversed == first.isReversed && index.extractor.holdsValue(inField: $0.field) })
        else { return nil }
        isReversed = first.isReversed
        if (0..<first.field).allSatisfy(bounds.isConstant) { return }
        guard bounds.ranges.count <= SortMerge.rangesMax else { return nil }
        mergedFields = first.field
    }
}
