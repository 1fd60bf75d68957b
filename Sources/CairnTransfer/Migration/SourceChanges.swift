import CairnBSON

/// The change stream of a whole MongoDB, cut down to what has changed. How it has changed is read from the source.
final class SourceChanges {
    struct Batch {
        /// By the UUIDs of their collections, in the order of the events.
        var documents: [Binary: [(id: Value, kind: Value?)]] = [:]
        var touchesCatalog = false
        var count = 0
    }

    private let server: any CommandRunner
    private var cursor: Value?
    /// From where a later run goes on; nil before the first batch.
    private(set) var token: Document?

    /// A read behind this time sees all that the stream has told of. A new stream's token is a tick ahead of it.
    private(set) var readTime: Timestamp?

    init(_ server: any CommandRunner, after token: Document?) { (self.server, self.token) = (server, token) }

    /// The time up to which changes were read. A token begins with it: `82`, and a timestamp in 16 digits.
    var time: Timestamp? {
        guard let text = token?["_data"]?.stringValue, text.hasPrefix("82"),
            let bits = UInt64(text.dropFirst(2).prefix(16), radix: 16)
        else { return nil }
        return Timestamp(seconds: UInt32(bits >> 32), increment: UInt32(truncatingIfNeeded: bits))
    }

    /// - Parameter milliseconds: how long to wait for an event.
    func next(waiting milliseconds: Int) async throws -> Batch {
        let reply: Document
        do { reply = try await server.retrying { try await ask(waiting: milliseconds) } } catch let error as QueryError
            where error.code == .changeStreamHistoryLost
        {
            throw TransferError(
                "MongoDB's oplog has lost changes since the migration stopped: drop what was copied, and begin "
                    + "anew with --restart")
        }
        var batch = Batch()
        for event in reply.batch {
            batch.count += 1
            if let id = event["documentKey"]?.asDocument?["_id"], let uuid = event["collectionUUID"]?.asBinary {
                batch.documents[uuid, default: []].append((id, event["operationType"]))
                // A view has changed.
                if event["ns"]?.asDocument?["coll"] == "system.views" { batch.touchesCatalog = true }
            } else {
                batch.touchesCatalog = true
            }
        }
        token = reply["cursor"]?.asDocument?["postBatchResumeToken"]?.asDocument?.compacted() ?? token
        guard let time else { throw TransferError("the source's change stream is not MongoDB's") }
        readTime = reply["operationTime"]?.asTimestamp.map { $0.rawValue < time.rawValue ? $0 : time }
        return batch
    }

    private func ask(waiting milliseconds: Int) async throws -> Document {
        let reply: Document
        // Taken, so that the stream is opened anew after a failure.
        if let id = cursor.take() {
            reply = try await server.runOnce(
                ["getMore": id, "collection": "$cmd.aggregate", "batchSize": 10_000, "maxTimeMS": Value(milliseconds)],
                in: "admin")
        } else {
            var options: Document = [
                "allChangesForCluster": true, "showExpandedEvents": true, "showSystemEvents": true,
            ]
            if let token { options.append("startAfter", .document(token)) }
            let shape: Value = ["operationType": 1, "ns": 1, "collectionUUID": 1, "documentKey._id": 1]
            reply = try await server.run(
                [
                    "aggregate": 1, "pipeline": [["$changeStream": .document(options)], ["$project": shape]],
                    "cursor": [:],
                ],
                in: "admin")
        }
        cursor = reply["cursor"]?.asDocument?["id"].flatMap { $0.isTruthy ? $0 : Value?.none }
        return reply
    }
}
