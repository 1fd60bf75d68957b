import CairnBSON
import CairnProtocol
import CairnQuery
import CairnStorage

/// A source of documents that are asked for one by one.
protocol DocumentStream: AnyObject {
    /// The next document, or nil at the end.
    func next() throws -> Document?

    /// Appends documents that can be had at once, `count` at most. There may be more when it appends none.
    func takeFound(_ count: Int, to documents: inout [Document]) throws

    /// The next documents as columns, if somebody has arranged for that. After nil, any others come one by one.
    func nextBatch() throws -> ColumnBatch?

    /// Of the document that ``next()`` has given last; see ``RankedDocument``.
    ///
    /// - Parameter sort: the order whose ties it is to break, if the documents are still to be sorted.
    func rank(before sort: SortSpecification?) -> [UInt8]
    /// Goes on without the ``ReadLimit`` under which it began.
    func liftLimit()

    /// What it has gathered and not given out.
    var heldBytes: Int { get }

    /// Puts that where it takes no memory, until it is asked for more. What finds no room there stays in memory.
    ///
    /// - Throws: only where nothing more can come of it.
    func rest(in store: any SpillStore) throws
}

extension DocumentStream {
    func takeFound(_: Int, to _: inout [Document]) throws {}
    func nextBatch() throws -> ColumnBatch? { nil }
    func rank(before _: SortSpecification?) -> [UInt8] { [] }
    var heldBytes: Int { 0 }
    func rest(in _: any SpillStore) throws {}
}

/// The documents of another stream, each as an encoded ``RankedDocument``.
final class RankedStream: DocumentStream {
    private let source: any DocumentStream

    init(_ source: any DocumentStream) { self.source = source }

    func next() throws -> Document? {
        guard let document = try source.next() else { return nil }
        // Its rank makes a copy of it, and a batch of those may be too much for a loop.
        try WorkMeter.pass(document.byteCount >> 6)
        return RankedDocument(document, rank: source.rank(before: nil)).encoded
    }

    func liftLimit() { source.liftLimit() }
    var heldBytes: Int { source.heldBytes }
    func rest(in store: any SpillStore) throws { try source.rest(in: store) }
}

/// What a `find` asks for, as the planner takes it.
struct FindArguments {
    var filter = Document()
    var projection: Document?
    var sort: Document?
    var skip = 0
    var limit = 0
    var batchSize: Int?
    var singleBatch = false
    var hint: Value?
    var variables: Document?
    /// The `_id` of the one document that is meant, exactly, whatever the filter's collation holds for equal.
    var record: Value?
    /// What of the hinted index is to be looked at.
    var window = KeyWindow()
    /// Whether the key that led to a document is wanted instead of it, or beside it.
    var returnsKey = false
    var keepsDocuments = false
    var showsRecordID = false
    var isRanked = false
    private var collation: Collation?
    private var hasCollation = false

    /// The paths that are looked at of what is found, where the projection does not say. Then no order counts.
    private(set) var shown: [FieldPath]?
    private(set) var representative: Representative?

    /// How many documents are looked for at most, those that are skipped included; nil for all.
    var wanted: Int? {
        let (sum, overflow) = skip.addingReportingOverflow(limit)
        return limit == 0 || overflow ? nil : sum
    }

    /// Whether it is about every document, however they are found.
    var meansEverything: Bool { filter.isEmpty && hint == nil }

    /// How many of all documents are left by `skip` and `limit`.
    func wantedOf(_ all: CollectionTotals) -> Int {
        let left = max(0, Int(all.documents) - skip)
        return limit > 0 ? min(left, limit) : left
    }

    /// How the command compares strings: as it says, else as the collection does.
    func collation(in collection: CollectionState) -> Collation? { hasCollation ? collation : collection.collation }

    /// - Throws: ``QueryError`` for values of the wrong type or sign.
    init(_ body: Document) throws {
        let asked = try FindBody(body)
        (filter, projection, sort) = (asked.filter, asked.projection, asked.sort)
        (skip, limit, batchSize, singleBatch) = (asked.skip, asked.limit, asked.batchSize, asked.isSingleBatch)
        (hint, variables, record) = (asked.hint, asked.variables, asked.record)
        isRanked = asked.isRanked
        window = KeyWindow(minimum: asked.minimum, maximum: asked.maximum)
        (returnsKey, keepsDocuments, showsRecordID) = (asked.returnsKey, asked.keepsDocuments, asked.showsRecordID)
        if let given = asked.collation { (collation, hasCollation) = (try Collation.parse(given), true) }
    }

    /// Those of `count`, or with a key those of `distinct`.
    init(summarizing body: Document, distinctKey: String? = nil) throws {
        try self.init(body)
        let path = distinctKey.map(FieldPath.init(unchecked:))
        (sort, projection, shown) = (nil, nil, path.map { [$0] } ?? [])
        representative = path.flatMap { Representative(.anyWithValue, by: $0) }
    }
}

