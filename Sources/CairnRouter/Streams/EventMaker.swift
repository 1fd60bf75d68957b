import CairnProtocol
import CairnBSON
import CairnQuery

/// Makes of changes what one stream's client gets. It keeps nothing between calls, and runs on any thread.
struct EventMaker: Sendable {
    struct Made: Sendable {
        var events: [(token: ResumeToken, document: Document)] = []
        /// Up to where the changes are dealt with.
        var read: ResumeToken
        /// What the next change has led to.
        var failure: QueryError?
    }

    /// Bytes of events after which it stops.
    private static let bytesMax = 1 << 20

    let options: StreamOptions
    let pipeline: Pipeline
    /// False while a stream may be resumed on a node that cannot read those.
    let hasTimesInTokens: Bool
    /// What the pipeline begins with.
    private let filter: Filter
    /// Whether that may depend on a document that has to be looked up.
    private let filtersDocuments: Bool

    init(_ options: StreamOptions, _ pipeline: Pipeline, level: Level) throws(QueryError) {
        (self.options, self.pipeline) = (options, pipeline)
        // A node may hear of the level after its client has. Tokens without a time would sort before the last one.
        hasTimesInTokens = level >= .safeguards || options.startHasTime
        let leading = try pipeline.leading().filter
        // An expression may draw lots, so it is asked once.
        filter = leading.hasExpression ? .all : leading
        filtersDocuments = Self.namesDocument(leading.source)
    }

    private static func namesDocument(_ filter: Document) -> Bool {
        filter.contains { condition in
            guard ["$and", "$or", "$nor"].contains(condition.name.string) else {
                return condition.name.string.hasPrefix("fullDocument") || condition.name.string.hasPrefix("$")
            }
            return (condition.value.asArray ?? []).contains { $0.asDocument.map(namesDocument) ?? true }
        }
    }

    /// Whether the client may hear of a change in its scope. It is true also where that takes a closer look.
    func mayWant(_ change: Change) -> Bool {
        if change.kind.isExpanded, !options.shape.isExpanded { return false }
        if change.invalidates(options.scope) || filtersDocuments && change.needsLookup(options.shape) { return true }
        return (try? filter.matches(change.event(options.shape))) ?? true
    }

    /// - Parameter documents: for those that need a lookup and may be wanted, by their places.
    func make(of changes: [Change], documents: [Int: Document], after token: ResumeToken) -> Made {
        var made = Made(read: token)
        let executor = pipeline.isEmpty ? nil : pipeline.makeExecutor()
        var bytes = 0
        for (place, change) in changes.enumerated() {
            guard bytes < Self.bytesMax else { break }
            let isEnd = change.invalidates(options.scope)
            var events: [(token: ResumeToken, document: Document)] = []
            do throws(QueryError) {
                try WorkMeter.count(4 + change.event.byteCount / 256)
                let whole = ResumeToken(change.position, ResumeToken.whole)
                if whole > token, change.origin.scopes.contains(options.scope), mayWant(change) {
                    var event = try change.event(options.shape)
                    if change.needsLookup(options.shape) {
                        event.append("fullDocument", documents[place].map(Value.document) ?? .null)
                    }
                    events += try pass(event, whole, through: executor)
                }
                if isEnd {
                    let last = ResumeToken(change.position, ResumeToken.invalidate)
                    if last > token { events += try pass(change.invalidation, last, through: executor) }
                }
            } catch {
                made.failure = error
                break
            }
            made.events += events.filter { $0.token > token }
            bytes += events.reduce(0) { $0 + $1.document.byteCount }
            made.read = ResumeToken(change.position)
            if isEnd, ResumeToken(change.position, ResumeToken.invalidate) > token {
                made.read = ResumeToken(change.position, ResumeToken.invalidate)
                break
            }
        }
        return made
    }

    private func pass(_ event: Document, _ token: ResumeToken, through executor: PipelineExecutor?)
        throws(QueryError) -> [(token: ResumeToken, document: Document)]
    {
        let event = hasTimesInTokens ? event : event.replacing("_id", with: .document(token.document(withTime: false)))
        var result = event
        if let executor {
            executor.feed(event)
            guard case .document(let shaped) = try executor.poll() else { return [] }
            guard shaped["_id"] == event["_id"] else {
                throw QueryError(
                    .changeStreamFatalError,
                    "the pipeline has changed an event's _id, which is its resume token: leave that field as it is")
            }
            result = shaped
        }
        guard result.byteCount > Pipeline.answerBytesMax else { return [(token, result)] }
        guard options.splitsLargeEvents else {
            // No error after which drivers resume: they would meet the same event for ever.
            throw Self.tooLarge(result, "leave fields out with $project, or end with $changeStreamSplitLargeEvent")
        }
        return try split(result, token)
    }

    /// By top-level fields, in as few fragments as their order allows.
    private func split(_ event: Document, _ token: ResumeToken) throws(QueryError)
        -> [(token: ResumeToken, document: Document)]
    {
        let room = Pipeline.answerBytesMax - 1_024
        var fragments: [[Document.Element]] = [[]]
        var bytes = 0
        for field in event where field.name != "_id" {
            guard field.bytes.count <= room else { throw Self.tooLarge(event, "its \(field.name) alone is") }
            if bytes + field.bytes.count > room { (fragments, bytes) = (fragments + [[]], 0) }
            fragments[fragments.count - 1].append(field)
            bytes += field.bytes.count
        }
        return fragments.enumerated().map { index, fields in
            let part = index + 1 == fragments.count ? token : ResumeToken(token.position, UInt16(index + 1))
            var builder = DocumentBuilder()
            builder.append("_id", part.document(withTime: hasTimesInTokens))
            let numbers: Document = ["fragment": .int32(Int32(index + 1)), "of": .int32(Int32(fragments.count))]
            builder.append("splitEvent", numbers)
            for field in fields { builder.append(element: field) }
            return (part, builder.finish())
        }
    }

    private static func tooLarge(_ event: Document, _ advice: String) -> QueryError {
        QueryError(.bsonObjectTooLarge, "an event of \(event.byteCount) bytes is larger than 16 MiB: \(advice)")
    }
}
