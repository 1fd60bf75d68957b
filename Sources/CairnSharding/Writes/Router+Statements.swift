import CairnBSON
import CairnQuery

/// What `insert`, `update` and `delete` have in common.
extension Router {
    /// The most statements of one command, as `hello` tells drivers (`maxWriteBatchSize`).
    static let statementsMax = 100_000
    /// The largest document a client may store, as `hello` tells drivers.
    static let documentBytesMax = 16 << 20

    /// The command's documents or statements, from its body or from a document sequence.
    static func statements(of command: ClientCommand, field: String) throws(QueryError) -> [Document] {
        let statements: [Document]
        if let sequence = command.sequences.first(where: { $0.name == field }) {
            statements = sequence.documents
        } else if let array = try command.body.list(field) {
            statements = try array.documents(of: field)
        } else {
            throw QueryError(
                .missingRequiredField,
                "BSON field '\(command.name).\(field)' is missing but a required field")
        }
        guard (1...Router.statementsMax).contains(statements.count) else {
            throw QueryError(
                .invalidLength,
                "Write batch sizes must be between 1 and \(Router.statementsMax). Got \(statements.count) operations.")
        }
        for statement in statements where statement.byteCount > Router.documentBytesMax + 16_384 {
            throw QueryError(
                .bsonObjectTooLarge,
                "object to \(command.name) too large. size in bytes: \(statement.byteCount), "
                    + "max size: \(Router.documentBytesMax)")
        }
        return statements
    }

    /// The number of each statement: `stmtIds` of the command, or its place.
    static func statementIDs(of command: ClientCommand, count: Int) throws(QueryError) -> [Int32] {
        if let given = try command.body.list("stmtIds") {
            let ids: [Int32] = given.compactMap { if case .int32(let id) = $0 { id } else { nil } }
            guard ids.count == count else {
                throw QueryError(.invalidLength, "'stmtIds' must have one number for each of the \(count) statements")
            }
            return ids
        }
        if let first = try command.body.integer("stmtId").flatMap(Int32.init(exactly:)), first >= 0 {
            return (0..<Int32(count)).map { first &+ $0 }
        }
        return (0..<Int32(count)).map { $0 }
    }

    /// Whether writes that the groups of another collection have carried out may be tried again on this one, which
    /// replaced it.
    func hasFormerWrites(_ descriptor: CollectionDescriptor) -> Bool {
        descriptor.retriesUntil.map { $0 > clock.wallMilliseconds } ?? false
    }

    /// The answer to an `insert`, a `delete` or, with `nModified`, an `update`.
    func reply(to outcome: WriteOutcome, isUpdate: Bool = false) async throws(QueryError) -> Document {
        try await apartIfMany(outcome.upserted.count + outcome.errors.count) { outcome.reply(isUpdate: isUpdate) }
    }

    /// Errors beyond so many bytes have an empty message, as in MongoDB, and no details. 100,000 such ones fit into
    /// what is left of 16 MiB.
    private static let errorBytesMax = 11 << 20

    static func append(writeErrors: [(index: Int, error: Document)], to builder: inout DocumentBuilder) {
        guard !writeErrors.isEmpty else { return }
        var bytes = 0
        builder.appendArray("writeErrors") { array in
            for (index, error) in writeErrors.sorted(by: { $0.index < $1.index }) {
                let isWhole = bytes == 0 || bytes + error.byteCount <= errorBytesMax
                bytes += error.byteCount
                array.append(
                    isWhole ? error : ["index": .int32(Int32(index)), "code": error["code"] ?? 1, "errmsg": ""])
            }
        }
    }
}

extension WriteOutcome {
    /// As MongoDB answers.
    func reply(isUpdate: Bool) -> Document {
        var builder = DocumentBuilder()
        builder.append("n", Router.number(matched))
        if !upserted.isEmpty {
            builder.appendArray("upserted") { array in
                for (index, id) in upserted.sorted(by: { $0.index < $1.index }) {
                    array.append(["index": .int32(Int32(index)), "_id": id] as Document)
                }
            }
        }
        if isUpdate { builder.append("nModified", Router.number(modified)) }
        Router.append(writeErrors: errors, to: &builder)
        builder.append("ok", .double(1))
        return builder.finish()
    }
}

extension Router {
    /// Sends statements to their chunks, all chunks at once. More than a request may carry goes in several rounds.
    ///
    /// - Parameters:
    ///   - nextPart: takes as many off a chunk's statements as one request may carry.
    ///   - note: takes in a reply, and says whether the chunk is to get the rest of its statements.
    /// - Returns: the statements that were not carried out because the router's map is stale.
    func sendInParts<Statement>(
        _ shares: [ChunkReference: [Statement]], _ context: CommandContext,
        nextPart: (inout ArraySlice<Statement>) -> ArraySlice<Statement>,
        question: (ChunkReference, ArraySlice<Statement>) -> Question,
        note: (GroupReply, ArraySlice<Statement>) async throws(QueryError) -> Bool
    ) async throws(QueryError) -> [Statement] {
        var queues = shares.sorted { $0.key < $1.key }.map { (chunk: $0.key, rest: $0.value[...]) }
        var refused: [Statement] = []
        while !queues.isEmpty {
            let parts = queues.indices.map { nextPart(&queues[$0].rest) }
            let results = await caller.ask(zip(queues, parts).map { question($0.chunk, $1) }, context)
            var failure: QueryError?
            for (place, result) in results.enumerated() {
                do throws(QueryError) {
                    if try await !note(result.reply(), parts[place]) { queues[place].rest = [] }
                } catch  where error.isStale {
                    refused += parts[place] + queues[place].rest
                    queues[place].rest = []
                } catch {
                    // What the other chunks have done is still to be noted.
                    failure = failure ?? error
                }
            }
            if let failure { throw failure }
            queues.removeAll { $0.rest.isEmpty }
        }
        return refused
    }
}
