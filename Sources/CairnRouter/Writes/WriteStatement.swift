import CairnBSON
import CairnProtocol

/// One statement of an `update` or `delete` command.
struct WriteStatement: Sendable {
    /// The statement's place in its command.
    var index: Int
    /// The statement's number within the retryable write.
    var id: Int32
    /// The statement as the groups take it: `{q, u, …}` or `{q, limit, …}`.
    var document: Document
    var filter: Document
    /// Whether the statement concerns all matching documents.
    var isMulti: Bool
    var isUpsert: Bool
    /// The statement's own collation, without the collection's default.
    var collation: Document?
    /// Whether the statement is an update with no option that the router must know of.
    var isPlain = false

    /// The part of the retryable write under which groups remember the statement.
    var part: Int32 { id / GroupRequest.statementsOfPart }

    /// Whether the statement may have to look at any number of documents, so that it takes as long as it takes.
    var isSearch: Bool { isMulti || ShardKey.literalID(in: filter) == nil }

    /// The statement with another filter, as a group is to carry it out.
    func document(filter: Document, upsert: Bool) -> Document {
        var document = document
        document.set("q", .document(filter))
        if isUpsert != upsert { document.set("upsert", .bool(upsert)) }
        return document
    }
}

extension WriteStatement {
    /// Reads a statement of a client's `update` or `delete`, for the fast path and the general one.
    init(_ operation: GroupOperation, _ document: Document, index: Int, id: Int32) throws(QueryError) {
        var filter: Value?, multi: Value?, upsert: Value?
        var (hasChange, hasOptions) = (false, false)
        for element in document {
            switch element.name {
            case "q": filter = filter ?? element.value
            case "u": hasChange = true
            case "multi": multi = multi ?? element.value
            case "upsert": upsert = upsert ?? element.value
            case "hint", "arrayFilters": continue
            default: hasOptions = true
            }
        }
        guard let filter = try filter.nested("q") else {
            throw .missing(operation == .update ? "update.updates.q" : "delete.deletes.q")
        }
        self.init(index: index, id: id, document: document, filter: filter, isMulti: false, isUpsert: false)
        if operation == .update {
            guard hasChange else { throw .missing("update.updates.u") }
            (isMulti, isUpsert) = (multi.flag ?? false, upsert.flag ?? false)
            if isMulti, document["sort"] != nil {
                throw QueryError(.failedToParse, "Cannot specify sort with multi=true")
            }
            isPlain = !hasOptions && !isMulti && !isUpsert
        } else {
            guard let limit = try document.integer("limit") else { throw .missing("delete.deletes.limit") }
            guard limit == 0 || limit == 1 else {
                throw QueryError(.failedToParse, "The limit field in delete objects must be 0 or 1. Got \(limit)")
            }
            isMulti = limit == 0
        }
        if hasOptions { collation = try document.givenCollation() }
    }
}

/// What a command's statements came to.
struct WriteOutcome {
    var matched: Int64 = 0
    var modified: Int64 = 0
    var upserted: [(index: Int, id: Value)] = []
    var errors: [(index: Int, error: Document)] = []
    /// What each statement matched and modified, by its place in the command; only when that is wanted.
    var each: [Int: (matched: Int64, modified: Int64)] = [:]

    /// The reply, in MongoDB's shape.
    func reply(isUpdate: Bool) -> Document {
        var builder = DocumentBuilder()
        builder.append("n", Reply.number(matched))
        if !upserted.isEmpty {
            builder.appendArray("upserted") { array in
                for (index, id) in upserted.sorted(by: { $0.index < $1.index }) {
                    array.append(["index": .int32(Int32(index)), "_id": id] as Document)
                }
            }
        }
        if isUpdate { builder.append("nModified", Reply.number(modified)) }
        appendErrors(to: &builder)
        builder.append("ok", .double(1))
        return builder.finish()
    }

    /// Errors beyond so many bytes have an empty message, as in MongoDB, and no details. 100,000 such ones fit into
    /// what is left of 16 MiB.
    private static let errorBytesMax = 11 << 20

    private func appendErrors(to builder: inout DocumentBuilder) {
        guard !errors.isEmpty else { return }
        var bytes = 0
        builder.appendArray("writeErrors") { array in
            for (index, error) in errors.sorted(by: { $0.index < $1.index }) {
                let isWhole = bytes == 0 || bytes + error.byteCount <= Self.errorBytesMax
                bytes += error.byteCount
                array.append(
                    isWhole ? error : ["index": .int32(Int32(index)), "code": error["code"] ?? 1, "errmsg": ""])
            }
        }
    }
}
