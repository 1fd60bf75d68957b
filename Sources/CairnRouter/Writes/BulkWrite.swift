import CairnBSON

/// `bulkWrite`: insertions, updates and deletions in any collections of any databases.
///
/// Operations are carried out as `insert`, `update` and `delete` would: in order, neighbours of one kind in one
/// collection together; without an order all of one kind in one collection together. What came of each is read through
/// a cursor.
extension Writes {
    func bulkWrite(_ command: ClientCommand) async throws(QueryError) -> Document {
        let request = try await work.offloadIfMany(command.statementCount, command.context) { () throws(QueryError) in
            try BulkRequest(command)
        }
        for (namespace, uuid) in request.uuids {
            let own = try await catalog.collection(namespace, fresh: true, command.context)?.uuid
            guard own.map({ Binary($0, subtype: .uuid) }) != uuid else { continue }
            throw QueryError(ErrorCode(361), "Collection UUID does not match that specified for \(namespace)")
        }
        let variables = try await lets.evaluate(command)
        let writer = BulkWriter(self, request, variables: variables, command.context)
        try await writer.run()
        let first = try await cursors.reply(listing: writer.replies(), namespace: "admin.$cmd.bulkWrite", to: command)
        var builder = DocumentBuilder()
        for element in first where element.name != "ok" { builder.append(element: element) }
        let counts = writer.counts
        builder.append("nErrors", Reply.number(counts.errors))
        builder.append("nInserted", Reply.number(counts.inserted))
        builder.append("nMatched", Reply.number(counts.matched))
        builder.append("nModified", Reply.number(counts.modified))
        builder.append("nUpserted", Reply.number(counts.upserted))
        builder.append("nDeleted", Reply.number(counts.deleted))
        builder.append("ok", .double(1))
        return builder.finish()
    }
}

/// Carries the operations of one `bulkWrite` through.
private final class BulkWriter: CatalogClient {
    struct Counts {
        var errors: Int64 = 0
        var inserted: Int64 = 0
        var matched: Int64 = 0
        var modified: Int64 = 0
        var upserted: Int64 = 0
        var deleted: Int64 = 0
    }

    private let writes: Writes
    private let request: BulkRequest
    private let variables: Document?
    private let context: CommandContext

    private(set) var counts = Counts()
    private var results: [(index: Int, reply: Document)] = []

    var catalog: Catalog { writes.catalog }

    init(_ writes: Writes, _ request: BulkRequest, variables: Document?, _ context: CommandContext) {
        (self.writes, self.request, self.variables) = (writes, request, variables)
        // Its deadline is none or the client's, and holds for statements about many documents too.
        var limited = context
        limited.limit = context.deadline
        self.context = limited
    }

    /// What the cursor gives out, in the order of the operations.
    func replies() async throws(QueryError) -> [Document] {
        try await work.offloadIfMany(results.count) { [results] in results.sorted { $0.index < $1.index }.map(\.reply) }
    }

    func run() async throws(QueryError) {
        let batches = try await work.offloadIfMany(request.operations.count) { [request] in request.batches }
        var sliceBegan = clock.nanoseconds
        for batch in batches {
            try await work.yield(since: &sliceBegan)
            do throws(QueryError) {
                switch batch[0].kind {
                case .insert: try await insert(batch)
                case .update, .delete: try await change(batch)
                }
            } catch {
                // The cluster's trouble is the command's; what is wrong with a collection is the operation's.
                if error.isRetryable { throw error }
                for operation in request.isOrdered ? Array(batch.prefix(1)) : batch {
                    fail(operation, Reply.writeError(operation.index, error))
                }
            }
            if request.isOrdered, counts.errors > 0 { return }
        }
    }

    private func insert(_ operations: [BulkOperation]) async throws(QueryError) {
        let tries = WriteTries(catalog, request.namespaces[operations[0].namespace], session: context.session)
        defer { tries.end() }
        var batch = try await writes.insertBatch(
            operations.map(\.statement), statementIDs: operations.map { request.statementIDs[$0.index] },
            of: context.session, request.write)
        if request.isOrdered { batch.part = request.part(of: operations[0]) }
        let writer = try InsertWriter(batch, request.write, tries, context)
        try await writer.run()
        counts.inserted += Int64(writer.stored)
        settle(operations, writer.errors.map { (operations[$0.index].index, $0.error) }) { _ in ["n": 1] }
    }

    private func change(_ operations: [BulkOperation]) async throws(QueryError) {
        let tries = WriteTries(catalog, request.namespaces[operations[0].namespace], session: context.session)
        defer { tries.end() }
        let kind = operations[0].kind
        let writer = StatementWriter(
            kind == .update ? .update : .delete, request.write, variables: variables, tries, writes.search, context)
        var statements: [WriteStatement] = []
        for operation in operations {
            statements.append(
                WriteStatement(
                    index: operation.index, id: request.statementIDs[operation.index], document: operation.statement,
                    filter: try operation.statement.nested("q") ?? Document(), isMulti: operation.isMulti,
                    isUpsert: operation.statement.flag("upsert") ?? false,
                    collation: try operation.statement.givenCollation()))
        }
        try await writer.run(statements)
        let outcome = writer.outcome
        var upserted: [Int: Value] = [:]
        for (index, id) in outcome.upserted { upserted[index] = id }
        counts.upserted += Int64(outcome.upserted.count)
        if kind == .update {
            counts.matched += outcome.matched - Int64(outcome.upserted.count)
            counts.modified += outcome.modified
        } else {
            counts.deleted += outcome.matched
        }
        settle(operations, outcome.errors) { operation in
            let each = outcome.each[operation.index] ?? (0, 0)
            var reply: Document = ["n": Reply.number(each.matched)]
            if kind == .update { reply.set("nModified", Reply.number(each.modified)) }
            if let id = upserted[operation.index] { reply.set("upserted", ["_id": id]) }
            return reply
        }
    }

    /// Notes what came of each operation of a batch: an error, or what `reply` says. Behind an error of an ordered
    /// batch nothing was carried out.
    private func settle(
        _ operations: [BulkOperation], _ errors: [(index: Int, error: Document)],
        _ reply: (BulkOperation) -> Document
    ) {
        var byIndex: [Int: Document] = [:]
        for (index, error) in errors { byIndex[index] = error }
        for operation in operations {
            if let error = byIndex[operation.index] {
                fail(operation, error)
                if request.isOrdered { return }
            } else if !request.onlyErrors {
                var builder = DocumentBuilder()
                builder.append("ok", .double(1))
                builder.append("idx", .int32(Int32(operation.index)))
                builder.append(elementsOf: reply(operation))
                results.append((operation.index, builder.finish()))
            }
        }
    }

    private func fail(_ operation: BulkOperation, _ error: Document) {
        counts.errors += 1
        var builder = DocumentBuilder()
        builder.append("ok", .double(0))
        builder.append("idx", .int32(Int32(operation.index)))
        for element in error where element.name != "index" { builder.append(element: element) }
        builder.append("n", .int32(0))
        if operation.kind == .update { builder.append("nModified", .int32(0)) }
        results.append((operation.index, builder.finish()))
    }
}
