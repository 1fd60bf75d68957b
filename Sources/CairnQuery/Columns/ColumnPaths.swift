import CairnBSON

/// The columns that hold all that a condition or an expression looks at.
///
/// - Invariant: no two begin with the same name, so their entries can stand side by side in one document.
struct ColumnPaths: Sendable {
    private(set) var paths: [ColumnPath] = []

    /// Nil where `adding` fails: for what looks at whole documents, at very many fields, or depends on chance.
    private init?(_ adding: (inout ColumnPaths) -> Bool) {
        guard adding(&self) else { return nil }
    }

    init?(of node: FilterNode) { self.init { $0.add(node) } }
    init?(of path: FieldPath) { self.init { $0.add(path) } }
    init?(of expression: ExpressionProgram) { self.init { $0.add(expression.node) } }

    init?(of accumulator: AccumulatorSpecification) {
        self.init { own in own.add(accumulator.input.node) && accumulator.order.allSatisfy { own.add($0.path) } }
    }

    private mutating func add(_ path: FieldPath) -> Bool {
        let names = path.components.map(\.name)
        guard let place = paths.firstIndex(where: { $0.names[0] == path.head }) else {
            paths.append(ColumnPath(names))
            return paths.count <= FieldFinder.namesMax
        }
        paths[place] = ColumnPath(zip(paths[place].names, names).prefix { $0.0 == $0.1 }.map(\.0))
        return true
    }

    private mutating func add(_ node: FilterNode) -> Bool {
        switch node {
        case .always: true
        case .and(let nodes), .or(let nodes, _), .nor(let nodes, _): nodes.allSatisfy { add($0) }
        case .path(let path, _): add(path)
        case .expression(let expression): add(expression.node)
        case .schema: false
        }
    }

    private mutating func add(_ node: ExpressionNode) -> Bool {
        switch node {
        case .root, .random: false
        case .field(let path): add(path)
        default: node.operands.allSatisfy { add($0) }
        }
    }
}

/// The columns of a `$group`.
struct GroupColumns {
    let id: ColumnPaths
    /// One for each accumulator.
    let inputs: [ColumnPaths]

    /// Nil unless the stage takes stored documents, and columns have all that it looks at.
    init?(_ group: GroupSpecification) {
        guard group.role == .whole || group.role == .partial, !group.takesCounted,
            let id = ColumnPaths(of: group.id)
        else { return nil }
        self.id = id
        inputs = group.accumulators.compactMap { ColumnPaths(of: $0) }
        guard inputs.count == group.accumulators.count else { return nil }
    }
}
