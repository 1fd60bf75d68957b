import CairnBSON

extension Filter {
    /// Whether an `$expr` is among the conditions.
    public var hasExpression: Bool {
        func has(_ node: FilterNode) -> Bool {
            switch node {
            case .expression: true
            case .and(let nodes), .or(let nodes, _), .nor(let nodes, _): nodes.contains(where: has)
            case .always, .path, .schema, .search: false
            }
        }
        return has(node)
    }

    /// The paths at which the filter looks, or below which; nil when it may look at anything.
    public var neededPaths: Set<FieldPath>? {
        var paths: Set<FieldPath> = []
        func collect(_ node: FilterNode) -> Bool {
            switch node {
            case .always: return true
            case .and(let nodes), .or(let nodes, _), .nor(let nodes, _): return nodes.allSatisfy(collect)
            case .path(let path, _):
                paths.insert(path)
                return true
            case .expression, .schema, .search: return false
            }
        }
        return collect(node) ? paths : nil
    }
}
