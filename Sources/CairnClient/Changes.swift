public import CairnBSON
import CairnRouter

/// A place in the order of all changes. Keep it with what was made of the changes, and go on from it later.
public struct ResumeToken: Hashable, Comparable, Sendable, Codable, LosslessStringConvertible {
    /// The `_data` of a driver's token.
    public let description: String

    public init(_ description: String) { self.description = description }

    public init(from decoder: any Decoder) throws { description = try String(from: decoder) }

    public func encode(to encoder: any Encoder) throws { try description.encode(to: encoder) }

    public static func < (left: Self, right: Self) -> Bool { left.description < right.description }

    init?(_ token: Value?) {
        guard let text = token?.asDocument?["_data"]?.stringValue else { return nil }
        description = text
    }
}

/// One event of a change stream.
public struct Change<Element: Sendable>: Sendable {
    public enum Operation: Sendable {
        case insert(Element)
        case replace(Element)
        /// - Parameter document: nil unless ``ChangeOptions/fullDocument`` asks for it, and when it is gone by now.
        case update(document: Element?, updatedFields: Document, removedFields: [String])
        case delete
        /// What was watched is dropped or renamed. The stream ends here.
        case invalidate
        /// A drop, a rename, or another change of the catalog, by its `operationType`.
        case other(String)
    }

    public let operation: Operation
    /// A stream that resumes after it gives the next event.
    public let token: ResumeToken
    /// The `_id` of the document, if it is about one.
    public var id: Value? { event["documentKey"]?.asDocument?["_id"] }
    /// The document before the change, where ``ChangeOptions/fullDocumentBeforeChange`` asks for it.
    public let before: Element?
    /// All of it, as MongoDB's drivers get it.
    public let event: Document

    init(_ event: Document, token: ResumeToken, decode: (Document) throws -> Element) throws {
        (self.event, self.token) = (event, token)
        before = try event["fullDocumentBeforeChange"]?.asDocument.map(decode)
        let document = try event["fullDocument"]?.asDocument.map(decode)
        let description = event["updateDescription"]?.asDocument
        operation =
            switch (event["operationType"]?.stringValue ?? "", document) {
            case ("insert", let document?): .insert(document)
            case ("replace", let document?): .replace(document)
            case ("update", _):
                .update(
                    document: document, updatedFields: description?["updatedFields"]?.asDocument ?? Document(),
                    removedFields: description?["removedFields"]?.asArray?.compactMap(\.stringValue) ?? [])
            case ("delete", _): .delete
            case ("invalidate", _): .invalidate
            case (let type, _): .other(type)
            }
    }
}

/// What a change stream is to give, by MongoDB's names.
public struct ChangeOptions: Sendable {
    public enum FullDocument: String, Sendable {
        /// The document as it is when the event is read.
        case updateLookup
        /// As the update left it, if the collection has `changeStreamPreAndPostImages`.
        case whenAvailable
        /// The same, and an error if it has not.
        case required
    }

    public enum BeforeChange: String, Sendable {
        case whenAvailable, required
    }

    /// Stages that each event passes, such as `$match`.
    public var pipeline: [Document]
    public var fullDocument: FullDocument?
    public var fullDocumentBeforeChange: BeforeChange?
    public var showsExpandedEvents: Bool
    /// Where it begins when there is no token; nil for the present.
    public var startTime: Timestamp?
    /// For how long it tries to go on while the cluster is out of reach.
    public var patience: Duration

    public init(
        pipeline: [Document] = [], fullDocument: FullDocument? = nil, fullDocumentBeforeChange: BeforeChange? = nil,
        showsExpandedEvents: Bool = false, startTime: Timestamp? = nil, patience: Duration = .seconds(120)
    ) {
        self.pipeline = pipeline
        self.fullDocument = fullDocument
        self.fullDocumentBeforeChange = fullDocumentBeforeChange
        self.showsExpandedEvents = showsExpandedEvents
        self.startTime = startTime
        self.patience = patience
    }
}

/// Changes as they come, each once and in order. It goes on by itself when nodes fail.
///
/// Without a token or a time it begins with the first call of `next`; ``opened()`` fixes that moment earlier. It ends
/// after an `invalidate`, and when its task is cancelled.
public struct Changes<Element: Sendable>: AsyncSequence, Sendable {
    public typealias Failure = ClientError

    fileprivate let client: CairnClient
    /// Nil for the cluster.
    fileprivate let database: String?
    /// Nil for a database.
    fileprivate let collection: String?
    fileprivate let options: ChangeOptions
    fileprivate let decode: @Sendable (Document) throws -> Element
    /// After which it begins.
    public fileprivate(set) var token: ResumeToken?

    public func makeAsyncIterator() -> Iterator { Iterator(self) }

