import CairnBSON

/// The comparisons of top-level fields that a filter begins with, asked of a document's bytes where they are stored.
///
/// A scan passes over most documents, and to take hold of one costs more than to compare it. Only the first conditions
/// are taken, so that one which may fail, such as `$expr`, meets the same documents as without a prefilter.
package struct Prefilter: Sendable {
    private struct Condition {
        let field: FieldComparison
        let holds: (ifLess: Bool, ifEqual: Bool, ifGreater: Bool)

        init?(_ node: FilterNode) {
            guard case .path(let path, let predicate) = node, path.components.count == 1 else { return nil }
            let constant: Value
            switch predicate {
            case .equal(let value): (constant, holds) = (value, (false, true, false))
            case .compare(.less, let value): (constant, holds) = (value, (true, false, false))
            case .compare(.lessOrEqual, let value): (constant, holds) = (value, (true, true, false))
            case .compare(.greater, let value): (constant, holds) = (value, (false, false, true))
            case .compare(.greaterOrEqual, let value): (constant, holds) = (value, (false, true, true))
            default: return nil
            }
            guard let field = FieldComparison(of: path.head, with: constant) else { return nil }
            self.field = field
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
            switch condition.field.outcome(in: frame) {
            case .less: if !condition.holds.ifLess { return false }
            case .equal: if !condition.holds.ifEqual { return false }
            case .greater: if !condition.holds.ifGreater { return false }
            case .missingOrNull: return false
            case .unknown: return nil
            }
        }
        return isWholeFilter ? true : nil
    }
}
