import CairnBSON

/// What `$meta` can tell of a document that a query has found.
enum Metadata: String, Sendable {
    case recordID = "recordId"
    case sortKey

    private static let unbuilt: Set<String> = [
        "textScore", "indexKey", "randVal", "geoNearDistance", "geoNearPoint", "searchScore", "searchScoreDetails",
        "searchHighlights", "searchSequenceToken", "vectorSearchScore", "timeseriesBucketMinTime",
        "timeseriesBucketMaxTime",
    ]

    /// - Throws: code 238 for what only MongoDB can tell, and its codes for what it cannot either.
    init(parsing value: Value) throws(QueryError) {
        guard let name = value.stringValue else {
            throw QueryError(ErrorCode(17307), "$meta only supports string arguments")
        }
        guard !Self.unbuilt.contains(name) else {
            throw QueryError(.notImplemented, "$meta of '\(name)' is not supported")
        }
        guard let known = Self(rawValue: name) else {
            throw QueryError(ErrorCode(17308), "Unsupported $meta field: \(name)")
        }
        self = known
    }

    /// For all that carry no metadata beside their documents: pipelines, writes, tailable cursors.
    var refusal: QueryError {
        QueryError(.notImplemented, "$meta of '\(rawValue)' is supported only as a field of a plain find's projection")
    }
}
