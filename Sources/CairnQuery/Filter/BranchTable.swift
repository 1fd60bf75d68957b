import CairnBSON

/// The branches of a long `$or` (or `$nor`) by the values that they ask for.
///
/// A branch that asks for one value at a path, or for one of several, can only hold of a document that has such a value
/// there. So the values that a document has at the path lead to the few branches that may hold of it, and of these only
/// the other conditions are asked. Most long filters are lists of keys: `{$or: [{sku: 1, size: "S"}, {sku: 7, size:
/// "M"}, …]}`.
///
/// ```
/// column "sku"     1 → {size: "S"}
///                  7 → {size: "M"} or {size: "L"}     (a table of its own where there are many)
/// ranges           branches that name no value, but a stretch of them
/// others           each asked by itself
/// ```
///
/// - Invariant: it holds of a document exactly when one of the branches that it was made of does.
/// - Complexity: to make it, O(values in the filter); to ask it, a lookup for each value that a document has at the
///   path of a column.
final class BranchTable: Sendable {
    /// What the branches that are found by one path ask for there.
    fileprivate struct Column: Sendable {
        let path: FieldPath
        /// Under which ``places`` has keys in the place of strings.
        let collation: Collation?
        let places: [Value: Int32]
        /// The place for null, which stands for missing fields as well.
        let null: Int32?
        /// What else a document has to satisfy, by place.
        let rests: [FilterNode]
    }

    private let columns: [Column]
    private let ranges: BranchRanges?
    private let others: [FilterNode]

    /// Fewer branches are asked one by one.
    private static let branchesMin = 8
    /// How many conditions are looked up, one after the other, before what is left is asked one by one.
    private static let depthMax = 4

    /// - Returns: nil when it would not be better than to ask the branches one by one.
    convenience init?(_ branches: [FilterNode]) throws(QueryError) { try self.init(branches, depth: 0) }

    private init?(_ branches: [FilterNode], depth: Int) throws(QueryError) {
        guard branches.count >= Self.branchesMin, depth < Self.depthMax else { return nil }
        var sorting = BranchSorting()
        try sorting.choose(for: branches)
        let columns = sorting.columns.filter { $0.branches.count >= Self.branchesMin }
        var isFound = [Bool](repeating: false, count: branches.count)
        var made: [Column] = []
        for column in columns {
            for branch in column.branches { isFound[branch.number] = true }
            made.append(try Self.column(column, branches, depth: depth))
        }
        let left = branches.indices.filter { !isFound[$0] }.map { branches[$0] }
        let stretches = try BranchRanges.make(of: left, branchesMin: Self.branchesMin)
        guard stretches != nil || !made.isEmpty else { return nil }
        self.columns = made
        ranges = stretches?.ranges
        others = stretches?.others ?? left
    }

    private static func column(
        _ column: BranchSorting.Column, _ branches: [FilterNode], depth: Int
    ) throws(QueryError) -> Column {
        var lists = BranchLists()
        lists.places.reserveCapacity(column.counts.count)
        for (order, branch) in column.branches.enumerated() {
            try lists.add(Int32(order), under: branch.wanted.values)
        }
        var rests: [FilterNode] = []
        rests.reserveCapacity(lists.all.count)
        for list in lists.all {
            let found = list.map { column.branches[Int($0)] }
            rests.append(try rest(of: found, branches, depth: depth))
        }
        let null = lists.places.removeValue(forKey: .null)
        return Column(
            path: column.path, collation: column.collation, places: lists.places, null: null, rests: rests)
    }

    /// What holds when one of the branches does, of a document that has the value by which they are found.
    private static func rest(
        of found: [BranchSorting.Branch], _ branches: [FilterNode], depth: Int
    ) throws(QueryError) -> FilterNode {
        var nodes: [FilterNode] = []
        nodes.reserveCapacity(found.count)
        for branch in found {
            guard case .and(var conditions) = branches[branch.number] else { return .always(true) }
            conditions.remove(at: branch.condition)
            nodes.append(conditions.count == 1 ? conditions[0] : .and(conditions))
        }
        guard nodes.count > 1 else { return nodes[0] }
        // A branch that several values lead to would be put into as many tables.
        let table = found.allSatisfy { $0.wanted.values.count == 1 } ? try BranchTable(nodes, depth: depth + 1) : nil
        return .or(nodes, table)
    }

    // MARK: - Asking

    /// Whether one of the branches holds.
    func matches(_ document: Document) throws(QueryError) -> Bool {
        for column in columns {
            let lookup = BranchLookup(column, document)
            if try FilterNode.match(document, column.path, 0, lookup) { return true }
        }
        if let ranges, try ranges.matches(document) { return true }
        if !others.isEmpty { try FilterNode.count(others.count) }
        for node in others where try node.matches(document) { return true }
        return false
    }
}

/// Which branches each value leads to. Values that lead to the same ones share a list.
private struct BranchLists {
    var places: [Value: Int32] = [:]
    private(set) var all: [[Int32]] = []
    /// How many values share each list.
    private var users: [Int] = []

    mutating func add(_ branch: Int32, under values: [Value]) throws(QueryError) {
        guard values.count > 1 else {
            if let value = values.first { try add(branch, under: values, from: places[value]) }
            return
        }
        var groups: [Int32?: [Value]] = [:]
        for value in values { groups[places[value], default: []].append(value) }
        for (former, values) in groups { try add(branch, under: values, from: former) }
    }

