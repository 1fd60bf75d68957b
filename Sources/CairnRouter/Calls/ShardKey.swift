import CairnBSON
import CairnBase
import CairnProtocol
import CairnQuery

/// Which documents a filter names by their `_id`, and so which groups can hold those that match it.
enum ShardKey {
    /// The chunk that owns a document, by its shard key.
    static func owner(of id: Value, in descriptor: CollectionDescriptor) -> ChunkReference {
        descriptor.soleOwner ?? descriptor.owner(ofSlot: HashSlot.slot(of: id))
    }

    /// The `_id`, when the filter is `{_id: value}` and nothing else. It parses nothing.
    static func literalID(in filter: Document) -> Value? {
        guard let condition = filter.first, condition.isNamed("_id"), condition.bytes.count + 5 == filter.byteCount
        else { return nil }
        let value = condition.value
        // No conditional expression: `Value` would take its `nil` for BSON's null.
        guard isPlain(value) else { return nil }
        return value
    }

    /// The `_id` that the filter asks for, when it asks for exactly one. Under a collation a string asks for several.
    static func id(in filter: Document, _ collation: Collation?) -> Value? {
        if collation == nil, let id = literalID(in: filter) { return id }
        return parsed(filter, collation)?.idEquality
    }

    /// The owner of the one document that a filter names, where the fast path can tell it.
    static func literalOwner(of filter: Document, in descriptor: CollectionDescriptor) -> ChunkReference? {
        guard filter.byteCount <= InsertedDocument.bytesAtOnce, let id = literalID(in: filter),
            id.asString == nil || descriptor.options["collation"] == nil
        else { return nil }
        return owner(of: id, in: descriptor)
    }

    /// The groups to ask, and what each.
    static func targets(
        for filter: Document, in descriptor: CollectionDescriptor, _ collation: Collation?
    ) throws(QueryError) -> Targets {
        let all = descriptor.owners
        guard all.count > 1 else { return Targets(all) }
        if collation == nil, let id = literalID(in: filter) { return Targets([owner(of: id, in: descriptor)]) }
        guard let parsed = parsed(filter, collation) else { return Targets(all) }
        if let id = parsed.idEquality { return Targets([owner(of: id, in: descriptor)]) }
        guard let ids = parsed.idIn else { return Targets(all) }
        // None at all matches nothing, which any one group can say.
        if ids.isEmpty { return Targets([all[0]]) }
        var idsByChunk: [ChunkReference: [Value]] = [:]
        for id in ids {
            try WorkMeter.count(4)
            idsByChunk[owner(of: id, in: descriptor), default: []].append(id)
        }
        let chunks = idsByChunk.keys.sorted()
        guard chunks.count > 1, collation == nil, isList(filter["_id"]), hasFieldsOnly(filter) else {
            return Targets(chunks)
        }
        return Targets(
            chunks,
            filters: chunks.map { chunk in
                var own = filter
                own.set("_id", ["$in": .array(BSONArray(idsByChunk[chunk]!))])
                return own
            })
    }

    /// Whether no other part of the filter can be the one that lists `_id`s.
    private static func hasFieldsOnly(_ filter: Document) -> Bool {
        filter.allSatisfy { $0.name.utf8.first != UInt8(ascii: "$") }
    }

    /// Whether a condition is an `$in` and nothing else, so that another list can stand in its place.
    private static func isList(_ condition: Value?) -> Bool {
        guard case .document(let operators)? = condition, operators.count == 1 else { return false }
        return operators["$in"] != nil
    }

    /// The filter as far as it can be understood without the variables of its command. One that names them, or has a
    /// mistake, goes to all groups, which know them and say what is wrong.
    private static func parsed(_ filter: Document, _ collation: Collation?) -> Filter? {
        // Most filters are not about `_id`, and need not be parsed to see that.
        guard filter["_id"] != nil || filter["$and"] != nil || filter["$expr"] != nil else { return nil }
        return try? Filter(parsing: filter, context: .outsideCommand(collation))
    }

    /// Whether a value in a filter means equality, and not an operator or a pattern.
    private static func isPlain(_ value: Value) -> Bool {
        switch value {
        case .regex: return false
        case .document(let document):
            guard let first = document.first else { return true }
            return first.name.utf8.first != UInt8(ascii: "$")
        case .array: return false
        default: return true
        }
    }
}

/// The chunks that can hold documents which match a filter.
struct Targets: Sendable {
    /// In ascending order.
    let chunks: [ChunkReference]
    /// For each chunk the filter with those `_id`s only that it can hold; empty when all are told the same. So a list
    /// of many is read once by the router and once by the groups together, and not by each of them.
    private let filters: [Document]

    init(_ chunks: [ChunkReference], filters: [Document] = []) {
        self.chunks = chunks
        self.filters = filters
    }

    var haveOwnFilters: Bool { !filters.isEmpty }

    var groups: [GroupID] { chunks.map(\.group) }

    /// One request for each chunk, in their order: `body`, with the chunk's own filter if it has one.
    func calls(_ operation: GroupOperation, _ body: Document, of descriptor: CollectionDescriptor) -> [GroupCall] {
        chunks.indices.map { place in
            var own = ReadBody(body)
            if haveOwnFilters { own.filter = filters[place] }
            return GroupCall(operation, to: chunks[place], of: descriptor, body: own.document)
        }
    }
}

extension CollectionDescriptor {
    /// How a command on the collection compares strings: as its `collation` says, else as the collection does; nil for
    /// by their bytes.
    func collation(asGiven given: Document?) throws(QueryError) -> Collation? {
        try Collation.parse(given: given ?? options["collation"]?.asDocument)
    }
}

extension Document {
    /// This filter, narrowed to one document.
    func and(id: Value) -> Document {
        if self["_id"] == nil {
            var narrowed = self
            // A positional update still finds the array condition at its place.
            narrowed.set("_id", id.asEqualityOperand)
            return narrowed
        }
        return ["$and": [.document(self), .document(["_id": id.asEqualityOperand])]]
    }
}

extension Value {
    /// The value so that a filter takes it as itself: a pattern or a document with operators would mean something else.
    var asEqualityOperand: Value {
        switch self {
        case .regex, .document, .array: .document(["$eq": self])
        default: self
        }
    }
}
