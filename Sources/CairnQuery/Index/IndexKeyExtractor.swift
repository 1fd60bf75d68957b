import CairnBSON

/// The keys under which an index holds a document, and their bytes. Its ``IndexKind`` says which they are.
public struct IndexKeyExtractor: Sendable {
    public let pattern: Document
    /// Skip documents that do not match.
    package var condition: StoredFilter?
    public var partialFilter: Filter? { try? condition?.filter() }
    /// How strings are ordered; nil for by their bytes.
    public let collation: Collation?

    package let kind: any IndexKind
    /// These four are the kind's, kept at hand since each write or plan asks.
    package let traits: IndexTraits
    package let fields: [KeyField]
    package let sourcePaths: [FieldPath]
    /// Per value of a key: whether it descends, and so how it is encoded.
    public let isDescending: [Bool]
    /// What a wildcard index takes in; nil for any other.
    public let wildcard: WildcardPaths?

    /// The most fields of one index.
    static let fieldsMax = 32

    /// - Parameters:
    ///   - isSparse: whether documents that have none of the fields are skipped.
    ///   - options: those of the index's specification.
    /// - Throws: code 67 (CannotCreateIndex) and its neighbours for what is no index.
    public init(
        pattern: Document, isSparse: Bool = false, partialFilter: Filter? = nil, options: Document = Document(),
        collation: Collation? = nil
    ) throws(QueryError) {
        guard !pattern.isEmpty else {
            throw QueryError(.cannotCreateIndex, "Index keys cannot be an empty field pattern.")
        }
        (self.pattern, self.collation) = (pattern, collation)
        condition = partialFilter.map(StoredFilter.init(parsed:))
        let type = IndexKinds.kind(of: pattern)
        kind = try type.init(pattern: pattern, options: options, isSparse: isSparse)
        (traits, fields, sourcePaths) = (type.traits, kind.fields, kind.sourcePaths)
        isDescending = fields.map(\.isDescending)
        wildcard = kind as? WildcardPaths
        if wildcard == nil, options.contains("wildcardProjection") {
            throw QueryError(.badValue, "The field 'wildcardProjection' is only allowed in an 'wildcard' index")
        }
    }

    /// Whether a value of its keys is what the document has there.
    package func holdsValue(inField field: Int) -> Bool { fields[field].content == .value }

    /// Whether each document has a key, which consists of its values.
    package var holdsValuesOnly: Bool { traits.hasEveryDocument && fields.indices.allSatisfy(holdsValue) }

    /// The keys of one document: distinct, in no particular order, none when the index skips it.
    ///
    /// - Throws: as ``extract(from:)`` does.
    public func keys(of document: Document) throws(QueryError) -> [[Value]] {
        try extract(from: document).keys
    }

    /// The keys in ``KeyEncoding``, each field in its direction, ascending and distinct.
    public func encodedKeys(of document: Document) throws(QueryError) -> [[UInt8]] {
        let keys = try keys(of: document)
        if keys.count == 1 { return [encode(keys[0])] }
        var encoded = keys.map(encode)
        encoded.sort { $0.lexicographicallyPrecedes($1) }
        var distinct: [[UInt8]] = []
        for key in encoded where distinct.last != key { distinct.append(key) }
        return distinct
    }

    /// One key in ``KeyEncoding``, each field in its direction.
    public func encode(_ key: [Value]) -> [UInt8] {
        var bytes: [UInt8] = []
        append(key, to: &bytes)
        return bytes
    }

    /// Appends what ``encode(_:)`` returns.
    public func append(_ key: [Value], to bytes: inout [UInt8]) {
        for (field, value) in key.enumerated() { append(value, field: field, to: &bytes) }
    }

    /// Appends one value of a key as the index keeps it: under a collation with keys in the place of strings.
    public func append(_ value: Value, field: Int, to bytes: inout [UInt8]) {
        if let collation, fields[field].content != .path {
            append(folded: collation.folded(value), field: field, to: &bytes)
        } else {
            append(folded: value, field: field, to: &bytes)
        }
    }

    /// Appends one value that has keys in the place of strings already, as bounds have.
    public func append(folded value: Value, field: Int, to bytes: inout [UInt8]) {
        if fields[field].content == .hash {
            KeyEncoding.append(.int64(Self.hash(value)), to: &bytes)
        } else {
            KeyEncoding.append(value, descending: isDescending[field], to: &bytes)
        }
    }

    /// What a hashed index keeps of a value: equal values have equal hashes, whatever their types.
    public static func hash(_ value: Value) -> Int64 {
        Int64(bitPattern: XXH64.hash(KeyEncoding.encode(value)))
    }

    /// Whether the keys of a document may change with these fields of the top level.
    ///
    /// Only the first names are compared: further down, positions in arrays make one place have several paths.
    public func mayChange(with touched: [BSONString]) -> Bool {
        condition != nil || sourcePaths.contains { touched.contains($0.head) || $0.head == "$**" }
    }

    /// `{a: 1, b: 2}` for the error of a duplicate key.
    public func keyValueDocument(_ key: [Value]) -> Document {
        var builder = DocumentBuilder()
        for (name, value) in zip(wildcard == nil ? pattern : [:], key) { builder.append(name.name, value) }
        return builder.finish()
    }

    /// What an index takes of a document.
    public enum Extraction: Sendable {
        /// Nothing: it skips the document.
        case none
        /// One key, the values at the paths as the document has them.
        case plain([Field])
        /// Keys for which an array was spread out, or a wildcard followed. They may repeat: who sorts them anyway
        /// finds that out for less.
        ///
        /// - Parameter arrays: a bit for each field that has led through an array, the first field's lowest.
        case spread([[Value]], arrays: UInt32)
        /// As `spread`, where the kind says what the value of each entry is.
        case annotated([(key: [Value], value: [UInt8])], arrays: UInt32)

        /// Each one once.
        public var keys: [[Value]] {
            switch self {
            case .none: return []
            case .plain(let fields): return [fields.map(\.value)]
            case .spread(let keys, _):
                var seen: Set<[Value]> = []
                return keys.filter { seen.insert($0).inserted }
            case .annotated(let entries, let arrays): return Self.spread(entries.map(\.key), arrays: arrays).keys
            }
        }

        public var isMultikey: Bool {
            switch self {
            case .none, .plain: false
            case .spread(_, let arrays), .annotated(_, let arrays): arrays != 0
            }
        }
    }

    /// One value of a key.
    public struct Field: Sendable {
        /// Null when the document has none.
        public let value: Value
        /// Where in the document the element begins that has it; nil when the document has none.
        public let position: Int?
    }

    /// - Throws: what the kind or the partial filter does.
    public func extract(from document: Document) throws(QueryError) -> Extraction {
        if let condition, try !condition.filter().matches(document) { return .none }
        return try kind.extract(from: document)
    }
}
