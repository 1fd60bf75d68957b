import CairnBSON

/// What `$meta` can tell of a document that a query has found.
enum Metadata: String, Sendable {
    case recordID = "recordId"
    case sortKey
    case textScore, geoNearDistance, geoNearPoint

    private static let unbuilt: Set<String> = [
        "indexKey", "randVal", "searchScore", "searchScoreDetails", "searchHighlights", "searchSequenceToken",
        "vectorSearchScore", "timeseriesBucketMinTime", "timeseriesBucketMaxTime",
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

    /// The search that tells it; nil for what only a plain `find` knows.
    var measure: Measure? {
        switch self {
        case .recordID, .sortKey: nil
        case .textScore: .textScore
        case .geoNearDistance, .geoNearPoint: .geoNearDistance
        }
    }

    /// Where documents have it.
    ///
    /// - Parameter available: what they carry.
    /// - Throws: code 40218 when that is something else.
    func path(in available: Measure?) throws(QueryError) -> FieldPath {
        guard let measure else { throw refusal }
        guard measure == available else {
            let name = measure == .textScore ? "text score" : "$geoNear \(self == .geoNearPoint ? "point" : "distance")"
            throw QueryError(ErrorCode(40218), "query requires \(name) metadata, but it is not available")
        }
        return self == .geoNearPoint ? Measure.placePath : Measure.path
    }

    /// For all that know no record and no sort of a document: pipelines, writes, tailable cursors.
    var refusal: QueryError {
        QueryError(.notImplemented, "$meta of '\(rawValue)' is supported only as a field of a plain find's projection")
    }
}
