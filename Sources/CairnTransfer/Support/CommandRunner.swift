import CairnBSON
import CairnRouter

/// The way to a database server: a connection, or a node's own router.
package protocol CommandRunner: Sendable {
    typealias Sequences = [(name: String, documents: [Document])]

    /// The whole reply, also one that tells of a failure.
    ///
    /// - Throws: `QueryError` with code 6 when there is none, and the command may or may not have been carried out.
    func reply(to command: Document, sequences: Sequences, in database: String) async throws -> Document
}

extension CommandRunner {
    /// The reply of a command that has succeeded. It is sent again while the server is unreachable or has no leader,
    /// so it has to be idempotent.
    @discardableResult
    package func run(_ command: Document, sequences: Sequences = [], in database: String) async throws -> Document {
        var backoff = Backoff(patience: .seconds(60))
        while true {
            do {
                let reply = try await runOnce(command, sequences: sequences, in: database)
                if let passing = reply.writeErrors.first(where: \.error.isPassing) { throw passing.error }
                return reply
            } catch let error as QueryError where error.isPassing {
                guard try await backoff.wait() else { throw error }
            }
        }
    }

    func runOnce(_ command: Document, sequences: Sequences = [], in database: String) async throws -> Document {
        let reply = try await reply(to: command, sequences: sequences, in: database)
        guard reply["ok"]?.isTruthy == true else { throw QueryError(told: reply) }
        return reply
    }

    /// Gives `body` each batch of the cursor in a reply. A `getMore` cannot be repeated, so its failure ends the walk.
    func drain(cursorIn first: Document, _ body: ([Document]) async throws -> Void) async throws {
        var reply = first
        while let cursor = reply["cursor"]?.asDocument {
            try await body(reply.batch)
            guard let id = cursor["id"], id.isTruthy, let names = cursor["ns"]?.stringValue?.splitAtDots(maxSplits: 1),
                names.count == 2
            else { return }
            reply = try await runOnce(["getMore": id, "collection": .text(String(names[1]))], in: String(names[0]))
        }
    }

    /// All documents of a command's cursor. When that is lost, the command is given again.
    package func documents(of command: Document, in database: String) async throws -> [Document] {
        try await retrying {
            var documents: [Document] = []
            try await drain(cursorIn: try await run(command, in: database)) { documents += $0 }
            return documents
        }
    }

    /// Begins `body` anew when it fails for a reason that passes, such as a lost cursor.
    func retrying<Result>(_ body: () async throws -> Result) async throws -> Result {
        var tries = 1
        while true {
            do { return try await body() } catch let error as QueryError where error.isPassing && tries < 4 {
                tries += 1
            }
        }
    }

    /// What `listCollections` says of one name; nil if nothing has it.
    func listing(of name: Namespace) async throws -> Document? {
        let command: Document = ["listCollections": 1, "filter": ["name": .text(name.collection)]]
        return try await documents(of: command, in: name.database).first
    }
}

extension Document {
    /// The documents of a reply with a cursor.
    var batch: [Document] {
        let cursor = self["cursor"]?.asDocument
        return (cursor?["firstBatch"] ?? cursor?["nextBatch"])?.asArray?.compactMap(\.asDocument) ?? []
    }

    var writeErrors: [(index: Int, error: QueryError)] {
        (self["writeErrors"]?.asArray ?? []).compactMap(\.asDocument).map {
            ($0["index"]?.intExactly ?? 0, QueryError(told: $0))
        }
    }
}

extension QueryError {
    init(told failure: Document) {
        let code = ErrorCode(Int32(truncatingIfNeeded: failure["code"]?.intExactly ?? 1))
        // Past a megabyte of messages a reply has only codes.
        self.init(code, failure["errmsg"]?.stringValue.flatMap { $0.isEmpty ? nil : $0 } ?? code.codeName)
    }

    /// Whether it comes of a failover, a restart or a lost connection.
    var isPassing: Bool { code.resumesStream || code == .cursorNotFound }
}
