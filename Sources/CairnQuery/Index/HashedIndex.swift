import CairnBSON

/// An ordered index of which one field is kept as the hash of its value. No field may lead through an array.
struct HashedIndex: IndexKind {
    static let traits = IndexTraits(
        name: "hashed", hasEveryDocument: true, refusedOptions: ["unique": ErrorCode(16764)])

    let fields: [KeyField]
    private let values: OrderedIndex

    var sourcePaths: [FieldPath] { values.sourcePaths }

    init(pattern: Document, options _: Document, isSparse: Bool) throws(QueryError) {
        let (paths, fields) = try IndexKinds.fields(of: pattern, naming: ("hashed", .hash))
        let count = fields.count { $0.content == .hash }
        guard count == 1 else {
            throw QueryError(
                ErrorCode(31303),
                "A maximum of one index field is allowed to be hashed but found \(count) for 'key' \(brief: pattern)")
        }
        (self.fields, values) = (fields, OrderedIndex(paths: paths, isSparse: isSparse))
    }

    func extract(from document: Document) throws(QueryError) -> IndexKeyExtractor.Extraction {
        for path in sourcePaths {
            guard case .array = path.plainValue(in: document) else { continue }
            throw QueryError(
                ErrorCode(16766), "hashed indexes do not currently support array values. Found array at path: \(path)")
        }
        return try values.extract(from: document)
    }
}
