import CairnBSON

/// The shapes in which clients are answered.
enum Reply {
    /// `ok: 0` with what went wrong, as drivers expect it.
    ///
    /// - Parameter retryable: whether a driver may send the write again; it then carries the label that drivers look
    ///   for.
    static func error(_ error: QueryError, retryable: Bool = false) -> Document {
        var builder = DocumentBuilder()
        builder.append("ok", .double(0))
        builder.append("errmsg", .text(error.message))
        builder.append("code", .int32(error.code.rawValue))
        builder.append("codeName", .text(error.code.codeName))
        if let details = error.details { builder.append(elementsOf: details) }
        if retryable { builder.append("errorLabels", .array(["RetryableWriteError"])) }
        return builder.finish()
    }

    /// What a client is told when its command has ended with an error.
    ///
    /// - Parameter isRetryable: false where the command's number is that of a transaction.
    static func error(_ error: QueryError, of command: ClientCommand, isRetryable: Bool = true) -> Document {
        if error.code == .hostUnreachable, command.body["maxTimeMS"]?.isTruthy == true,
            command.declaration?.specification.timeLimit != .awaitsData
        {
            return Reply.error(QueryError(.maxTimeMSExpired, "operation exceeded time limit: \(error.message)"))
        }
        // `HostUnreachable` ends the router's own retries. A driver that began anew would double its client's wait.
        let isWorthRetry = error.isRetryable && error.code != .hostUnreachable
        return Reply.error(error, retryable: isRetryable && command.session != nil && isWorthRetry)
    }

    /// A `writeErrors` element for one statement.
    static func writeError(_ index: Int, _ error: QueryError) -> Document {
        var builder = DocumentBuilder()
        builder.append("index", .int32(Int32(index)))
        builder.append("code", .int32(error.code.rawValue))
        if let details = error.details { builder.append(elementsOf: details) }
        builder.append("errmsg", .text(error.message))
        return builder.finish()
    }

    /// The same error under the index that the client knows the statement by.
    static func writeError(_ error: Document, at index: Int) -> Document {
        var builder = DocumentBuilder()
        builder.append("index", .int32(Int32(index)))
        for element in error where element.name != "index" { builder.append(element: element) }
        return builder.finish()
    }

    /// A cursor's first or next batch.
    ///
    /// - Parameter token: from where a change stream can go on after it.
    static func cursor(
        id: Int64, namespace: String, batch: [Document], isFirst: Bool, token: Document? = nil
    ) -> Document {
        var builder = DocumentBuilder(capacity: batch.reduce(256) { $0 + $1.byteCount + 8 })
        builder.appendDocument("cursor") { cursor in
            cursor.appendArray(isFirst ? "firstBatch" : "nextBatch") { array in
                for document in batch { array.append(document) }
            }
            if let token { cursor.append("postBatchResumeToken", token) }
            cursor.append("id", .int64(id))
            cursor.append("ns", namespace)
        }
        builder.append("ok", .double(1))
        return builder.finish()
    }

    static func number(_ count: Int64) -> Value {
        Int32(exactly: count).map(Value.int32) ?? .int64(count)
    }

    static let done: Document = ["ok": 1.0]
}

extension QueryError {
    static let interruption = QueryError(.interrupted, "operation was interrupted")

    /// Whether an error says that the cluster, not the request, was at fault, so that a numbered write may be sent
    /// again.
    var isRetryable: Bool {
        switch code {
        case .hostUnreachable, .networkTimeout, .shutdownInProgress, .primarySteppedDown, .notWritablePrimary: true
        default: false
        }
    }
}

extension Router {
    /// `ok: 0` with what went wrong, for the commands that a node answers itself.
    public static func errorReply(_ error: QueryError) -> Document { Reply.error(error) }

    /// Gives a failed command of a transaction the label by which a driver knows what to repeat.
    package static func labelled(_ reply: Document, isEnd: Bool) -> Document {
        guard reply["errorLabels"] == nil, let number = reply["code"]?.int64Exactly.flatMap(Int32.init(exactly:)) else {
            return reply
        }
        if QueryError.isTransient(ErrorCode(number), isEnd: isEnd) {
            return reply.appending("errorLabels", ["TransientTransactionError"])
        }
        let isUnanswered = isEnd && QueryError.isTransient(ErrorCode(number), isEnd: false)
        return isUnanswered ? reply.appending("errorLabels", ["RetryableWriteError"]) : reply
    }
}
