import CairnBSON
import CairnProtocol
import CairnQuery
import CairnStorage

/// Chooses how to find documents.
///
/// A `Search` is left to ``SearchPlanner``.
///
/// An `_id` that is named is looked up. Else every index counts as a candidate whose first field the filter bounds or which
/// gives the order asked for, and so does `$or`, when each of its branches has an index. Among several candidates the one
/// is taken that will read least, as far as the ``Statistics`` tell; see ``PlanCosts``. Among those that are about
/// equal, rules decide: the one with the most fields pinned to values, then one with a range behind them, then one that gives
/// the order, then the shortest. Everything is scanned where there is no candidate, or where the order of the documents
/// does not count and the best one would look up a large share of them.
///
/// The sizes are those of this replica's tables, so that two replicas may go two ways to the same documents.
struct Planner {
    let collection: CollectionState
    /// What the plan will be carried out on. An index is used by readers of versions at which it had every document.
    let view: ReadView
    /// How the query compares strings; nil for by their bytes.
    var collation: Collation?
    /// Of a read, what it sees in each of its groups; `view` shows one of them. None for a write, whose search may go
    /// on while documents change.
    var readViews: [ReadView] = []
    /// The share of the documents that a scan would have to read, beside cached columns; nil unless columns answer all.
    var uncachedShare: () -> Double? = { nil }
    /// Only reads have any, since only pipelines have the stages that need them.
    var resources: SearchResources?

    var statistics: Statistics { Statistics(of: collection, in: view) }

    func plan(
        _ filter: Filter, sort: SortSpecification?, limit: Int? = nil, hint: Value?, window: KeyWindow? = nil
    ) throws -> Plan {
        try choose(filter, sort: sort, limit: limit, hint: hint, window: window).winner
    }

    /// - Parameters:
    ///   - limit: how many documents are wanted at most, those that will be skipped included; nil for all.
    ///   - window: what of the hinted index is to be looked at; nil for what the filter leaves.
    ///   - needs: what is looked at of the documents; nil when whole documents are.
    /// - Throws: ``QueryError`` for a hint that cannot be followed; as a read does when the sizes are not in memory.
    func choose(
        _ filter: Filter, sort: SortSpecification?, limit: Int? = nil, hint: Value?, window: KeyWindow? = nil,
        needs: QueryNeeds? = nil
    ) throws -> PlanChoice {
        // The order of the records is that of a scan, for a read and for a write's search.
        let hint = sort?.natural.map { Value.document(["$natural": Value($0)]) } ?? hint
        let sort = sort.flatMap { $0.isEmpty ? nil : $0 }
        if window != nil, hint == nil {
            throw QueryError(
                ErrorCode(51173), "When using min()/max() a hint of which index to use must be provided")
        }
        // Every way below goes through all conditions.
        if filter.source.byteCount > Self.longFilterBytes { try WorkMeter.pass(parsing: filter.source.byteCount) }
        if filter.search != nil,
            let plan = try SearchPlanner(planner: self).plan(filter, sort: sort, limit: limit, hint: hint)
        {
            return PlanChoice(winner: plan)
        }
        if let hint { return PlanChoice(winner: try hinted(filter, sort, hint, window)) }
        if let access = recordAccess(filter) {
            // One document is in every order.
            if case .records(let keys) = access, keys.count > 1 {
                return PlanChoice(winner: Plan(access: access, providesSort: sort == nil))
            }
            return PlanChoice(winner: Plan(access: access, providesSort: true))
        }
        var candidates = try indexes(for: filter, sort)
        // Beside a condition that has an index, the branches of an `$or` seldom leave less.
        if candidates.isEmpty || filter.isDisjunction { candidates += try unions(filter, sort) }
        // MongoDB has no such plan, so programs may rely on the order of insertion; in a series it promises none.
        if sort != nil || needs?.ignoresOrder == true || collection.descriptor.isTimeSeries {
            try addByEmbeddedKeys(to: &candidates, filter, sort)
        }
        if candidates.isEmpty {
            let scan = Plan(access: .collection(descending: false), providesSort: sort == nil)
            if sort == nil, let needs, let whole = try wholeIndex(filter, needs) {
                return PlanChoice(winner: whole, rejected: [scan])
            }
            return PlanChoice(winner: scan)
        }
        let share = limit.map { ($0 - 1) / max(1, readViews.count) + 1 }
        let (best, shape) = try remembered(candidates, filter, sort, limit: share)
        var winner = candidates.remove(at: best).plan
        if sort == nil, limit == nil, let needs, needs.ignoresOrder, try isSlowerThanScan(winner, needs) {
            let scan = Plan(access: .collection(descending: false), providesSort: true)
            return PlanChoice(winner: scan, rejected: [winner] + candidates.map(\.plan))
        }
        winner.shape = shape
        return PlanChoice(winner: winner, rejected: candidates.map(\.plan))
    }