/// The documents that match a filter, sorted, skipped, limited and projected.
final class QueryStream: DocumentStream {
    let source: RecordSource
    let choice: PlanChoice
    var plan: Plan { choice.winner }
    let needs: QueryNeeds
    let filter: Filter
    /// Whether no document that the source brings has to be asked whether it matches.
    private let matchesAnyway: Bool
    private let sort: SortSpecification?
    /// Whether documents have to be sorted that it finds.
    let sorts: Bool
    private let projection: Projection?
    private var skip: Int
    /// How many documents a sort has to keep; nil for all.
    private let wanted: Int?
    /// How many documents may still be given out; nil for all.
    private var remaining: Int?
    private let sortBytesMax: Int
    private let spill: (any SpillStore)?
    private let memory: MemoryAccount?
    private var sorter: DocumentSorter?
    /// The documents that are wanted, in their order, from who looks for them and sorts them instead.
    var sortedElsewhere: (any DocumentStream)?
    /// Documents that matched and were given out, and those that matched, for `explain`.
    private(set) var returned = 0
    private(set) var matched = 0
    /// Whether somebody will ask for all documents before there is any answer.
    var isDrained = false
    private let returnsKey: Bool
    private let keepsDocuments: Bool
    private let showsRecordID: Bool

    init(
        view: ReadView, collection: CollectionState, arguments: FindArguments, context: QueryContext,
        options: GroupDatabaseOptions, following plan: Plan? = nil, parts: [CollectionPart] = []
    ) throws {
        var context = context
        context.collation = arguments.collation(in: collection)
        let hasWindow = arguments.window.minimum != nil || arguments.window.maximum != nil
        var given = arguments.filter
        if hasWindow, Planner.meansID(arguments.hint, in: collection) { given = try arguments.window.narrowing(given) }
        filter = given.isEmpty ? .all : try Filter(parsing: given, context: context)
        returnsKey = arguments.returnsKey
        keepsDocuments = arguments.keepsDocuments
        showsRecordID = arguments.showsRecordID
        var hint = arguments.hint
        if let document = arguments.sort, let natural = document["$natural"], document.count == 1 {
            hint = .document(["$natural": natural])
            sort = nil
        } else {
            let order = try arguments.sort.map { try SortSpecification(parsing: $0, collation: context.collation) }
            sort = order.flatMap {
                $0.isEmpty ? nil : $0.breakingTies(as: collection.indexKeys, byRank: collection.hasBirths)
            }
        }
        projection = try arguments.projection.flatMap {
            $0.isEmpty ? nil : try Projection(parsing: $0, context: context, allowsMetadata: true)
        }
        try projection?.check(beside: sort)
        skip = arguments.skip
        remaining = arguments.limit == 0 ? nil : arguments.limit
        wanted = arguments.wanted
        sortBytesMax = options.stageMemory.sortBytesMax
        spill = context.spill
        memory = context.memory
        needs = QueryNeeds(
            shown: returnsKey || showsRecordID ? nil : projection?.includedPaths ?? arguments.shown, filter: filter,
            sort: sort, representative: arguments.representative, collation: context.collation,
            ignoresOrder: arguments.shown != nil)
        choice =
            try plan.map { PlanChoice(winner: $0) }
            ?? Planner(
                collection: collection, view: view, collation: context.collation, groupCount: max(1, parts.count)
            ).choose(
                filter, sort: sort, limit: arguments.wanted, hint: hint, window: hasWindow ? arguments.window : nil,
                needs: needs)
        matchesAnyway = filter.isAlwaysTrue || choice.winner.isExact
        sorts = sort != nil && !choice.winner.providesSort
        source = RecordSource(
            view: view, collection: collection, access: choice.winner.access,
            covering: needs.covering(by: choice.winner), runs: needs.runs(by: choice.winner), parts: parts,
            sortedFields: choice.winner.sortedFields(by: sort))
        if let remaining, matchesAnyway, !sorts {
            source.expect(skipsEntries ? remaining : min(remaining, .max - skip) + skip)
        }
    }

    /// All documents that match, as a plan that was made elsewhere brings them.
    ///
    /// - Parameters:
    ///   - order: what the plan was asked to sort by.
    ///   - stretch: see ``RecordSource``.
    init(
        view: ReadView, collection: CollectionState, needs: QueryNeeds, choice: PlanChoice,
        options: GroupDatabaseOptions, parts: [CollectionPart] = [], sort order: SortSpecification? = nil,
        stretch: KeyRange? = nil
    ) {
        (self.needs, filter) = (needs, needs.filter)
        self.choice = choice
        sort = nil
        projection = nil
        returnsKey = false
        keepsDocuments = false
        showsRecordID = false
        skip = 0
        remaining = nil
        wanted = nil
        sortBytesMax = options.stageMemory.sortBytesMax
        spill = nil
        memory = nil
        matchesAnyway = filter.isAlwaysTrue || choice.winner.isExact
        sorts = sort != nil && !choice.winner.providesSort
        source = RecordSource(
            view: view, collection: collection, access: choice.winner.access,
            covering: needs.covering(by: choice.winner), runs: needs.runs(by: choice.winner), parts: parts,
            sortedFields: choice.winner.sortedFields(by: order), stretch: stretch)
    }

