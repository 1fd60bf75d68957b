import CairnBSON
import Synchronization

/// A filter that outlives the command that gave it: a validator, the filter of a partial index or of the profiler.
///
/// Every replica meets it on its loop, so a long one is parsed only when it is first needed, and under the meter of
/// whoever needs it. `$$NOW` is the time of each use.
package final class StoredFilter: Sendable {
    /// Bytes up to which it is parsed at once.
    package static let shortBytesMax = 4 << 10

    /// Of the use at hand.
    @TaskLocal static var nowMilliseconds: Int64 = 0

    private final class Parsed: Sendable {
        let result: Result<Filter, QueryError>
        let mayAskForTime: Bool

        init(_ result: Result<Filter, QueryError>) {
            self.result = result
            mayAskForTime = (try? result.get().hasExpression) ?? false
        }
    }

    package let source: Document
    private let collation: Collation?
    private let parsed = AtomicLazyReference<Parsed>()
    private let preparing = Mutex(())

    package init(_ source: Document, collation: Collation? = nil) {
        (self.source, self.collation) = (source, collation)
        if source.byteCount <= Self.shortBytesMax { prepare() }
    }

    init(parsed filter: Filter) {
        (source, collation) = (filter.source, nil)
        _ = parsed.storeIfNil(Parsed(.success(filter)))
    }

    /// What is wrong with it, as far as that is known without parsing it now.
    package var knownMistake: QueryError? {
        if case .failure(let error)? = parsed.load()?.result { error } else { nil }
    }

    /// Parses it, however long that takes, or waits for the thread that does. A collection's first writes all come
    /// here at once, and the parsed form has several times the bytes of its source.
    package func prepare() {
        guard parsed.load() == nil else { return }
        preparing.withLock { _ in _ = parsed.load() ?? parse() }
    }

    /// - Throws: what is wrong with it, or what ends the run at hand.
    package func filter() throws(QueryError) -> Filter { try metered().result.get() }

    package func matches(_ document: Document, nowMilliseconds now: Int64) throws(QueryError) -> Bool {
        let parsed = try metered()
        let filter = try parsed.result.get()
        guard parsed.mayAskForTime else { return try filter.matches(document) }
        let outcome = Self.$nowMilliseconds.withValue(now) {
            Result { () throws(QueryError) in try filter.matches(document) }
        }
        return try outcome.get()
    }

    /// The `details` of a failed validation.
    package func failureDetails(for document: Document, nowMilliseconds now: Int64) throws(QueryError) -> Document {
        var context = QueryContext(nowMilliseconds: now)
        context.collation = collation
        let details = try filter().failureDetails(for: document, context: context)
        try WorkMeter.current?.checkEnd()
        return details
    }

    private func metered() throws(QueryError) -> Parsed {
        if let known = parsed.load() { return known }
        try WorkMeter.pass(parsing: source.byteCount)
        // This may be a loop, which must not wait for a thread of low priority.
        return parse()
    }

    private func parse() -> Parsed {
        // Under a meter of its own: that a request has no steps left says nothing about the filter.
        let result = WorkMeter().run {
            Result { () throws(QueryError) in try Filter(parsing: source, context: .outsideCommand(collation)) }
        }
        return parsed.storeIfNil(Parsed(result))
    }
}