    private static let longFilterBytes = 64 << 10

    /// Ids that are looked for in every group, so that its plan shows what it was asked for.
    private static let fewIDs = 64

    func recordAccess(_ filter: Filter) -> Access? {
        guard let ids = filter.idIn else { return nil }
        if ids.isEmpty { return .nothing }
        var keys: [[UInt8]] = []
        var scratch: [UInt8] = []
        for id in ids {
            let slot = collection.makeIDKey(id, in: &scratch)
            // Of many, most are other groups'.
            guard ids.count <= Self.fewIDs || collection.owned.contains(slot) else { continue }
            // `Array(scratch)` would share the buffer, and every later key would get one at least as large: a long id
            // makes it grow, and so does each rounding of the allocator.
            keys.append(scratch.map { $0 })
        }
        guard keys.count > 1 else { return keys.isEmpty ? .nothing : .records(keys) }
        keys.sort { ByteOrder.compare($0, $1[...]) < 0 }
        var distinct: [[UInt8]] = []
        for key in keys where distinct.last != key { distinct.append(key) }
        return .records(distinct)
    }

    // MARK: - Candidates

    /// The indexes that serve the filter or the order, each with how it would be used.
    private func indexes(for filter: Filter, _ sort: SortSpecification?) throws -> [Candidate] {
        var candidates: [Candidate] = []
        // An index serves neither unless its first field is among these.
        let leading = filter.constrainedPaths + (sort.map { [$0.fields[0].path] } ?? [])
        func consider(_ index: IndexState) throws {
            let isPartial = index.descriptor.isSparse || index.extractor.condition != nil
            guard index.extractor.wildcard != nil || isPartial || leading.contains(index.paths[0]), isUsable(index)
            else { return }
            if index.extractor.wildcard != nil, sort != nil, filter.isAlwaysTrue { return }
            // Each index goes through the whole filter, a wildcard index once for each of its paths.
            let looks = index.extractor.wildcard == nil ? 1 : leading.count
            try WorkMeter.pass(64 + looks * max(8 * leading.count, filter.source.byteCount >> 2))
            var bounds = IndexBounds(index, filter)
            try WorkMeter.pass(4 * bounds.ranges.count)
            if bounds.leavesLongList {
                let listed = IndexBounds(index, filter, rangesMax: IndexBounds.listedMax)
                // Else it is quicker to ask each document whether it has one of the values.
                if isShort(index, listed) { bounds = listed }
            }
            // That may be so for want of steps, and then no plan must be made of it.
            guard try covers(index, bounds, filter) else { return try WorkMeter.count() }
            let plan = plan(index, bounds, sort)
            let givesOrder = sort != nil && plan.providesSort
            guard bounds.isBounded || givesOrder || isPartial && isShort(index, bounds) else { return }
            candidates.append(Candidate(index, bounds, givesOrder: givesOrder, plan: plan))
        }
        for place in collection.indexes.indices { try consider(collection.indexes[place]) }
        if let index = collection.idIndex { try consider(index) }
        return candidates
    }

