import CairnBSON
import CairnProtocol
import CairnQuery

/// `validate`: every group compares its indexes with its documents, as they are at one version of the group.
///
/// Everything is always looked at: `full` and `background`, which say how much another server is to do, are accepted
/// and make no difference. Nothing is repaired; `repair: true` is refused, and so is `metadata: true`, for there is no
/// metadata apart from the catalog.
extension Reports {
    func validate(_ command: ClientCommand) async throws(QueryError) -> Document {
        let namespace = try command.namespace()
        for option in ["repair", "fixMultikey", "metadata"] where command.body[option]?.isTruthy == true {
            throw QueryError(
                .commandNotSupported, "validate with '\(option)' is not supported by this version of Cairn")
        }
        if command.body["background"]?.isTruthy == true, command.body["full"]?.isTruthy == true {
            throw QueryError(
                .invalidOptions,
                "Running the validate command with both { background: true } and { full: true } is not supported.")
        }
        guard let descriptor = try await catalog.collection(namespace, fresh: true, command.context) else {
            throw QueryError(.namespaceNotFound, "Collection '\(namespace)' does not exist to validate.")
        }
        let replies = try await catalog.askAllOwners(namespace, .validate, command.context)?.replies ?? []
        var found = ValidationSummary(idIndex: descriptor.idIndexName, indexes: descriptor.indexes.map(\.name))
        for reply in replies { found.add(ValidationReply(reply.body)) }
        return found.reply(for: namespace)
    }
}

/// What the groups found, added up.
private struct ValidationSummary {
    private var records: Int64 = 0
    private var invalid: Int64 = 0
    /// Of a capped collection: documents without a place in its order, and places without a document.
    private var order: (missing: Int64, extra: Int64) = (0, 0)
    /// By name, in the order of the collection's indexes. The one on `_id` is the order of the documents themselves.
    private var indexes: [(name: String, entries: Int64, missing: Int64, extra: Int64)]

    private let idIndex: String

    init(idIndex: String, indexes: [String]) {
        self.idIndex = idIndex
        self.indexes = indexes.map { ($0, 0, 0, 0) }
    }

    mutating func add(_ part: ValidationReply) {
        records += part.records
        invalid += part.invalid
        order.missing += part.order.missing
        order.extra += part.order.extra
        for index in part.indexes {
            guard let position = indexes.firstIndex(where: { $0.name.hasBytes(of: index.name) }) else {
                indexes.append(index)
                continue
            }
            indexes[position].entries += index.entries
            indexes[position].missing += index.missing
            indexes[position].extra += index.extra
        }
    }

    private var errors: [Value] {
        var errors: [Value] = []
        if invalid > 0 { errors.append(.text("\(invalid) documents are not valid BSON")) }
        if order != (0, 0) {
            errors.append(
                .string(
                    BSONString(
                        "the order lacks \(order.missing) documents and has \(order.extra) places that are wrong")))
        }
        for index in indexes {
            if index.missing > 0 {
                errors.append(.text("index '\(index.name)' lacks \(index.missing) entries of documents"))
            }
            if index.extra > 0 {
                errors.append(.text("index '\(index.name)' has \(index.extra) entries that belong to no document"))
            }
        }
        return errors
    }

    /// One for each index that has any, where MongoDB has one for each entry.
    private static func entries(_ counts: [(name: String, count: Int64)]) -> Value {
        .array(
            BSONArray(
                counts.filter { $0.count > 0 }.map { ["indexName": .text($0.name), "count": Reply.number($0.count)] }))
    }

    func reply(for namespace: Namespace) -> Document {
        let errors = errors
        let byID: (String, Int64, Bool) = (
            idIndex, records,
            invalid == 0 && indexes.allSatisfy { !$0.name.hasBytes(of: idIndex) || $0.missing + $0.extra == 0 }
        )
        let all =
            [byID]
            + indexes.filter { !$0.name.hasBytes(of: idIndex) }.map {
                ($0.name, $0.entries, $0.missing == 0 && $0.extra == 0)
            }
        return [
            "ns": .text(namespace.description), "nInvalidDocuments": Reply.number(invalid),
            "nrecords": Reply.number(records), "nIndexes": .int32(Int32(all.count)),
            "keysPerIndex": .document(Document(byIndex: all.map { ($0.0, Reply.number($0.1)) })),
            "indexDetails": .document(Document(byIndex: all.map { ($0.0, .document(["valid": .bool($0.2)])) })),
            "missingIndexEntries": Self.entries(indexes.map { ($0.name, $0.missing) }),
            "extraIndexEntries": Self.entries(indexes.map { ($0.name, $0.extra) }),
            "valid": .bool(errors.isEmpty), "repaired": false, "warnings": [], "errors": .array(BSONArray(errors)),
            "ok": 1.0,
        ]
    }
}
