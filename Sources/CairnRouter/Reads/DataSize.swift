import CairnBSON
import CairnProtocol

extension Reads {
    /// `dataSize`: bytes and number of a collection's documents, all of them or those between two keys.
    func dataSize(_ command: ClientCommand) async throws(QueryError) -> Document {
        let namespace = try command.fullNamespace()
        let began = clock.nanoseconds
        var size: Int64 = 0
        var count: Int64 = 0
        let minimum = try command.body.nested("min")
        let maximum = try command.body.nested("max")
        if minimum == nil, maximum == nil {
            let found = try await virtual.reports.statistics(of: namespace, command.context)
            size = found?.size ?? 0
            count = found?.count ?? 0
        } else {
            guard let minimum, let maximum else {
                throw QueryError(.badValue, "only one of min or max specified")
            }
            var query = FindBody()
            query.minimum = minimum
            query.maximum = maximum
            query.hint = .document(
                try command.body.nested("keyPattern") ?? Document(minimum.map { ($0.name.string, .int32(1)) }))
            query.batchSize = 1000
            if let cursor = try await open(FindCommand(query), over: namespace, command.context) {
                defer { cursor.close() }
                while let batch = try await cursor.nextPiece(command.context) {
                    count += Int64(batch.count)
                    size += Int64(batch.byteCount)
                }
            }
        }
        return [
            "size": Reply.number(size), "numObjects": Reply.number(count), "estimate": false,
            "millis": Reply.number(Int64((clock.nanoseconds - began) / 1_000_000)), "ok": 1.0,
        ]
    }
}
