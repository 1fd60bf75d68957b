import Algorithms
import CairnBSON

/// Branches of a long `$or` that ask for a stretch of values at one path, in the order in which the stretches begin.
///
/// A document is asked for those alone whose stretch has its value. Of an array two elements may satisfy the two ends
/// of a stretch, so where there is one each branch is asked.
///
/// - Complexity: to ask it, a binary search, and a comparison for each stretch that begins before the value, back to
///   where none reaches it any more. Of stretches that do not overlap that is one.
struct BranchRanges: Sendable {
    private struct Branch: Sendable {
        let node: FilterNode
        let lower: Value
        let upper: Value
    }

    private let path: FieldPath
    private let branches: [Branch]
    /// For each branch, how far it and those before it reach.
    private let reach: [Value]

    /// Of the paths that a branch is about, so many are thought of.
    private static let pathsMax = 4

    /// - Parameter branchesMin: how many branches have to be about the same path.
    /// - Returns: nil when there are too few; else with the branches that are not among them.
    static func make(
        of nodes: [FilterNode], branchesMin: Int
    ) throws(QueryError) -> (ranges: Self, others: [FilterNode])? {
        guard nodes.count >= branchesMin else { return nil }
        var found: [[FieldPath: ValueInterval]] = []
        found.reserveCapacity(nodes.count)
        var uses: [FieldPath: Int] = [:]
        for node in nodes {
            try WorkMeter.count(16)
            let filter = Filter(node: node)
            var stretches: [FieldPath: ValueInterval] = [:]
            for path in filter.constrainedPaths.prefix(pathsMax) {
                guard let stretch = stretch(of: filter, on: path) else { continue }
                stretches[path] = stretch
                uses[path, default: 0] += 1
            }
            found.append(stretches)
        }
        guard let best = uses.max(by: { ($0.value, $1.key) < ($1.value, $0.key) }), best.value >= branchesMin else {
            return nil
        }
        var branches: [Branch] = []
        var others: [FilterNode] = []
        for (node, stretches) in zip(nodes, found) {
            if let stretch = stretches[best.key] {
                branches.append(Branch(node: node, lower: stretch.lower, upper: stretch.upper))
            } else {
                others.append(node)
            }
        }
        return (Self(path: best.key, branches), others)
    }

    /// From the least to the largest value that a document without arrays can have at the path, if the filter says
    /// anything about it.
    private static func stretch(of filter: Filter, on path: FieldPath) -> ValueInterval? {
        guard let intervals = filter.bounds(on: path, multikey: false)?.intervals, let first = intervals.first,
            let last = intervals.last, intervals != [.everything]
        else { return nil }
        return ValueInterval(first.lower, last.upper)
    }

    private init(path: FieldPath, _ branches: [Branch]) {
        self.path = path
        self.branches = branches.sorted { Value.compare($0.lower, $1.lower) < 0 }
        var reach: [Value] = []
        for branch in self.branches {
            let before = reach.last ?? branch.upper
            reach.append(Value.compare(before, branch.upper) < 0 ? branch.upper : before)
        }
        self.reach = reach
    }

    /// Whether one of the branches holds.
    func matches(_ document: Document) throws(QueryError) -> Bool {
        let value: Value
        switch path.plainValue(in: document) {
        case .array:
            try FilterNode.count(branches.count)
            for branch in branches where try branch.node.matches(document) { return true }
            return false
        case .missing: value = .null
        case .value(let found, _): value = found
        }
        let end = firstBranch(behind: value)
        var place = end
        while place > 0, Value.compare(reach[place - 1], value) >= 0 {
            place -= 1
            guard Value.compare(branches[place].upper, value) >= 0 else { continue }
            if try branches[place].node.matches(document) { return true }
        }
        try FilterNode.count(end - place)
        return false
    }

    /// The place of the first branch whose stretch begins behind the value.
    private func firstBranch(behind value: Value) -> Int {
        branches.partitioningIndex { Value.compare($0.lower, value) > 0 }
    }
}
