import CairnProtocol
import CairnQuery
import CairnStorage

/// One of several ways to answer a query, with what the choice between them goes by.
struct Candidate {
    let plan: Plan
    /// What decides between ways that cost about the same; larger is better.
    private let rank: (points: Int, range: Int, sort: Int, shortness: Int)
    /// Whether there is one document at most: nothing can be better.
    let isSingle: Bool

    /// Whether the filter leaves only some of its index.
    var isBounded: Bool { if case .index(_, let bounds, _) = plan.access { bounds.isBounded } else { true } }

    /// The index by which it goes; nil for a union.
    var index: IndexID? {
        if case .index(let index, _, _) = plan.access { return index.id }
        return nil
    }

    init(_ index: IndexState, _ bounds: IndexBounds, givesOrder: Bool, plan: Plan) {
        self.plan = plan
        rank = (bounds.pointFields, bounds.hasRange ? 1 : 0, givesOrder ? 1 : 0, -index.descending.count)
        isSingle =
            bounds.ranges.isEmpty
            || (index.descriptor.isUnique && bounds.pointFields == index.paths.count && bounds.ranges.count == 1)
    }

    /// A union of several ways.
    init(_ union: AccessUnion, isSorted: Bool) {
        plan = Plan(access: .union(union), providesSort: !isSorted || union.order != nil)
        rank = (0, 0, union.order == nil ? 0 : 1, 0)
        isSingle = false
    }

    func isPreferred(to other: Candidate) -> Bool { rank > other.rank }
}

/// What candidates cost, in documents that are looked up, as far as the sizes of stretches of keys tell.
///
/// The sizes come from the engine's estimate, which knows nothing below a data block. Where that leaves several candidates
/// that are cheap, their entries are counted, as far as it takes to tell them apart.
struct PlanCosts {
    /// About how many entries each candidate leads through.
    private(set) var entries: [Double]
    private let isSorted: Bool
    private let limit: Int?

    /// What comes next in an order need not match as often as what is elsewhere: so many times more may have to be read.
    private static let unevenness = 4.0
    /// Sorting a document takes about as long as looking it up.
    private static let sortedCost = 2.0

    init(_ candidates: [Candidate], isSorted: Bool, limit: Int?, by statistics: Statistics) throws {
        self.isSorted = isSorted
        self.limit = limit
        entries = try candidates.map { try statistics.entries(of: $0.plan.access) }
        let near = near(candidates, slack: Statistics.blockEntries)
        guard near.count > 1 else { return }
        var least = Statistics.countedMax
        for place in near {
            let most = min(Statistics.countedMax, 4 * least + 32)
            let found = try statistics.corrected(entries[place], of: candidates[place].plan.access, most: most)
            (entries[place], least) = (found.entries, min(least, found.counted ?? least))
        }
    }

    /// The candidates that may be the cheapest, as exactly as is known.
    func near(_ candidates: [Candidate], slack: Double = 16) -> [Int] {
        // No more documents match than the narrowest of them leads to.
        let matches = max(1, entries.min() ?? 1)
        let costs = candidates.indices.map { cost(of: candidates[$0], entries: entries[$0], matches: matches) }
        let least = costs.min() ?? 0
        return costs.indices.filter { costs[$0] <= 2 * least + slack }
    }

    private func cost(of candidate: Candidate, entries: Double, matches: Double) -> Double {
        if isSorted, !candidate.plan.providesSort { return Self.sortedCost * entries }
        guard let limit else { return entries }
        return min(entries, Self.unevenness * Double(limit) * entries / matches)
    }
}

extension Planner {
    /// The place of the candidate to go by, and about how many entries it leads through.
    ///
    /// - Parameter limit: how many documents are wanted at most; nil for all.
    func cheapest(
        of candidates: [Candidate], isSorted: Bool, limit: Int?
    ) throws -> (place: Int, entries: Double) {
        if candidates.count == 1 { return (0, 0) }
        if let single = candidates.firstIndex(where: \.isSingle) { return (single, 1) }
        let costs = try PlanCosts(candidates, isSorted: isSorted, limit: limit, by: statistics)
        let near = costs.near(candidates)
        var best = near[0]
        for place in near.dropFirst() where candidates[place].isPreferred(to: candidates[best]) { best = place }
        return (best, costs.entries[best])
    }

    /// The place of the candidate to go by, the one that the last query of the same shape went by if that is still good.
    ///
    /// - Returns: with it, the shape under which the choice is remembered.
    func remembered(
        _ candidates: [Candidate], _ filter: Filter, _ sort: SortSpecification?, limit: Int?
    ) throws -> (place: Int, shape: QueryShape?) {
        if candidates.count == 1 { return (0, nil) }
        if let single = candidates.firstIndex(where: \.isSingle) { return (single, nil) }
        let indexes = candidates.compactMap(\.index)
        guard indexes.count == candidates.count, let shape = QueryShape(filter, sort, limit: limit, collation) else {
            return (try cheapest(of: candidates, isSorted: sort != nil, limit: limit).place, nil)
        }
        if let known = collection.planCache.entry(of: shape, among: indexes),
            let place = indexes.firstIndex(of: known.index),
            !PlanCache.hasGrown(known, to: try statistics.entries(of: candidates[place].plan.access))
        {
            return (place, shape)
        }
        let (place, entries) = try cheapest(of: candidates, isSorted: sort != nil, limit: limit)
        collection.planCache.remember(
            shape, indexes[place], among: indexes, entries: entries, filter.source, sort?.source)
        return (place, shape)
    }
}
