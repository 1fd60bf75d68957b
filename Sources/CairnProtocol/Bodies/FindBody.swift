import CairnBSON

/// What `find`, `count` and `distinct` ask of a group. Filters, sorts and projections are MongoDB's.
///
/// It is read in one pass, since a query needs all of it. The statements of writes name the same things in MongoDB's
/// other spellings, and are read the same way.
package struct FindBody: Sendable {
    package var filter: Document
    package var projection: Document?
    package var sort: Document?
    package var skip = 0
    /// 0 for none.
    package var limit = 0
    /// Nil for 101; 0 opens the cursor without reading.
    package var batchSize: Int?
    package var isSingleBatch = false
    package var hint: Value?
    /// Values, no expressions.
    package var variables: Document?
    package var collation: Document?
    /// The first key of the hinted index to look at, and the first not to.
    package var minimum: Document?
    package var maximum: Document?
    /// Whether the key that led to a document is wanted instead of it.
    package var returnsKey = false
    /// Whether the key is wanted beside the document, as its field `$key`.
    package var keepsDocuments = false
    package var showsRecordID = false
    /// Whether each result is wanted with its `Measure`, for a merge.
    package var keepsMeasure = false
    /// Whether each result is wanted as a `RankedDocument`, for a merge.
    package var isRanked = false
    package var allowsDiskUse: Bool?
    /// The `_id` of the one document that is meant, exactly, whatever the collation holds for equal.
    package var record: Value?
    /// Of `distinct`: the path whose values are wanted.
    package var distinctKey: String?

    /// Names ``record`` in a statement of a write.
    package static let recordField = "$recordID"

    package init(filter: Document = Document(), projection: Document? = nil) {
        self.filter = filter
        self.projection = projection
    }

    /// Asks for the documents that match, `count` at most, in one answer and without a cursor.
    package init(filter: Document, projection: Document? = nil, first count: Int) {
        self.init(filter: filter, projection: projection)
        limit = count
        batchSize = count
        isSingleBatch = true
    }

    /// - Throws: ``QueryError`` for values of the wrong type or sign.
    package init(_ body: Document) throws(QueryError) {
        self.init()
        for element in body {
            let value = element.value
            switch element.name {
            case "filter", "query", "q": filter = try Self.document(value, element.name)
            case "projection", "fields": projection = try Self.document(value, element.name)
            case "sort": sort = try Self.document(value, element.name)
            case "skip": skip = try Self.count(value, element.name)
            case "limit": limit = try Self.count(value, element.name)
            case "batchSize": batchSize = try Self.count(value, element.name)
            case "singleBatch": isSingleBatch = value.isTruthy
            case "hint": if !value.isEmptyHint { hint = value }
            case "collation": if let given = value.asDocument, !given.isEmpty { collation = given }
            case "$recordID": record = value
            case "min": minimum = try Self.document(value, element.name)
            case "max": maximum = try Self.document(value, element.name)
            case "returnKey": returnsKey = value.isTruthy
            case "showRecordId": showsRecordID = value.isTruthy
            case "ranked": isRanked = value.isTruthy
            case "keepDocuments": keepsDocuments = value.isTruthy
            case "keepMeasure": keepsMeasure = value.isTruthy
            case "let": variables = try Self.document(value, element.name)
            case "allowDiskUse": allowsDiskUse = value.isTruthy
            case "key": distinctKey = value.stringValue
            default: break
            }
        }
    }

    package var document: Document {
        var builder = DocumentBuilder(capacity: filter.byteCount + (projection?.byteCount ?? 0) + 64)
        builder.append("filter", .document(filter))
        if let projection { builder.append("projection", .document(projection)) }
        if let sort { builder.append("sort", .document(sort)) }
        if skip > 0 { builder.append("skip", .int64(Int64(skip))) }
        if limit > 0 { builder.append("limit", .int64(Int64(limit))) }
        if let batchSize { builder.append("batchSize", .int32(Int32(clamping: batchSize))) }
        if isSingleBatch { builder.append("singleBatch", true) }
        if let hint { builder.append("hint", hint) }
        if let minimum { builder.append("min", .document(minimum)) }
        if let maximum { builder.append("max", .document(maximum)) }
        if returnsKey { builder.append("returnKey", true) }
        if keepsDocuments { builder.append("keepDocuments", true) }
        if keepsMeasure { builder.append("keepMeasure", true) }
        if isRanked { builder.append("ranked", true) }
        if showsRecordID { builder.append("showRecordId", true) }
        if let allowsDiskUse { builder.append("allowDiskUse", allowsDiskUse) }
        if let variables { builder.append("let", .document(variables)) }
        if let collation { builder.append("collation", .document(collation)) }
        if let record { builder.append(Self.recordField, record) }
        if let distinctKey { builder.append("key", .text(distinctKey)) }
        return builder.finish()
    }

    private static func document(_ value: Value, _ name: BSONString) throws(QueryError) -> Document {
        switch value {
        case .document(let document): return document
        case .null, .undefined: return Document()
        default:
            throw QueryError(
                .typeMismatch, "BSON field '\(name)' is the wrong type '\(value.type.alias)', expected type 'object'")
        }
    }

    static func count(_ value: Value, _ name: BSONString) throws(QueryError) -> Int {
        if value.isNullish { return 0 }
        guard let number = value.numericDouble else {
            throw QueryError(
                .typeMismatch,
                "BSON field '\(name)' is the wrong type '\(value.type.alias)', expected types '[long, int, decimal, "
                    + "double']")
        }
        guard number >= 0 else {
            throw QueryError(ErrorCode(51024), "BSON field '\(name)' value must be >= 0, actual value '\(value)'")
        }
        return value.intExactly ?? (number >= Double(Int.max) ? Int.max : Int(number))
    }
}

extension Value {
    /// Drivers send `{}` or "" for no hint.
    fileprivate var isEmptyHint: Bool {
        switch self {
        case .document(let document): document.isEmpty
        case .string(let string): string.isEmpty
        case .null, .undefined: true
        default: false
        }
    }
}
