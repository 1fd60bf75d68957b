import CairnBSON
import CairnQuery

/// One index of a collection as the catalog describes it.
///
/// As a document: `{id, name, key, unique?, sparse?, partialFilterExpression?, options?}`.
public struct IndexDescriptor: Hashable, Sendable {
    public var id: IndexID
    public var name: String
    /// Field paths with 1, -1 or the name of a kind, in order. One may be a wildcard.
    public var key: Document
    public var isUnique: Bool
    /// Documents that have none of the fields are left out.
    public var isSparse: Bool
    /// Only documents that match are in the index.
    public var partialFilter: Document?
    /// What else the user gave (`hidden`, `expireAfterSeconds`, `wildcardProjection`…), returned by listIndexes as it
    /// is.
    public var options: Document

    public init(
        id: IndexID, name: String, key: Document, isUnique: Bool = false, isSparse: Bool = false,
        partialFilter: Document? = nil, options: Document = Document()
    ) {
        self.id = id
        self.name = name
        self.key = key
        self.isUnique = isUnique
        self.isSparse = isSparse
        self.partialFilter = partialFilter
        self.options = options
    }

    /// Whether it is to become unique: it takes no new duplicate, and may have old ones.
    public var preparesUnique: Bool { options["prepareUnique"]?.isTruthy ?? false }

    public var refusesDuplicates: Bool { isUnique || preparesUnique }

    /// Whether nodes below ``Level/safeguards`` could not keep it.
    package var needsSafeguards: Bool {
        preparesUnique || !traits.hasEveryDocument && (key.count > 1 || traits.name != "wildcard")
            || partialFilter.map(Self.hasGeoOperator) == true
    }

    private static func hasGeoOperator(_ filter: Document) -> Bool {
        filter.contains { field in
            ["$geoWithin", "$within", "$geoIntersects"].contains(field.name)
                || (field.value.asDocument ?? field.value.asArray?.document).map(hasGeoOperator) == true
        }
    }

    package var traits: IndexTraits { IndexKinds.kind(of: key).traits }

    /// The planner passes it over; it is kept up to date and does all else that an index does.
    public var isHidden: Bool { options["hidden"]?.isTruthy ?? false }

    /// How long after the date in its field a document is deleted; nil for an index that deletes nothing.
    public var expireAfterSeconds: Int64? { options["expireAfterSeconds"]?.int64Exactly }

    /// How the index orders strings, with every option; nil for by their bytes.
    public var collation: Document? { options["collation"]?.asDocument }

    /// The paths that an index on `$**` takes in or leaves out.
    public var wildcardProjection: Document? { options["wildcardProjection"]?.asDocument }

    /// Whether only one group can keep it: documents with equal values are in one group only where `_id` is among the
    /// fields, and is compared by its bytes.
    public var needsOneGroup: Bool { refusesDuplicates && (!key.contains("_id") || collation != nil) }

    public var document: Document {
        var builder = DocumentBuilder()
        builder.append("id", .int32(Int32(id.rawValue)))
        builder.append("name", .string(BSONString(name)))
        builder.append("key", .document(key))
        if isUnique { builder.append("unique", .bool(true)) }
        if isSparse { builder.append("sparse", .bool(true)) }
        if let partialFilter { builder.append("partialFilterExpression", .document(partialFilter)) }
        if !options.isEmpty { builder.append("options", .document(options)) }
        return builder.finish()
    }

    /// - Throws: ``ProtocolError``, naming the field.
    public init(_ document: Document) throws(ProtocolError) {
        guard let number = document["id"]?.int64Exactly, let id = UInt16(exactly: number) else {
            throw ProtocolError("index descriptor: no id")
        }
        guard let name = document["name"]?.stringValue else {
            throw ProtocolError("index descriptor: no name")
        }
        guard case .document(let key)? = document["key"], !key.isEmpty else {
            throw ProtocolError("index descriptor \(name): no key")
        }
        self.init(id: IndexID(id), name: name, key: key)
        if case .bool(true)? = document["unique"] { isUnique = true }
        if case .bool(true)? = document["sparse"] { isSparse = true }
        if case .document(let filter)? = document["partialFilterExpression"] { partialFilter = filter }
        if case .document(let options)? = document["options"] { self.options = options }
    }
}
