import CairnBSON

/// Says that one document may stand for all that have its value at a path, so that a scan can skip the others.
public struct Representative: Sendable, Equatable {
    public enum Choice: String, Sendable {
        /// In the order in which the documents come.
        case first, last
        /// Any that has the value, as `distinct` counts: an array has its elements, and what is missing has none.
        case anyWithValue
    }

    public let path: FieldPath
    public let choice: Choice

    /// - Returns: nil for a path with a number in it, which indexes take for a position and expressions for a name.
    public init?(_ choice: Choice, by path: FieldPath) {
        guard !path.hasPosition else { return nil }
        (self.path, self.choice) = (path, choice)
    }

    /// As it travels between nodes.
    public var document: Document { ["choice": Value(choice.rawValue), "path": Value(path.string)] }

    public init?(_ document: Document) {
        guard let choice = document["choice"]?.stringValue.flatMap(Choice.init),
            let path = document["path"]?.stringValue
        else { return nil }
        self.init(choice, by: FieldPath(unchecked: path))
    }
}

extension Stage {
    /// Of a `$group` by one field whose accumulators are all `$first`, or all `$last`.
    var representative: Representative? {
        guard case .group(let group) = self, group.role == .whole || group.role == .partial,
            case .field(let path) = group.id.node
        else { return nil }
        if group.accumulators.allSatisfy({ $0.sliding == .first }) { return Representative(.first, by: path) }
        return group.accumulators.allSatisfy { $0.sliding == .last } ? Representative(.last, by: path) : nil
    }
}

extension Pipeline {
    /// Set where no more of its input counts than these documents.
    public var representative: Representative? { steps.first?.stage.representative }
}
