import CairnBSON
import CairnQuery

/// A plan in the shape in which MongoDB's `explain` shows it: stages inside of each other, the last one outermost.
struct PlanStages {
    /// What was counted while the plan was carried out.
    struct Counts {
        var keysExamined = 0
        var documentsExamined = 0
        /// Documents that matched, before any was skipped.
        var matched = 0
        /// Documents that were given out.
        var returned = 0
        /// How often the sort went to the disk.
        var spillCount = 0
        /// Documents that the update would change.
        var modified = 0
        /// Whether it came to its end.
        var isAtEnd = true
    }

    /// What index entries are looked at for, where no document is.
    enum KeyUse {
        case toCount, asDocuments
        /// One of each value.
        case asValues
    }

    private var arguments = FindArguments()
    private var filter = Filter.all
    private var columns: [ColumnPath] = []
    private var statistics: Statistics?
    private let counts: Counts?
    private(set) var document = Document()
    /// What the outermost stage gives.
    private var given = 0

    /// No stages yet.
    init(counts: Counts?) { self.counts = counts }

    /// The stages that bring the documents that match.
    ///
    /// - Parameters:
    ///   - counts: nil to show what would be done, not what was.
    ///   - looksAtKeysOnly: nil when the documents are looked up.
    ///   - columns: those that a scan goes by.
    init(
        _ plan: Plan, _ arguments: FindArguments, _ filter: Filter, counts: Counts?, looksAtKeysOnly: KeyUse? = nil,
        columns: [ColumnPath] = [], statistics: Statistics?
    ) throws {
        (self.columns, self.statistics) = (columns, statistics)
        self.arguments = arguments
        self.filter = filter
        self.counts = counts
        try addAccess(plan.access, looksAtKeysOnly)
    }

    /// Puts a stage around those that are there.
    ///
    /// - Parameters:
    ///   - returned: how many documents it gives; nil for as many as it is given.
    ///   - counted: what of its fields only a plan that was carried out has.
    mutating func add(
        _ name: String, _ fields: [(String, Value)] = [], returned: Int? = nil, counted: [(String, Value)] = [],
        filter: Document? = nil
    ) {
        let taken = given
        given = returned ?? taken
        var parts: [(String, Value)] = [("stage", Value(name))]
        if let filter, !filter.isEmpty { parts.append(("filter", .document(filter))) }
        parts += progress(works: max(taken, given))
        parts += fields
        if counts != nil { parts += counted }
        if !document.isEmpty { parts.append(("inputStage", .document(document))) }
        document = Document(parts)
    }

    /// What every stage of a plan that was carried out has. The core reads no clock, so none of them has taken any time.
    private func progress(works: Int) -> [(String, Value)] {
        guard let counts else { return [] }
        let end = counts.isAtEnd ? 1 : 0
        return [
            ("nReturned", Value(given)), ("executionTimeMillisEstimate", 0), ("works", Value(works + end)),
            ("advanced", Value(given)), ("needTime", Value(works - given)), ("needYield", 0), ("saveState", 0),
            ("restoreState", 0), ("isEOF", Value(end)),
        ]
    }

    // MARK: - Access

    private mutating func addAccess(_ access: Access, _ keyUse: KeyUse?) throws {
        let matched = counts?.matched ?? 0
        let examined = counts?.documentsExamined ?? 0
        let asked = arguments.filter
        switch access {
        case .nothing: add("EOF")
        case .tail: try addScan(descending: false)
        case .collection(let descending): try addScan(descending: descending)
        case .records(let keys) where keys.count == 1:
            let keysExamined = counts?.keysExamined ?? 0
            add(
                "IDHACK", returned: matched,
                counted: [("keysExamined", Value(keysExamined)), ("docsExamined", Value(examined))])
        case .records:
            var scan: [(String, Value)] = [
                ("keyPattern", ["_id": 1]), ("indexName", "_id_"), ("isMultiKey", false),
                ("multiKeyPaths", ["_id": []]), ("isUnique", true), ("isSparse", false), ("isPartial", false),
                ("indexVersion", 2), ("direction", "forward"),
            ]
            if let bounds = filter.bounds(on: .id, multikey: false) {
                let texts = bounds.intervals.map { Value(IndexBounds.text($0, isBackward: false)) }
                scan.append(("indexBounds", ["_id": .array(BSONArray(texts))]))
            }
            addKeys("IXSCAN", scan, returned: examined)
            addFetch(asked)
        case .index(let index, let bounds, let descending):
            let description = try Self.description(of: index, bounds) + estimate("numKeysEstimate", of: access)
            if keyUse == .toCount, let ends = bounds.ends(in: index) {
                return addKeys("COUNT_SCAN", description + [("indexBounds", .document(ends))])
            }
            let scan: [(String, Value)] = [
                ("direction", descending ? "backward" : "forward"),
                ("indexBounds", .document(bounds.document(of: index, isBackward: descending))),
            ]
            let isFiltered = keyUse == .asDocuments && !bounds.isExact
            addKeys(
                keyUse == .asValues ? "DISTINCT_SCAN" : "IXSCAN", description + scan,
                returned: isFiltered ? matched : nil,
                filter: isFiltered ? asked : nil)
            if bounds.mergedFields > 0 { add("SORT_MERGE", [("sortPattern", .document(arguments.sort ?? Document()))]) }
            // Entries that do not tell enough have their documents looked up after all.
            if keyUse == nil || (keyUse != .toCount && examined > 0) {
                addFetch(bounds.isExact || isFiltered ? Document() : asked)
            }
        case .search(let search):
            let index: [(String, Value)] = [
                ("keyPattern", .document(search.index.descriptor.key)),
                ("indexName", Value(search.index.descriptor.name)),
            ]
            addKeys(search.stage.name, index + search.stage.fields, returned: keyUse == nil ? examined : matched)
            if keyUse == nil { addFetch(search.residual == nil ? Document() : asked) }
        case .union(let union):
            let inputs = try union.map { access -> Value in
                let branch = Plan(access: access, providesSort: true)
                return try .document(
                    PlanStages(branch, FindArguments(), .all, counts: nil, statistics: statistics).document)
            }
            let order = union.order.map { [("sortPattern", Value.document($0.source))] }
            add(
                order == nil ? "OR" : "SORT_MERGE", (order ?? []) + [("inputStages", .array(BSONArray(inputs)))],
                returned: matched,
                counted: [("keysExamined", Value(counts?.keysExamined ?? 0)), ("docsExamined", Value(examined))],
                filter: asked)
        }
    }

