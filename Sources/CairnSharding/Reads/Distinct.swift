import CairnBSON
import CairnQuery

extension Router {
    /// `distinct`: the union of the groups' values, equal ones once, in BSON order.
    func distinct(_ command: ClientCommand) async throws(QueryError) -> Document {
        let namespace = try namespace(of: command)
        guard let key = try command.body.string("key") else {
            throw QueryError(.missingRequiredField, "BSON field 'distinct.key' is missing but a required field")
        }
        if let made = try await madeDocuments(of: namespace, command.context) {
            return try await distinct(key, command, in: made)
        }
        if let view = try await view(namespace, command.context) {
            return try await distinct(key, command, over: view)
        }
        var body = FindBody(filter: try command.body.nested("query") ?? Document())
        body.distinctKey = key
        body.hint = command.body["hint"]
        body.collation = try command.body.givenCollation()
        let (replies, collation) = try await askOwners(namespace, .distinct, body, command.context)
        let bytes = replies.reduce(0) { $0 + $1.body.byteCount }
        guard bytes <= 4 * options.replyBytesMax else { throw Router.distinctTooBig }
        return try await distinctReply(of: replies.map(\.body), collation, command.context)
    }

    /// The distinct values of some documents, as a group would answer with them.
    func values(
        at key: String, in documents: [Document], _ collation: Collation?, _ context: CommandContext
    ) async throws(QueryError) -> Document {
        try await hereOrApart(reading: key.utf8.count, context) { () throws(QueryError) in
            var distinct = try Distinct(path: key, collation: collation)
            for document in documents { try distinct.add(document) }
            return ["values": .array(BSONArray(distinct.values))]
        }
    }

    /// The union of such answers, which is one of them again.
    func distinctReply(
        of parts: [Document], _ collation: Collation?, _ context: CommandContext
    ) async throws(QueryError) -> Document {
        let bytesMax = options.replyBytesMax
        return try await hereOrApart(context) { () throws(QueryError) in
            // By what is compared: under a collation the first of several equal values is shown.
            var seen: [Value: Value] = [:]
            for part in parts {
                // Values are hashed more than once, which takes longer than to copy them.
                try WorkMeter.count(bytes: 8 * part.byteCount)
                for value in DistinctReply(part).values {
                    try WorkMeter.count(8)
                    let key = collation?.folded(value) ?? value
                    if seen[key] == nil { seen[key] = value }
                }
            }
            try WorkMeter.count(seen.count * 16)
            let sorted = seen.sorted { Value.compare($0.key, $1.key) < 0 }.map(\.value)
            let reply: Document = ["values": .array(BSONArray(sorted)), "ok": 1.0]
            guard reply.byteCount <= bytesMax else { throw Router.distinctTooBig }
            return reply
        }
    }

    private static var distinctTooBig: QueryError {
        QueryError(ErrorCode(17217), "distinct too big, 16mb cap")
    }
}