    /// Adds the indexes that ``EmbeddedKeys`` can bound for a fraction of what the other candidates would read.
    private func addByEmbeddedKeys(to candidates: inout [Candidate], _ filter: Filter, _ sort: SortSpecification?)
        throws
    {
        guard !readViews.isEmpty, filter.hasDottedPaths, !candidates.contains(where: \.isSingle) else { return }
        let paths = filter.constrainedPaths
        for index in collection.indexes where isUsable(index) {
            guard let keys = EmbeddedKeys(index, filter, paths: paths) else { continue }
            let others = try candidates.map { try statistics.closeEntries(of: $0.plan.access) }.min()
            guard let entries = others ?? statistics.documents, entries >= Double(Statistics.countedMax) else { return }
            let visitsMax = Int((entries + Statistics.blockEntries) / EmbeddedKeys.entriesOfVisit)
            guard let first = try keys.bounds(in: readViews, visitsMax: visitsMax) else { continue }
            let bounds = IndexBounds(index, filter, first: first)
            guard try covers(index, bounds, filter) else { return try WorkMeter.count() }
            let plan = plan(index, bounds, sort)
            candidates.removeAll { $0.index == index.id }
            candidates.append(Candidate(index, bounds, givesOrder: sort != nil && plan.providesSort, plan: plan))
        }
    }

    /// Whether so few entries lie within the bounds that it is quicker to look up their documents than to look at all
    /// documents.
    private func isShort(_ index: IndexState, _ bounds: IndexBounds) -> Bool {
        guard let entries = try? statistics.entries(of: .index(index, bounds, descending: false)),
            let documents = statistics.documents
        else { return false }
        // A stretch that has to be looked for costs as much as an entry.
        return max(entries, Double(bounds.ranges.count)) * Self.lookupCost < documents
    }

    private func isSlowerThanScan(_ plan: Plan, _ needs: QueryNeeds) throws -> Bool {
        if case .index(let index, _, _) = plan.access, index.isClustered { return false }
        guard needs.makesDocuments(by: plan) else { return false }
        guard var entries = try? statistics.entries(of: plan.access), entries > 0, let documents = statistics.documents
        else { return false }
        if case .index(let index, _, _) = plan.access {
            entries = max(entries, documents * statistics.selectivity(of: entries, in: index))
        }
        guard entries > Self.comparedEntriesMin else { return false }
        let cost = entries * Self.lookupCost
        let fetches = needs.covering(by: plan) == nil
        if fetches, cost > documents { return true }
        guard let share = uncachedShare(), cost > documents * (share + Self.cachedRowCost) else { return false }
        // Entries that cover the query are as quickly read however large the documents are.
        return try fetches || share == 0 || !statistics.hasLargeDocuments()
    }

    /// An estimate of fewer entries, some data blocks, is too rough to give an index up for.
    private static let comparedEntriesMin = 4_096.0

    /// To look up the document of an index entry, or to make one of it, takes so many times what it takes to come upon
    /// the next document.
    private static let lookupCost = 4.0
    /// And a row of cached columns.
    private static let cachedRowCost = 1.0 / 16

    /// A way for each branch of an `$or` that every document in the answer satisfies, when each of them has one; and
    /// the merge of ways that give the order, when each has such a one.
    private func unions(_ filter: Filter, _ sort: SortSpecification?) throws -> [Candidate] {
        for (place, filters) in filter.disjunctions.enumerated() {
            guard let branches = try branches(for: filters, inOrder: nil) else { continue }
            let rest = filter.rest(besideDisjunction: place)
            var unions = [AccessUnion(branches: branches, rest: rest)]
            if let sort, filters.count <= UnionSources.mergedMax,
                let sorted = try self.branches(for: filters, inOrder: sort)
            {
                unions.append(AccessUnion(branches: sorted, rest: rest, order: sort))
            }
            return unions.map { Candidate($0, isSorted: sort != nil) }
        }
        return []
    }