    /// - Parameter former: the list that all of the values have led to up to now; nil for none.
    private mutating func add(_ branch: Int32, under values: [Value], from former: Int32?) throws(QueryError) {
        if let former, users[Int(former)] == values.count {
            all[Int(former)].append(branch)
            return
        }
        if let former { users[Int(former)] -= values.count }
        let list = (former.map { all[Int($0)] } ?? []) + [branch]
        try WorkMeter.count(list.count)
        for value in values { places[value] = Int32(all.count) }
        all.append(list)
        users.append(values.count)
    }
}

/// Asks, for each value that a document has at the path of a column, the branches to which it leads.
private final class BranchLookup: ValueTest {
    private let column: BranchTable.Column
    private let document: Document
    /// Places whose branches do not hold of the document, which may have a value many times.
    private var last: Int32 = -1
    private var failed: Set<Int32> = []

    var looksIntoLeafArrays: Bool { true }

    init(_ column: BranchTable.Column, _ document: Document) {
        self.column = column
        self.document = document
    }

    func matches(_ value: Value?) throws(QueryError) -> Bool {
        guard let value, !value.isNullish else { return try holds(column.null) }
        try WorkMeter.pass(over: value, under: column.collation)
        return try holds(column.places[column.collation?.folded(value) ?? value])
    }

    private func holds(_ place: Int32?) throws(QueryError) -> Bool {
        guard let place, place != last, !failed.contains(place) else { return false }
        if try column.rests[Int(place)].matches(document) { return true }
        if last >= 0 { failed.insert(last) }
        last = place
        return false
    }
}

/// Finds out by which of its conditions each branch is best found.
private struct BranchSorting {
    struct Wanted {
        let values: [Value]
        let collation: Collation?

        /// - Returns: nil for a condition that does not list the values that satisfy it.
        init?(_ predicate: Predicate, valuesMax: Int) {
            switch predicate {
            case .equal(let value):
                values = [value]
                collation = nil
            case .in(let set) where set.patterns.isEmpty:
                values = set.values
                collation = nil
            case .collated(.equal, folded: .equal(let value), let own):
                values = [value]
                collation = own
            case .collated(.in(let given), folded: .in(let set), let own) where given.patterns.isEmpty:
                values = set.values
                collation = own
            default: return nil
            }
            // `undefined` equals missing fields, but not null.
            guard values.count <= valuesMax, !values.contains(where: \.isUndefined) else { return nil }
        }
    }

    struct Branch {
        /// Its place among all branches.
        let number: Int
        /// The place of the condition by which it is found, among its own.
        let condition: Int
        let wanted: Wanted
    }

    struct Column {
        let path: FieldPath
        let collation: Collation?
        /// How many branches have a condition here that lists values.
        var uses = 0
        /// How many of them ask for each value.
        var counts: [Value: Int32] = [:]
        /// Those that are found here.
        var branches: [Branch] = []
    }

    private struct Name: Hashable {
        let path: FieldPath
        let collation: Collation?
    }

    private(set) var columns: [Column] = []
    private var places: [Name: Int] = [:]

    /// Of the conditions of a branch, so many are thought of.
    private static let conditionsMax = 8

    mutating func choose(for branches: [FilterNode]) throws(QueryError) {
        var found: [[(column: Int, branch: Branch)]] = []
        found.reserveCapacity(branches.count)
        for (number, node) in branches.enumerated() {
            var conditions: [(column: Int, branch: Branch)] = []
            func look(_ node: FilterNode, _ condition: Int) throws(QueryError) {
                // A set with more values than there are branches is better asked itself.
                guard case .path(let path, let predicate) = node,
                    let wanted = Wanted(predicate, valuesMax: branches.count)
                else { return }
                try WorkMeter.count(4 * wanted.values.count + 4)
                let column = place(of: path, wanted.collation)
                columns[column].uses += 1
                for value in wanted.values { columns[column].counts[value, default: 0] += 1 }
                conditions.append((column, Branch(number: number, condition: condition, wanted: wanted)))
            }
            if case .and(let nodes) = node {
                for (condition, node) in nodes.prefix(Self.conditionsMax).enumerated() { try look(node, condition) }
            } else {
                try look(node, 0)
            }
            found.append(conditions)
        }
        for conditions in found {
            let costs = conditions.count > 1 ? conditions.map(cost) : []
            let best = costs.indices.min { costs[$0] < costs[$1] } ?? 0
            if !conditions.isEmpty { columns[conditions[best].column].branches.append(conditions[best].branch) }
        }
    }

    private mutating func place(of path: FieldPath, _ collation: Collation?) -> Int {
        let name = Name(path: path, collation: collation)
        if let place = places[name] { return place }
        columns.append(Column(path: path, collation: collation))
        places[name] = columns.count - 1
        return columns.count - 1
    }

    /// The fewer other branches have the same value the better, and then the more branches are found by the same path.
    private func cost(_ way: (column: Int, branch: Branch)) -> (Int32, Int, Int) {
        let column = columns[way.column]
        let company = way.branch.wanted.values.reduce(0) { max($0, column.counts[$1] ?? 0) }
        return (company, -column.uses, way.column)
    }
}

extension Value {
    fileprivate var isUndefined: Bool {
        if case .undefined = self { true } else { false }
    }
}