    deinit {
        if let shape = choice.winner.shape {
            source.collection.planCache.note(shape, keysExamined: source.keysExamined)
        }
    }

    func next() throws -> Document? {
        guard remaining != 0 else { return nil }
        if skip > 0, skipsEntries { matched += try source.skipEntries(exchange(&skip, with: 0)) }
        while let document = try nextInOrder() {
            if skip > 0 {
                skip -= 1
                continue
            }
            remaining = remaining.map { $0 - 1 }
            returned += 1
            return try shaped(document)
        }
        return nil
    }

    func takeFound(_ count: Int, to documents: inout [Document]) throws {
        let isAsFound = matchesAnyway && !sorts && projection == nil
        guard isAsFound, remaining == nil, skip == 0, !returnsKey, !showsRecordID else { return }
        let before = documents.count
        try source.takeFound(count, to: &documents)
        matched &+= documents.count - before
        returned &+= documents.count - before
    }

    func nextBatch() throws -> ColumnBatch? {
        guard let batch = try source.nextBatch() else { return nil }
        matched += batch.rows.count
        return batch
    }

    func rank(before later: SortSpecification?) -> [UInt8] {
        if let sortedElsewhere { return sortedElsewhere.rank(before: nil) }
        if let sorter { return Array(sorter.rank) }
        return later.map { source.rankOfRecord(descending: $0.tiesDescend) } ?? source.rank
    }

    func liftLimit() { source.liftLimit() }

    var heldBytes: Int {
        source.heldBytes + (sorter == nil ? 0 : memory?.heldBytes ?? 0) + (sortedElsewhere?.heldBytes ?? 0)
    }

    func rest(in store: any SpillStore) throws {
        try sorter?.rest(in: store)
        try sortedElsewhere?.rest(in: store)
    }

    /// Whether each document that the plan's index leads to is one of the result.
    private var countsByKeys: Bool { if case .index = plan.access { matchesAnyway } else { false } }

    /// Whether the documents that are skipped need not be looked up.
    private var skipsEntries: Bool { countsByKeys && !sorts && source.canSkipEntries }

    /// How many documents there are. To be asked instead of any of them.
    func count() throws -> Int {
        let most = wanted ?? .max
        if countsByKeys {
            matched = try source.countEntries(most: most)
        } else {
            while matched < most, try nextBatch() != nil || nextMatch() != nil {}
        }
        returned = max(0, min(matched, most) - skip)
        return returned
    }

    private func shaped(_ document: Document) throws -> Document {
        guard returnsKey || showsRecordID else { return try project(document) }
        var result: Document
        if returnsKey {
            // Documents that were sorted here are no longer those that the source stands on.
            let key = sorter == nil ? try source.currentKey() : source.key(of: document)
            result = keepsDocuments ? document.appending("$key", .document(key)) : key
        } else {
            result = try project(document)
        }
        if showsRecordID { result = result.appending("$recordId", try source.recordID(of: document)) }
        return result
    }

    private func project(_ document: Document) throws -> Document {
        guard let projection else { return document }
        var index: Int?
        if let path = projection.positionalPath { index = try filter.matchedArrayIndex(in: document, arrayPath: path) }
        let result = try projection.apply(document, matchedIndex: index)
        guard projection.hasMetadata else { return result }
        return try projection.addingMetadata(
            to: result, of: document, sort: sort, recordID: source.recordID(of: document))
    }

    private func nextInOrder() throws -> Document? {
        guard sorts, let sort else { return try nextMatch() }
        if let sortedElsewhere { return try sortedElsewhere.next() }
        if sorter == nil {
            var sorter = DocumentSorter(sort, limit: wanted, bytesMax: sortBytesMax, spill: spill, memory: memory)
            while let document = try nextMatch() {
                try sorter.add(document, rank: source.rankOfRecord(descending: sort.tiesDescend))
            }
            try sorter.finish()
            self.sorter = sorter
        }
        return try sorter?.next()
    }

    /// Whether all that its plan leads to is read before there is any answer.
    var readsEverything: Bool { isDrained || sorts }

    /// Who takes what its source finds, when it is asked for documents.
    var consumer: ColumnPlan.Consumer {
        if let sort, let wanted, sorts { .topK(sort, wanted) } else { .documents }
    }

    /// Times that the sort went to the disk.
    var spillCount: Int { sorter?.spillCount ?? 0 }

    private func nextMatch() throws -> Document? {
        guard try source.next(matching: matchesAnyway ? nil : filter) else { return nil }
        matched &+= 1
        return source.document
    }
}