    private func branches(for filters: [Filter], inOrder sort: SortSpecification?) throws -> [AccessUnion.Branch]? {
        var branches: [AccessUnion.Branch] = []
        branches.reserveCapacity(filters.count)
        for filter in filters {
            if let access = recordAccess(filter) {
                if sort != nil, case .records(let keys) = access, keys.count > 1 { return nil }
                branches.append(AccessUnion.Branch(access: access, filter: filter.isIdEqualityOnly ? nil : filter))
                continue
            }
            if filter.requiredSearch != nil {
                guard sort == nil, let search = try SearchPlanner(planner: self).search(filter) else { return nil }
                branches.append(AccessUnion.Branch(access: .search(search), filter: search.residual))
                continue
            }
            // A branch that only follows the order would read all that the query does without a union.
            let candidates = try indexes(for: filter, sort).filter {
                sort == nil || $0.plan.providesSort && $0.isBounded
            }
            guard !candidates.isEmpty else { return nil }
            let plan = candidates[try cheapest(of: candidates, isSorted: false, limit: nil).place].plan
            branches.append(
                AccessUnion.Branch(
                    access: plan.access, filter: plan.isExact ? nil : filter, sortedFields: plan.sortedFields(by: sort))
            )
        }
        return branches
    }

    /// All of an index that has what the query looks at, where that is less work than to scan the documents.
    private func wholeIndex(_ filter: Filter, _ needs: QueryNeeds) throws -> Plan? {
        let hasOrder = collection.hasBirths || collection.cappedLimits != nil
        guard needs.shown != nil, needs.ignoresOrder || !hasOrder else { return nil }
        // The bounds of a long filter cost more than the sample.
        if filter.source.byteCount > Self.longFilterBytes, try !statistics.hasLargeDocuments() { return nil }
        var best: (plan: Plan, index: IndexState)?
        for index in collection.indexes where isUsable(index) {
            guard index.extractor.traits.hasEveryDocument, !index.descriptor.isSparse, index.extractor.condition == nil
            else { continue }
            let access = Access.index(index, IndexBounds(index, filter), descending: false)
            let plan = Plan(access: access, providesSort: true)
            if needs.ignoresOrder, filter.isAlwaysTrue, needs.runs(by: plan)?.fields.count == 1 { return plan }
            if let best, best.index.paths.count <= index.paths.count { continue }
            if needs.covering(by: plan) != nil { best = (plan, index) }
        }
        guard let best else { return nil }
        return try statistics.hasLargeDocuments() ? best.plan : nil
    }

    func plan(_ index: IndexState, _ bounds: IndexBounds, _ sort: SortSpecification?) -> Plan {
        guard !bounds.ranges.isEmpty else { return Plan(access: .nothing, providesSort: true) }
        guard let order = IndexOrder(of: index, within: bounds, for: sort, collation) else {
            return Plan(access: .index(index, bounds, descending: false), providesSort: sort == nil)
        }
        var bounds = bounds
        bounds.mergedFields = order.mergedFields
        return Plan(access: .index(index, bounds, descending: order.isReversed), providesSort: true)
    }

    func isUsable(_ index: IndexState) -> Bool {
        index.isReady && index.servesQueries && !index.descriptor.isHidden
            && (view.version.map { $0 >= index.readySince } ?? true)
    }

    /// Whether every document that matches is in the index.
    private func covers(_ index: IndexState, _ bounds: IndexBounds, _ filter: Filter) throws -> Bool {
        // The other kinds have no entry of a document that lacks the path, the place or the words.
        if !index.extractor.traits.hasEveryDocument {
            let hasPlace = zip(index.paths, index.extractor.fields).contains { path, field in
                if case .cell = field.content { filter.requiresPlace(at: path) } else { false }
            }
            guard index.extractor.wildcard == nil ? hasPlace : bounds.isBounded else { return false }
        }
        // A document with none of a sparse index's fields is not in it.
        if index.descriptor.isSparse, !bounds.isBounded || bounds.includesMissing,
            !index.paths.contains(where: filter.requires)
        {
            return false
        }
        guard let partial = index.extractor.condition else { return true }
        return filter.implies(try partial.filter())
    }
}
