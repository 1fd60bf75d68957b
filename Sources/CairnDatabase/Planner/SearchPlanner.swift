import CairnBSON
import CairnQuery

/// Chooses the index that answers a ``Search``. It is refused where the collection has none for it.
struct SearchPlanner {
    let planner: Planner

    /// - Returns: nil where the filter can be planned as any other, since it can be asked of each document: it names an
    ///   `_id`, or has its `$text` under an `$or`.
    /// - Throws: MongoDB's codes where no index serves it.
    func plan(_ filter: Filter, sort: SortSpecification?, limit: Int?, hint: Value?) throws -> Plan? {
        guard let search = filter.search else { return nil }
        if let staged = try stageSearch(search, filter, sort: sort, limit: limit) {
            guard hint == nil else { throw QueryError(.badValue, "$search and $vectorSearch take no hint") }
            return Plan(access: .search(staged), providesSort: sort == nil || staged.order == .highestFirst)
        }
        if hint?.asDocument?["$natural"] != nil {
            throw QueryError(.badValue, "$text and $near are not allowed with a $natural order")
        }
        if search.measure == .textScore {
            guard hint == nil else { throw QueryError(.badValue, "text and hint not allowed in same query") }
            _ = try textIndex()
        }
        let topCount = sort?.isByMeasure(descending: true) == true ? limit : nil
        guard let chosen = try self.search(filter, topCount: topCount, hint: hint),
            filter.idEquality == nil || hint != nil
        else {
            return nil
        }
        let isInOrder =
            chosen.order == .highestFirst
            || chosen.order == .lowestFirst && sort?.isByMeasure(descending: false) == true
        return Plan(access: .search(chosen), providesSort: sort == nil || isInOrder)
    }

    /// The search for what all documents that match have to satisfy; nil where that is none.
    ///
    /// - Parameter topCount: how many of the best scores are wanted; nil for all, in any order.
    func search(_ filter: Filter, topCount: Int? = nil, hint: Value? = nil) throws -> (any IndexSearch)? {
        switch filter.requiredSearch {
        case nil, .ranked?, .vector?: nil
        case .text(let query)?: try search(query, filter, topCount: topCount)
        case .near(let query)?: try search(query, filter, hint: hint)
        }
    }

    /// That of `$search` or `$vectorSearch`; nil for the others.
    private func stageSearch(
        _ search: Search, _ filter: Filter, sort: SortSpecification?, limit: Int?
    ) throws -> (any IndexSearch)? {
        switch (search, planner.resources) {
        case (.ranked(let query), let resources?):
            let (index, kind) = try searchIndex(named: query.index, of: SearchIndex.self)
            let isByScore = sort?.isByMeasure(descending: true) == true
            return RankedSearch(
                query, in: index, kind, residual: filter.residual, isByScore: isByScore, limit: limit, resources)
        case (.vector(let query), let resources?):
            let (index, kind) = try searchIndex(named: query.index, of: VectorIndex.self)
            return try VectorSearch(query, in: index, kind, residual: filter.residual, resources)
        default: return nil
        }
    }

    /// - Throws: code 27 where there is none. MongoDB finds nothing then, which hides a misspelt or forgotten index.
    private func searchIndex<Kind: IndexKind>(named name: String, of _: Kind.Type) throws -> (IndexState, Kind) {
        let named = planner.collection.indexes.filter { $0.descriptor.searchName?.hasBytes(of: name) == true }
        guard let index = named.first(where: planner.isUsable), let kind = index.extractor.kind as? Kind else {
            let isComing = named.contains { $0.extractor.kind is Kind }
            throw QueryError(
                .indexNotFound,
                isComing
                    ? "the search index '\(name)' is being built, or is younger than the snapshot: try again"
                    : "\(planner.collection.descriptor.namespace) has no index '\(name)' of type \(Kind.traits.name): "
                        + "make it with createSearchIndexes")
        }
        return (index, kind)
    }

    private func textIndex() throws -> (index: IndexState, text: TextIndex) {
        for index in planner.collection.indexes where planner.isUsable(index) {
            if let text = index.extractor.kind as? TextIndex { return (index, text) }
        }
        throw TextQuery.noIndex
    }

    private func search(_ query: TextQuery, _ filter: Filter, topCount: Int?) throws -> TextSearch {
        let (index, text) = try textIndex()
        let prefix = text.prefix.compactMap(filter.equality)
        guard prefix.count == text.prefix.count, try hasAllMatches(index, of: filter) else {
            throw Self.noPlan(
                "failed to use text index to satisfy $text query: the filter has to give a value for each field before "
                    + "the text, and to imply the index's partial filter")
        }
        let count = topCount.flatMap { $0 <= BestHits.wantedMax ? $0 : nil }
        return TextSearch(
            query, in: index, behind: prefix, residual: filter.residual, topCount: count,
            memory: planner.resources?.memory)
    }

    /// Of several indexes, that is taken which the filter narrows most before the cells.
    private func search(_ query: NearQuery, _ filter: Filter, hint: Value?) throws -> NearSearch {
        guard let path = query.path else {
            throw QueryError(.indexNotFound, "$geoNear requires a 2d or 2dsphere index, but none were found")
        }
        var found: [NearSearch] = []
        for index in planner.collection.indexes where planner.isUsable(index) && hint.map(index.isMeant(by:)) != false {
            guard let field = index.paths.firstIndex(of: path), field < index.extractor.fields.count,
                case .cell(let grid) = index.extractor.fields[field].content, try query.isServed(by: grid),
                try hasAllMatches(index, of: filter)
            else { continue }
            let bounds = IndexBounds(index, filter, fieldsMax: field)
            found.append(
                NearSearch(
                    query: query, index: index, field: field, grid: grid, residual: filter.residual, bounds: bounds,
                    memory: planner.resources?.memory))
        }
        func merit(_ search: NearSearch) -> (Int, Int) { (search.reachesCells ? 1 : 0, search.bounds.pointFields) }
        guard let best = found.max(by: { merit($0) < merit($1) }) else {
            throw Self.noPlan(
                "unable to find index for $geoNear query: '\(path)' needs a 2dsphere index for GeoJSON, or a 2d index "
                    + "for flat distances")
        }
        return best
    }

    private func hasAllMatches(_ index: IndexState, of filter: Filter) throws -> Bool {
        try index.extractor.condition.map { try filter.implies($0.filter()) } ?? true
    }

    private static func noPlan(_ reason: String) -> QueryError {
        QueryError(.noQueryExecutionPlans, "error processing query: planner returned error :: caused by :: \(reason)")
    }
}
