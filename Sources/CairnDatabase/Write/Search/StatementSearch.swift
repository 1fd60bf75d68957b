import CairnBSON
import CairnQuery
import CairnStorage

/// Looks for the documents that statements about one document each are about, for many statements at a time.
///
/// Clients send hundreds of updates that differ in one value, on a field that no index knows. One walk over the
/// collection serves all of them: what a document has in that field says which of them it can belong to.
struct StatementSearch {
    private struct Wanted {
        let index: Int
        let filter: Filter
        let sort: SortSpecification?
    }

    let view: ReadView
    let collection: CollectionState
    let since: RecentRecords.Mark
    /// A search of more ``effort`` is long.
    private let documentsAtOnce: Int
    private var bytesSeen = 0
    private(set) var found: [Int: FoundRecords] = [:]
    /// Statements that need the whole collection, by the field that they want a value in, and by the value's encoding.
    private var byValue: [BSONString: [[UInt8]: [Wanted]]] = [:]
    /// The statement that was looked for before, what that found, and what was written since.
    var repeated: (index: Int, found: FoundRecords?, recent: RecentRecords?)?

    init(view: ReadView, collection: CollectionState, since: RecentRecords.Mark, documentsAtOnce: Int) {
        self.view = view
        self.collection = collection
        self.since = since
        self.documentsAtOnce = documentsAtOnce
    }

    /// Grows by one with each document that is looked at, and by more where that is long or the filter costly.
    private var effort: Int {
        bytesSeen >> 12 + (.max - (view.limit?.documentsLeft ?? .max)) - (WorkMeter.current?.stepsLeft ?? 0) >> 7
    }

    /// Finds what a statement is about, or leaves that to ``searchTogether()``.
    mutating func add(
        _ index: Int, _ filter: Filter, sort: SortSpecification?, hint: Value?, collation: Collation?
    ) throws {
        let (isRepeated, before, sort) = (repeated?.index == index, effort, filter.order(given: sort))
        let order = sort.flatMap { $0.isEmpty ? nil : $0 }
        if isRepeated, let recent = repeated?.recent {
            // A new search meets the same error, and knows what to make of it.
            found[index] = try? repeated?.found?.renewed(to: since, by: recent, filter, order, in: collection, view)
            if found[index] != nil { return }
        }
        let plan = try Planner(collection: collection, view: view, collation: collation)
            .plan(filter, sort: sort, limit: 1, hint: hint)
        if !isRepeated, case .collection(descending: false) = plan.access, order == nil || plan.providesSort,
            collation == nil, let (field, value) = Self.distinguishing(filter)
        {
            byValue[field, default: [:]][KeyEncoding.encode(value), default: []].append(
                Wanted(index: index, filter: filter, sort: order))
            return
        }
        let isContested = isRepeated && repeated?.found?.isLong == true
        var matches = try search(
            plan, filter, order, countMax: isContested ? FoundRecords.contestedCount : FoundRecords.usualCount)
        matches.endSearch(isLong: effort - before > documentsAtOnce)
        found[index] = matches
    }

    private mutating func search(
        _ plan: Plan, _ filter: Filter, _ sort: SortSpecification?, countMax: Int
    ) throws -> FoundRecords {
        let source = RecordSource(view: view, collection: collection, access: plan.access)
        let isInOrder = sort == nil || plan.providesSort
        var matches = FoundRecords(since: since)
        while try source.next() {
            let document = source.document
            bytesSeen += document.byteCount
            do {
                guard try filter.isAlwaysTrue || filter.matches(document) else { continue }
                let sortKey = try sort?.sortKey(of: document) ?? []
                if !matches.add(source.key, sortKey: sortKey, countMax: countMax), isInOrder { break }
            } catch let error as QueryError where WorkMeter.current?.isSpent != true {
                // A sort has to see all of them, so its matches so far count for nothing.
                if !isInOrder { matches = FoundRecords(since: since) }
                if matches.records.isEmpty { matches.failure = (source.key, error) }
                matches.isComplete = false
                break
            }
        }
        return matches
    }

    /// A field of the document itself that has to have one value, which says much about whether a document matches.
    private static func distinguishing(_ filter: Filter) -> (field: BSONString, value: Value)? {
        for path in filter.constrainedPaths where path.components.count == 1 {
            switch filter.equality(on: path) {
            case nil, .null, .undefined, .array, .regex, .document: continue
            case let value?: return (path.head, value)
            }
        }
        return nil
    }

    /// Walks over the collection once for each field that the remaining statements want a value in.
    mutating func searchTogether() throws {
        for (field, wanted) in byValue.sorted(by: { $0.key < $1.key }) { try search(field, wanted) }
        byValue = [:]
    }

    private mutating func search(_ field: BSONString, _ statements: [[UInt8]: [Wanted]]) throws {
        var left = statements
        let before = effort
        let source = RecordSource(view: view, collection: collection, access: .collection(descending: false))
        var key: [UInt8] = []
        while !left.isEmpty, try source.next() {
            let document = source.document
            bytesSeen += document.byteCount
            guard let value = document[field] else { continue }
            for value in [value] + (value.asArray.map(Array.init) ?? []) {
                key.removeAll(keepingCapacity: true)
                KeyEncoding.append(value, to: &key)
                guard var candidates = left[key] else { continue }
                for (place, wanted) in zip(candidates.indices, candidates).reversed()
                where try wanted.filter.matches(document) {
                    var match = FoundRecords(since: since)
                    match.add(source.key, sortKey: try wanted.sort?.sortKey(of: document) ?? [])
                    match.isComplete = false
                    match.endSearch(isLong: effort - before > documentsAtOnce)
                    found[wanted.index] = match
                    candidates.remove(at: place)
                }
                left[key] = candidates.isEmpty ? nil : candidates
            }
        }
        var nothing = FoundRecords(since: since)
        nothing.endSearch(isLong: effort - before > documentsAtOnce)
        for wanted in left.values.joined() { found[wanted.index] = nothing }
    }
}
