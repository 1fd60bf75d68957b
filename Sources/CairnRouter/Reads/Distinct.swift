import CairnBSON
import CairnProtocol
import CairnQuery

extension Reads {
    /// `distinct`: the union of the groups' values, equal ones once, in BSON order.
    func distinct(_ command: ClientCommand) async throws(QueryError) -> Document {
        let namespace = try command.namespace()
        guard let key = try command.body.string("key") else { throw .missing("distinct.key") }
        let context = command.context
        var query = try FindBody(selecting: command.body)
        if let documents = try await virtual.documents(of: namespace, context) {
            let collation = try Collation.parse(given: query.collation)
            let found = try await work.matching(query.filter, collation, among: documents, context)
            return try await distinctReply(of: [values(at: key, in: found, collation, context)], collation, context)
        }
        if let view = try await catalog.view(namespace, context) {
            return try await distinct(key, query, over: view, context)
        }
        query.distinctKey = key
        let (replies, collation) = try await askOwners(namespace, .distinct, query, context)
        let bytes = replies.reduce(0) { $0 + $1.body.byteCount }
        guard bytes <= 4 * options.replyBytesMax else { throw Self.distinctTooBig }
        return try await distinctReply(of: replies.map(\.body), collation, context)
    }

    private func distinct(
        _ key: String, _ query: FindBody, over view: ResolvedView, _ context: CommandContext
    ) async throws(QueryError) -> Document {
        let collation = try Collation.parse(view.collation)
        let cursor = try await pipelines.open(AggregateArguments(try query.stages(), for: query), over: view, context)
        defer { cursor.close() }
        var parts: [Document] = []
        var byteCount = 0
        while let batch = try await cursor.nextPiece(context) {
            let part = try await values(at: key, in: batch, collation, context)
            parts.append(part)
            byteCount += part.byteCount
            guard byteCount > 2 * options.replyBytesMax else { continue }
            parts = [try await distinctReply(of: parts, collation, context)]
            byteCount = parts.byteCount
        }
        return try await distinctReply(of: parts, collation, context)
    }

    /// The distinct values of some documents, as a group would answer with them.
    private func values(
        at key: String, in documents: [Document], _ collation: Collation?, _ context: CommandContext
    ) async throws(QueryError) -> Document {
        try await work.offloadIfLong(reading: key.utf8.count, context) { () throws(QueryError) in
            var distinct = try Distinct(path: key, collation: collation)
            for document in documents { try distinct.add(document) }
            return ["values": .array(BSONArray(distinct.values))]
        }
    }

    /// The union of such answers, which is one of them again.
    private func distinctReply(
        of parts: [Document], _ collation: Collation?, _ context: CommandContext
    ) async throws(QueryError) -> Document {
        let bytesMax = options.replyBytesMax
        return try await work.offloadIfLong(context) { () throws(QueryError) in
            var union = DistinctValues(collation)
            for part in parts {
                // Values are hashed and sorted, which takes longer than to copy them.
                try WorkMeter.count(bytes: 8 * part.byteCount)
                for value in DistinctReply(part).values { try union.add(value) }
            }
            let reply: Document = ["values": .array(try union.sorted()), "ok": 1.0]
            guard reply.byteCount <= bytesMax else { throw Self.distinctTooBig }
            return reply
        }
    }

    private static var distinctTooBig: QueryError {
        QueryError(ErrorCode(17217), "distinct too big, 16mb cap")
    }
}
