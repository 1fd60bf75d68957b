import CairnBSON
import CairnProtocol
import CairnQuery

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
    var keepsMeasure = false
    var isRanked = false
    private var collation: Collation?
    private var hasCollation = false

    /// The paths that are looked at of what is found, where the projection does not say. Then no order counts.
    private(set) var shown: [FieldPath]?
    private(set) var representative: Representative?

    var page: Page { Page(skip: skip, limit: limit == 0 ? nil : limit) }

    /// Whether it is about every document, however they are found.
    var meansEverything: Bool { filter.isEmpty && hint == nil }

    /// How the command compares strings: as it says, else as the collection does.
    func collation(in collection: CollectionState) -> Collation? { hasCollation ? collation : collection.collation }

    /// The order that a write asks for; nil for none.
    func order(_ collation: Collation?) throws(QueryError) -> SortSpecification? {
        guard let sort else { return nil }
        return try SortSpecification(parsing: sort, collation: collation, measure: Measure(of: filter))
    }

    init(filter: Document = Document(), skip: Int = 0) { (self.filter, self.skip) = (filter, skip) }

    /// - Throws: ``QueryError`` for values of the wrong type or sign.
    init(_ body: Document) throws {
        let asked = try FindBody(body)
        (filter, projection, sort) = (asked.filter, asked.projection, asked.sort)
        (skip, limit, batchSize, singleBatch) = (asked.skip, asked.limit, asked.batchSize, asked.isSingleBatch)
        (hint, variables, record) = (asked.hint, asked.variables, asked.record)
        (isRanked, keepsMeasure) = (asked.isRanked, asked.keepsMeasure)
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

/// The documents that `skip` and `limit` leave.
struct Page {
    var skip = 0
    var limit: Int?

    /// How many documents are looked for at most, those that are skipped included; nil for all.
    var end: Int? {
        guard let limit, case (let sum, false) = skip.addingReportingOverflow(limit) else { return nil }
        return sum
    }

    func count(of all: Int) -> Int { min(max(0, all - skip), limit ?? .max) }
}

extension FindBody {
    func requiredDistinctKey() throws -> String {
        guard let distinctKey else { throw QueryError(.typeMismatch, "distinct needs a key, which is a string") }
        return distinctKey
    }
}
