import CairnBSON
import CairnProtocol
import CairnQuery

/// One operation of a `bulkWrite`, as `insert`, `update` or `delete` takes it.
struct BulkOperation: Hashable {
    enum Kind: String {
        case insert, update, delete
    }

    /// Its place in the command.
    let index: Int
    let kind: Kind
    /// Its collection's place in `nsInfo`.
    let namespace: Int
    /// The document, or `{q, u, …}`, or `{q, limit, …}`.
    let statement: Document
    let isMulti: Bool

    private static let target = DeclaredField.Kind.count(0 ... .max)
    private static let search = [
        DeclaredField("filter", .object, isRequired: true), DeclaredField("multi", .bool), DeclaredField("hint", .hint),
        DeclaredField("collation", .object),
    ]
    private static let fields: [Kind: [DeclaredField]] = [
        .insert: [
            DeclaredField("insert", target, isRequired: true), DeclaredField("document", .object, isRequired: true),
        ],
        .update: [DeclaredField("update", target, isRequired: true)] + search + [
            DeclaredField("updateMods", isRequired: true), DeclaredField("upsert", .bool),
            DeclaredField("upsertSupplied", .bool), DeclaredField("arrayFilters", .list(.object)),
            DeclaredField("constants", .object), DeclaredField("sort", .order),
        ],
        .delete: [DeclaredField("delete", target, isRequired: true)] + search,
    ]
    /// What a statement calls the fields of an operation, where that is another name.
    private static let statementNames: [BSONString: BSONString] = ["filter": "q", "updateMods": "u", "constants": "c"]

    init(_ document: Document, index: Int) throws(QueryError) {
        guard let first = document.first, let kind = Kind(rawValue: first.name.string) else {
            throw QueryError(.badValue, "BulkWrite ops entry \(index) must begin with 'insert', 'update' or 'delete'")
        }
        let document = try Self.fields[kind, default: []].read(.document(document), as: "bulkWrite.ops")
        (self.index, self.kind, namespace) = (index, kind, Int(first.value.nearestCount ?? 0))
        isMulti = document.flag("multi") ?? false
        var builder = DocumentBuilder()
        for element in document.dropFirst() where kind == .update || kind == .delete && element.name != "multi" {
            builder.append(Self.statementNames[element.name] ?? element.name, element.value)
        }
        switch kind {
        case .insert: statement = try document.nested("document") ?? Document()
        case .update:
            if isMulti, document["sort"] != nil {
                throw QueryError(.failedToParse, "Cannot specify sort with multi=true")
            }
            if document["constants"] != nil, document["updateMods"]?.asArray == nil {
                throw QueryError(ErrorCode(51198), "Constant values may only be specified for pipeline updates")
            }
            statement = builder.finish()
        case .delete:
            builder.append("limit", .int32(isMulti ? 0 : 1))
            statement = builder.finish()
        }
        guard statement.byteCount <= WriteCommand.documentBytesMax + 16_384 else {
            throw QueryError(
                .bsonObjectTooLarge,
                "BulkWrite ops entry \(index) is too large: \(statement.byteCount) bytes, the limit is "
                    + "\(WriteCommand.documentBytesMax)")
        }
    }
}

/// What a `bulkWrite` asks for.
struct BulkRequest {
    static let namespaceFields = [
        DeclaredField("ns", .string, isRequired: true), DeclaredField("collectionUUID", .uuid),
        DeclaredField("encryptionInformation", .object),
    ]

    let operations: [BulkOperation]
    let namespaces: [Namespace]
    /// The UUIDs that collections have to have.
    private(set) var uuids: [(Namespace, Binary)] = []
    let statementIDs: [Int32]
    let onlyErrors: Bool
    private(set) var write: WriteCommand

    var isOrdered: Bool { write.isOrdered }

    init(_ command: ClientCommand) throws(QueryError) {
        for element in command.body where command.declaration?.specification.takes(element.name.string) == false {
            throw QueryError(.unknownField, "BSON field 'bulkWrite.\(element.name)' is an unknown field.")
        }
        let documents = try command.statements(in: "ops")
        var namespaces: [Namespace] = []
        var named: Set<Namespace> = []
        for information in try command.documents(in: "nsInfo") {
            if information["encryptionInformation"] != nil {
                throw QueryError(
                    .commandNotSupported, "'encryptionInformation' is not supported by this version of Cairn")
            }
            guard let name = try information.string("ns") else { throw .missing("bulkWrite.nsInfo.ns") }
            let namespace = try Namespace(parsing: name)
            guard named.insert(namespace).inserted else {
                throw QueryError(.badValue, "BulkWrite nsInfo names \(namespace) twice")
            }
            namespaces.append(namespace)
            if let uuid = information["collectionUUID"]?.asBinary { uuids.append((try command.reach(namespace), uuid)) }
        }
        var operations: [BulkOperation] = []
        operations.reserveCapacity(documents.count)
        for (index, document) in documents.enumerated() {
            let operation = try BulkOperation(document, index: index)
            guard operation.namespace < namespaces.count else {
                throw QueryError(.badValue, "BulkWrite ops entry \(index) has an invalid nsInfo index.")
            }
            try command.reach(namespaces[operation.namespace])
            if operation.isMulti, command.session != nil {
                throw QueryError(
                    .invalidOptions,
                    "BulkWrite \(operation.kind.rawValue) with multi=true is not supported with retryable writes")
            }
            operations.append(operation)
        }
        self.operations = operations
        self.namespaces = namespaces
        statementIDs = try command.statementIDs(count: operations.count)
        onlyErrors = command.body.flag("errorsOnly") ?? false
        write = WriteCommand(command, statementsIn: "ops")
        write.wantsEach = true
    }

    /// Under which part of the numbered write an insertion is remembered. In order, insertions between other
    /// operations go one by one, and each would write a record of all before it. Without an order they go together,
    /// and ``InsertBatch/part(of:)`` decides.
    func part(of operation: BulkOperation) -> Int32 {
        isOrdered ? max(0, statementIDs[operation.index] / GroupRequest.statementsOfPart) : 0
    }

    /// What can be carried out together, in the order in which that is to be done; no more than fits into a time slice.
    var batches: [[BulkOperation]] {
        struct Key: Hashable {
            let kind: BulkOperation.Kind
            let namespace: Int
            let part: Int32
        }
        var batches: [[BulkOperation]] = []
        var places: [Key: Int] = [:]
        for operation in operations {
            let key = Key(kind: operation.kind, namespace: operation.namespace, part: part(of: operation))
            if let place = places[key], batches[place].count < GroupRequest.statementsOfPart,
                !isOrdered || place == batches.count - 1
            {
                batches[place].append(operation)
            } else {
                places[key] = batches.count
                batches.append([operation])
            }
        }
        return batches
    }
}
