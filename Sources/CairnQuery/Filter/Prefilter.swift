import CairnBSON

/// The conditions on top-level fields that a filter begins with, asked of a document's bytes where they are stored.
///
/// A scan passes over most documents, and to take hold of one costs more than to compare it. Only the first conditions
/// are taken, so that one which may fail, such as `$expr`, meets the same documents as without a prefilter.
package struct Prefilter: Sendable {
    private struct Condition {
        let field: FieldComparison
        /// For which outcomes it holds, before any negation; nil where that cannot be told.
        let holds: (less: Bool, equal: Bool, greater: Bool, null: Bool, unknown: Bool?)
        var isNegated = false

        init?(_ node: FilterNode) {
            guard case .path(let path, var predicate) = node, path.components.count == 1 else { return nil }
            if case .not(let inner) = predicate { (predicate, isNegated) = (inner, true) }
            let constant: Value
            switch predicate {
            case .equal(let value): (constant, holds) = (value, (false, true, false, false, nil))
            case .compare(.less, let value): (constant, holds) = (value, (true, false, false, false, nil))
            case .compare(.lessOrEqual, let value): (constant, holds) = (value, (true, true, false, false, nil))
            case .compare(.greater, let value): (constant, holds) = (value, (false, false, true, false, nil))
            case .compare(.greaterOrEqual, let value): (constant, holds) = (value, (false, true, true, false, nil))
            // Any constant will do.
            case .exists: (constant, holds) = (.bool(true), (true, true, true, true, true))
            default: return nil
            }
            guard let field = FieldComparison(of: path.head, with: constant) else { return nil }
            self.field = field
        }

        @inline(__always)
        func verdict(on frame: RawSpan) -> Bool? {
            let verdict: Bool? =
                switch field.outcome(in: frame) {
                case .less: holds.less
                case .equal: holds.equal
                case .greater: holds.greater
                case .null: holds.null
                case .unknown: holds.unknown
                case .missing: false
                }
            return verdict.map { $0 != isNegated }
        }
    }

    /// A prefilter counts no steps, so it keeps to what a filter does not count either.
    private static let conditionsMax = 8

    private var conditions: [Condition] = []
    private let isWholeFilter: Bool

    package init(of filter: Filter) {
        let nodes = if case .and(let nodes) = filter.node { nodes } else { [filter.node] }
        for node in nodes.prefix(Self.conditionsMax) {
            guard let condition = Condition(node) else { break }
            conditions.append(condition)
        }
        isWholeFilter = conditions.count == nodes.count
    }

    /// Whether there is nothing that it could decide.
    package var isEmpty: Bool { conditions.isEmpty }

    /// Whether the filter matches the document; nil when the filter has to be asked.
    package func verdict(on frame: RawSpan) -> Bool? {
        guard frame.byteCount < Document.meteredBytesMin else { return nil }
        for condition in conditions {
            guard let holds = condition.verdict(on: frame) else { return nil }
            if !holds { return false }
        }
        return isWholeFilter ? true : nil
    }
}
