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

    /// Of stages that change documents one by one and end in a `$group` to which their order makes no difference. One
    /// document of each class can go through these for all its rows.
    init?(upToGroupOf steps: [Pipeline.Step]) {
        guard let end = steps.firstIndex(where: \.stage.drainsInput), case .group(let group) = steps[end].stage,
            group.isOrderless, let columns = GroupColumns(group)
        else { return nil }
        self.init { own in
            columns.paths.allSatisfy { own.add($0.names) }
                && steps[..<end].reversed().allSatisfy { own.pass(backThrough: $0.stage) }
        }
    }

    /// Turns what is needed of a stage's results into what is needed of its input.
    private mutating func pass(backThrough stage: Stage) -> Bool {
        switch stage {
        case .match(let filter): return add(filter.node)
        case .unwind(let unwind): return add(unwind.path)
        case .transform(.replaceRoot(let expression, _)):
            paths = []
            return add(expression.node)
        case .transform(.tree(let tree)): return pass(backThrough: tree)
        case .transform(.project(let projection)): return projection.tree.map { pass(backThrough: $0) } ?? true
        default: return false
        }
    }

    private mutating func pass(backThrough tree: ProjectionTree) -> Bool {
        for (name, node) in zip(tree.names, tree.nodes) {
            if case .value = node { paths.removeAll { $0.names[0] == name } }
        }
        return zip(tree.names, tree.nodes).allSatisfy { name, node in
            // How often an expression within a field is evaluated depends on the arrays there.
            if case .tree(let inner) = node, inner.computes, !add([name]) { return false }
            return add(node)
        }
    }

    /// Also of expressions whose values nobody looks at, since they may fail.
    private mutating func add(_ node: ProjectionTree.Node) -> Bool {
        switch node {
        case .include, .exclude: true
        case .value(let expression): add(expression.node)
        case .tree(let inner): inner.nodes.allSatisfy { add($0) }
        case .slice, .elementMatch: false
        }
    }

    private mutating func add(_ path: FieldPath) -> Bool { add(path.components.map(\.name)) }

    private mutating func add(_ names: [BSONString]) -> Bool {
        guard let place = paths.firstIndex(where: { $0.names[0] == names[0] }) else {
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
        case .schema, .search: false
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