    /// The same with a token: it has all that is written after this returns.
    public func opened() async throws(ClientError) -> Changes {
        let iterator = Iterator(self)
        try await iterator.fetch(isolation: #isolation)
        var opened = self
        opened.token = iterator.token
        return opened
    }

    public final class Iterator: AsyncIteratorProtocol {
        public typealias Failure = ClientError

        private let changes: Changes
        private var cursor: Int64?
        private var batch: ArraySlice<Document> = []
        private var tokenAfterBatch: ResumeToken?
        /// From where a new stream would go on. It moves on while nothing happens, too.
        public private(set) var token: ResumeToken?

        fileprivate init(_ changes: Changes) { (self.changes, token) = (changes, changes.token) }

        deinit {
            guard let cursor, cursor != 0 else { return }
            let command: Document = ["killCursors": changes.cursorName, "cursors": [.int64(cursor)]]
            Task { [changes] in try? await changes.client.run(command, in: changes.database ?? "admin") }
        }

        public func next() async throws(ClientError) -> Change<Element>? { try await next(isolation: nil) }

        public func next(isolation actor: isolated (any Actor)?) async throws(ClientError) -> Change<Element>? {
            while batch.isEmpty {
                guard cursor != 0, !Task.isCancelled else { return nil }
                do { try await fetch(isolation: actor) } catch {
                    if Task.isCancelled { return nil } else { throw error }
                }
            }
            let event = batch.removeFirst()
            guard let own = ResumeToken(event["_id"]) else {
                throw ClientError(.malformedAnswer, "an event has no token", reply: event)
            }
            token = batch.isEmpty ? tokenAfterBatch ?? own : own
            do { return try Change(event, token: own, decode: changes.decode) } catch {
                throw ClientError(.coding, "a document is no \(Element.self): \(error)", reply: event)
            }
        }

        /// Gets the next batch, from a new cursor if the last one is lost.
        fileprivate func fetch(isolation actor: isolated (any Actor)?) async throws(ClientError) {
            var resuming: RetryState?
            while true {
                let command: Document =
                    cursor.map { ["getMore": .int64($0), "collection": changes.cursorName] }
                    ?? changes.command(after: token)
                do throws(ClientError) {
                    return try take(try await changes.client.run(command, in: changes.database ?? "admin"))
                } catch {
                    cursor = nil
                    // The patience runs from the first failure.
                    var retry =
                        resuming
                        ?? RetryState(timeout: changes.options.patience, backoff: .constant(.milliseconds(100)))
                    guard error.allowsResuming, await retry.backOff() else { throw error }
                    resuming = retry
                }
            }
        }

        private func take(_ reply: Document) throws(ClientError) {
            guard let body = reply["cursor"]?.asDocument,
                let events = (body["nextBatch"] ?? body["firstBatch"])?.asArray
            else { throw ClientError(.malformedAnswer, "an answer without a cursor", reply: reply) }
            cursor = body["id"]?.int64Exactly ?? 0
            batch = events.compactMap(\.asDocument)[...]
            tokenAfterBatch = ResumeToken(body["postBatchResumeToken"])
            if batch.isEmpty { token = tokenAfterBatch ?? token }
        }
    }

    private var cursorName: Value { .text(collection ?? "$cmd.aggregate") }

    private func command(after token: ResumeToken?) -> Document {
        var stage = Document()
        if database == nil { stage.append("allChangesForCluster", true) }
        if let mode = options.fullDocument { stage.append("fullDocument", .text(mode.rawValue)) }
        if let mode = options.fullDocumentBeforeChange {
            stage.append("fullDocumentBeforeChange", .text(mode.rawValue))
        }
        if options.showsExpandedEvents { stage.append("showExpandedEvents", true) }
        if let token {
            stage.append("startAfter", ["_data": .text(token.description)])
        } else if let time = options.startTime {
            stage.append("startAtOperationTime", .timestamp(time))
        }
        let stages = [["$changeStream": .document(stage)]] + options.pipeline
        return [
            "aggregate": collection.map(Value.text) ?? 1, "pipeline": .array(BSONArray(stages.map(Value.document))),
            "cursor": [:],
        ]
    }
}

extension ClientError {
    /// Whether a new stream may get on where this one has not.
    fileprivate var allowsResuming: Bool {
        guard let serverCode else { return code == .unreachable }
        return ErrorCode(serverCode).resumesStream || serverCode == ErrorCode.cursorNotFound.rawValue
    }
}

extension Collection {
    /// What happens to its documents: `for try await change in stones.changes(resumingAfter: token)`.
    ///
    /// It throws `serverCode` 286 when the token is older than the changes that the cluster keeps.
    public func changes(resumingAfter token: ResumeToken? = nil, _ options: ChangeOptions = .init()) -> Changes<Element>
    {
        Changes(client: client, database: database, collection: name, options: options, decode: decode, token: token)
    }
}

extension ClientDatabase {
    /// What happens in all its collections.
    public func changes(resumingAfter token: ResumeToken? = nil, _ options: ChangeOptions = .init()) -> Changes<
        Document
    > {
        Changes(client: client, database: name, collection: nil, options: options, decode: { $0 }, token: token)
    }
}

extension CairnClient {
    /// What happens in all databases.
    public func changes(resumingAfter token: ResumeToken? = nil, _ options: ChangeOptions = .init()) -> Changes<
        Document
    > {
        Changes(client: self, database: nil, collection: nil, options: options, decode: { $0 }, token: token)
    }
}
