import CairnBSON

/// What a filter asks of the fields within one embedded document, as far as equal documents all give the same answer.
package struct EmbeddedCondition {
    private let path: FieldPath
    private let fields: [(path: FieldPath, bounds: PathBounds)]

    /// Each value of a longer list would have to be made an interval first.
    private static let listedMax = 4_096

    /// - Parameter inner: those of the filter's ``Filter/constrainedPaths`` that lie within `path`.
    /// - Returns: nil when the filter bounds none of them.
    package init?(_ filter: Filter, on inner: [FieldPath], within path: FieldPath) {
        self.path = path
        fields = inner.compactMap { field in
            filter.bounds(on: field, multikey: false, collation: nil, listedMax: Self.listedMax).map { (field, $0) }
        }
        if fields.isEmpty { return nil }
    }

    /// The key that a document has at the path, unless no document with that key can match.
    ///
    /// - Precondition: no array lies on the path.
    package func key(ifPossibleIn document: Document) -> Value? {
        let isPossible = fields.allSatisfy { field, bounds in
            Self.key(at: field, in: document).map(bounds.contains) ?? true
        }
        return isPossible ? Self.key(at: path, in: document) : nil
    }

    /// Bounds of these keys alone.
    package static func bounds(of keys: [Value]) -> PathBounds {
        PathBounds(intervals: keys.sorted().map(ValueInterval.init(point:)))
    }

    /// Nil for an array, which has several.
    private static func key(at path: FieldPath, in document: Document) -> Value? {
        switch path.plainValue(in: document) {
        case .value(let value, _): value
        case .missing: Value.null
        case .array: Value?.none
        }
    }
}
