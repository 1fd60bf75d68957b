import CairnBSON
import CairnProtocol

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

    /// The fields of an operation, and what a statement calls them.
    private static let fields: [Kind: [String: String]] = [
        .insert: ["document": "document"],
        .update: [
            "filter": "q", "updateMods": "u", "multi": "multi", "upsert": "upsert", "upsertSupplied": "upsertSupplied",
            "arrayFilters": "arrayFilters", "hint": "hint", "constants": "c", "collation": "collation", "sort": "sort",
        ],
        .delete: ["filter": "q", "multi": "multi", "hint": "hint", "collation": "collation"],
    ]

    init(_ document: Document, index: Int) throws(QueryError) {
        guard let first = document.first, let kind = Kind(rawValue: first.name.string) else {
            throw QueryError(.badValue, "BulkWrite ops entry \(index) must begin with 'insert', 'update' or 'delete'")
        }
        guard let namespace = first.value.asInt64Exactly.flatMap({ Int(exactly: $0) }), namespace >= 0 else {
            throw QueryError(
                .typeMismatch, "BSON field 'bulkWrite.\(kind.rawValue)' must be the number of an entry of nsInfo")
        }
        self.index = index
        self.kind = kind
        self.namespace = namespace
        var builder = DocumentBuilder()
        for element in document.dropFirst() {
            let name = element.name.string
            guard let field = Self.fields[kind]![name] else {
                throw QueryError(.unknownField, "BSON field 'bulkWrite.\(kind.rawValue).\(name)' is an unknown field.")
            }
            if field != "multi" || kind == .update { builder.append(field, element.value) }
        }
        func require(_ names: String...) throws(QueryError) {
            for name in names where document[name] == nil {
                throw .missing("bulkWrite.\(kind.rawValue).\(name)")
            }
        }
        isMulti = document.flag("multi") ?? false
        switch kind {
        case .insert:
            try require("document")
            statement = try document.nested("document") ?? Document()
        case .update:
            try require("filter", "updateMods")
            _ = try document.nested("filter")
            if isMulti, document["sort"] != nil {
                throw QueryError(.failedToParse, "Cannot specify sort with multi=true")
            }
            if document["constants"] != nil, document["updateMods"]?.asArray == nil {
                throw QueryError(ErrorCode(51198), "Constant values may only be specified for pipeline updates")
            }
            statement = builder.finish()
        case .delete:
            try require("filter")
            _ = try document.nested("filter")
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
    let operations: [BulkOperation]
    let namespaces: [Namespace]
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