    /// What the planner has taken an access path to lead through.
    private func estimate(_ name: String, of access: Access) throws -> [(String, Value)] {
        try statistics.map { [(name, Value(Int(try $0.closeEntries(of: access))))] } ?? []
    }

    private mutating func addScan(descending: Bool) throws {
        let examined = counts?.documentsExamined ?? 0
        given = examined
        var fields: [(String, Value)] = [("direction", descending ? "backward" : "forward")]
        let paths = columns.map { Value($0.names.map(\.string).joined(separator: ".")) }
        if !paths.isEmpty { fields.append(("columns", .array(BSONArray(paths)))) }
        fields += try estimate("numDocsEstimate", of: .collection(descending: descending))
        add(
            "COLLSCAN", fields,
            returned: counts?.matched ?? 0, counted: [("docsExamined", Value(examined))], filter: arguments.filter)
    }

    private mutating func addFetch(_ filter: Document) {
        let examined = counts?.documentsExamined ?? 0
        given = examined
        add(
            "FETCH", returned: counts?.matched ?? 0,
            counted: [("docsExamined", Value(examined)), ("alreadyHasObj", 0)], filter: filter)
    }

    private mutating func addKeys(
        _ name: String, _ fields: [(String, Value)], returned: Int? = nil, filter: Document? = nil
    ) {
        let examined = counts?.keysExamined ?? 0
        given = examined
        add(name, fields, returned: returned, counted: [("keysExamined", Value(examined))], filter: filter)
    }

    private static func description(of index: IndexState, _ bounds: IndexBounds) -> [(String, Value)] {
        let pattern = bounds.keyPattern(of: index)
        var fields: [(String, Value)] = [
            ("keyPattern", .document(pattern)), ("indexName", Value(index.descriptor.name)),
        ]
        if let collation = index.collation { fields.append(("collation", .document(collation.document))) }
        fields.append(("isMultiKey", .bool(index.isMultikey)))
        // Where on a longer path an array is, is not kept.
        let arrays = index.arrayFields.map { index.paths[$0].string }
        let isTold = index.extractor.traits.hasEveryDocument && !index.flags.contains(.multikey)
        if !index.isMultikey || isTold && index.arrayFields.allSatisfy({ index.paths[$0].components.count == 1 }) {
            let paths = pattern.names.map { name in
                (name.string, Value.array(arrays.contains { name == $0 } ? [.string(name)] : []))
            }
            fields.append(("multiKeyPaths", .document(Document(paths))))
        }
        return fields + [
            ("isUnique", .bool(index.descriptor.isUnique)), ("isSparse", .bool(index.descriptor.isSparse)),
            ("isPartial", .bool(index.descriptor.partialFilter != nil)), ("indexVersion", 2),
        ]
    }

    // MARK: - What follows

    /// The sort, where the plan does not give the order. With a limit it keeps no more than that many.
    mutating func addSort(_ sort: Document, memoryMax: Int) {
        var fields: [(String, Value)] = [("sortPattern", .document(sort)), ("memLimit", Value(memoryMax))]
        if let wanted = arguments.page.end { fields.append(("limitAmount", Value(wanted))) }
        fields.append(("type", "simple"))
        let spills = counts?.spillCount ?? 0
        add(
            "SORT", fields, returned: min(given, arguments.page.end ?? .max),
            counted: [("usedDisk", .bool(spills > 0)), ("spills", Value(spills))])
    }

    mutating func addSkip() {
        guard arguments.skip > 0 else { return }
        add("SKIP", [("skipAmount", Value(arguments.skip))], returned: max(0, given - arguments.skip))
    }

    mutating func addLimit() {
        guard arguments.limit > 0 else { return }
        add("LIMIT", [("limitAmount", Value(arguments.limit))], returned: min(given, arguments.limit))
    }

    mutating func addProjection(_ projection: Document, isCovered: Bool) {
        let isSimple = projection.allSatisfy { element in
            (element.value.isNumber || element.value.asBool != nil) && !element.name.utf8.contains(0x2E)
        }
        let name = isCovered ? "PROJECTION_COVERED" : isSimple ? "PROJECTION_SIMPLE" : "PROJECTION_DEFAULT"
        add(name, [("transformBy", .document(projection))])
    }
}
