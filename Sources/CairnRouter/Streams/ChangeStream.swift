import CairnBSON
import CairnProtocol
import CairnQuery
import DequeModule

/// One client's change stream: how far it has come, and where it gets more. Groups keep nothing for it.
///
/// - Note: not `Sendable`; it lives on its router's loop.
final class ChangeStream: CatalogClient {
    /// The changes that one step turns into events.
    private static let changesAtOnce = 500
    private static let bytesAtOnce = 1 << 20
    /// How long a batch may look for past changes, however short the client's wait.
    private static let catchUpNanoseconds: UInt64 = 1_000_000_000

    /// The id of the stream's cursor.
    let id: Int64
    private let hub: ChangeHub
    private let pipelines: Pipelines
    private let maker: EventMaker
    private let audience: Audience
    /// All changes up to here have become events.
    private var read: ResumeToken
    /// The events that the client has not got yet, and the token of the last one that it has got.
    private var events: Deque<(token: ResumeToken, document: Document)> = []
    private var given: ResumeToken
    private var failure: QueryError?
    private var isInvalidated = false
    /// A feed of the stream's own, while the stream is behind the changes that its audience keeps.
    private var feed: ChangeFeed?
    private var fed: ArraySlice<Change> = []
    private var waiter: Awaited<Void>?
    private var waitsUntil: UInt64 = 0
    private var timerAt: UInt64?

    /// How long the next batch may take to have an event in it.
    var patienceNanoseconds: UInt64 = 0
    /// Whether the stream is in the hub's queue.
    var isUnshown = false
    private(set) var isBusy = false

    init(
        id: Int64, _ hub: ChangeHub, _ pipelines: Pipelines, maker: EventMaker, audience: Audience,
        after start: ResumeToken
    ) {
        (self.id, self.hub, self.pipelines, self.maker, self.audience) = (id, hub, pipelines, maker, audience)
        (read, given) = (start, start)
        audience.streams[id] = self
    }

    var catalog: Catalog { pipelines.catalog }
    var scope: WatchScope { audience.scope }
    var isFinished: Bool { isInvalidated && events.isEmpty }
    var isCatchingUp: Bool { feed != nil }
    /// Whether the stream waits for its audience's next change.
    var isWaiting: Bool { waiter != nil && feed == nil }

    private var place: ResumeToken { events.isEmpty ? read : given }

    /// From where the client can go on: `postBatchResumeToken`.
    var token: Document { place.document(withTime: maker.hasTimesInTokens) }

    /// By how much the stream's position is older than the newest change that the router knows.
    var lagMilliseconds: UInt64 {
        let newest = isBehind ? hub.position : audience.changes.last?.position ?? read.position
        let (own, other) = (
            VersionClock.milliseconds(of: place.position.version), VersionClock.milliseconds(of: newest.version)
        )
        return other - min(own, other)
    }

    private var isBehind: Bool { audience.since.map { read.readPosition < $0 } ?? true }

    func close() {
        failure = failure ?? .streamEnded
        audience.streams[id] = nil
        stopCatchingUp()
        hub.forget(self)
        wake()
    }

    func stopCatchingUp() { (feed, fed) = (nil, []) }

    // MARK: - Batches

    func nextBatch(_ size: Int?, _ context: CommandContext) async throws(QueryError) -> [Document] {
        isBusy = true
        defer { (isBusy, waiter) = (false, nil) }
        var sliceBegan = clock.nanoseconds
        let (end, latest) = (
            sliceBegan + patienceNanoseconds, sliceBegan + max(patienceNanoseconds, Self.catchUpNanoseconds)
        )
        var (batch, bytesLeft): ([Document], Int) = ([], options.replyBytesMax)
        while true {
            while let (token, document) = events.first, batch.count < size ?? .max,
                batch.isEmpty || document.byteCount <= bytesLeft
            {
                batch.append(document)
                (given, bytesLeft) = (token, bytesLeft - document.byteCount - 16)
                events.removeFirst()
            }
            guard events.isEmpty, batch.count < size ?? .max, !isInvalidated else { return batch }
            // What came before an error is given first.
            if let failure = failure ?? audience.failure { if batch.isEmpty { throw failure } else { return batch } }
            guard clock.nanoseconds < latest else { return batch }
            try await work.yield(since: &sliceBegan)
            let changes = nextChanges()
            if !changes.isEmpty {
                do { try await makeEvents(of: changes, context) } catch { failure = error }
            } else if isBehind {
                // The hub limits the feeds, so a stream without one polls for a free one.
                let until = feed == nil ? min(latest, clock.nanoseconds + 20_000_000) : latest
                _ = await waiter(until: until).result(isInterruptible: true)
            } else if batch.isEmpty, clock.nanoseconds < end {
                _ = await waiter(until: end).result(isInterruptible: true)
                sliceBegan = clock.nanoseconds
                // The resume token is to be as new as it can be.
                if sliceBegan >= latest, !isBehind { _ = nextChanges() }
            } else {
                return batch
            }
        }
    }

    /// The next buffered changes. If there are none, the stream moves up to its source's position.
    private func nextChanges() -> [Change] {
        if isBehind {
            let changes = ownChanges()
            guard changes.isEmpty, !isBehind else { return changes }
        }
        stopCatchingUp()
        let changes = Self.some(of: audience.changes[audience.index(after: read)...])
        if changes.isEmpty, audience.failure == nil { read = max(read, ResumeToken(hub.position)) }
        return changes
    }

    private func ownChanges() -> [Change] {
        if feed == nil {
            feed = hub.feed(for: self, after: read.readPosition)
            feed?.onProgress = { [weak self] in self?.wake() }
        }
        guard let feed else { return [] }
        fed = fed.drop { ResumeToken($0.position) <= read }
        if fed.isEmpty {
            fed =
                feed.take().filter {
                    ResumeToken($0.position) > read && ($0.origin.scopes.contains(scope) || $0.invalidates(scope))
                }[...]
            feed.advance(to: max(hub.position, audience.since ?? read.position).version)
        }
        if fed.isEmpty { (read, failure) = (max(read, ResumeToken(feed.position)), failure ?? feed.failure) }
        if failure != nil { stopCatchingUp() }
        return Self.some(of: fed)
    }

    private static func some(of changes: some Sequence<Change>) -> [Change] {
        var bytes = 0
        return changes.prefix(changesAtOnce).prefix { change in
            defer { bytes += change.byteCount }
            return bytes < bytesAtOnce
        }
    }

    private func makeEvents(of changes: [Change], _ context: CommandContext) async throws(QueryError) {
        let (maker, token) = (maker, read)
        let (changes, documents) =
            maker.options.shape.after == .updateLookup ? try await lookUp(changes, context) : (changes, [:])
        let made = try await work.offloadIfLong(context) { maker.make(of: changes, documents: documents, after: token) }
        given = token
        events += made.events
        failure = failure ?? made.failure
        isInvalidated = made.read.part == ResumeToken.invalidate && made.read > token
        read = made.read
    }

    /// Reads the documents of updates as they are now, with one query for each collection.
    ///
    /// - Returns: the changes that this was done for, which are fewer when the documents are large.
    private func lookUp(_ all: [Change], _ context: CommandContext) async throws(QueryError)
        -> ([Change], [Int: Document])
    {
        let maker = maker
        let wanted = try await work.offloadIfLong(context) {
            all.indices.filter { all[$0].needsLookup(maker.options.shape) && maker.mayWant(all[$0]) }
        }
        var count = all.count
        while true {
            let changes = wanted.filter { $0 < count }.map { ($0, all[$0]) }
            if let documents = try await documents(of: changes, context.deadlineOnly) {
                return (Array(all.prefix(count)), documents)
            }
            guard count > 1 else { throw QueryError(.exceededMemoryLimit, "there is no memory to look a document up") }
            count /= 2
        }
    }

    /// The documents that changes were about, as they are now, by the changes' numbers; nil when they are too large.
    private func documents(
        of changes: [(number: Int, change: Change)], _ context: CommandContext
    ) async throws(QueryError) -> [Int: Document]? {
        var found: [Int: Document] = [:]
        let collections = Dictionary(grouping: changes, by: \.change.origin.namespace)
        for (namespace, changes) in collections.sorted(by: { $0.value[0].number < $1.value[0].number }) {
            guard try await catalog.lookUp(namespace, context)?.isView == false else { continue }
            let keys = changes.map { $0.change.event["documentKey"]?.asDocument ?? Document() }
            let filter: Document = ["_id": ["$in": .array(BSONArray(keys.compactMap { $0["_id"] }))]]
            let query = MergeExecution.ForeignQuery(
                number: 0, collection: namespace.collection, pipeline: [["$match": .document(filter)]], variables: [:],
                collation: ["locale": "simple"], takesPieces: false)
            let source = JoinSource(pipelines: pipelines, database: namespace.database)
            guard let documents = try await source.documents(for: query, depth: 1, context) else {
                return nil
            }
            let byKey = Dictionary(documents.map { (["_id": $0["_id"] ?? .null] as Document, $0) }) { first, _ in first
            }
            for (key, change) in zip(keys, changes) { found[change.number] = byKey[key] }
        }
        return found
    }

    // MARK: - Waiting

    /// Not `async`: the way into such a function may lead over the loop's queue, and a change could pass meanwhile.
    private func waiter(until end: UInt64) -> Awaited<Void> {
        let new = Awaited<Void>()
        (waiter, waitsUntil) = (new, end)
        if timerAt ?? .max > end { setTimer() }
        return new
    }

    /// Timers cannot be taken back, and most waits end early. So one that comes too soon is set again.
    private func setTimer() {
        let end = waitsUntil
        timerAt = end
        clock.schedule(afterNanoseconds: end - min(end, clock.nanoseconds)) { [weak self] in
            guard let self, timerAt == end else { return }
            timerAt = nil
            if waitsUntil <= end { wake() } else if waiter != nil { setTimer() }
        }
    }

    func wake() { waiter.take()?.set(()) }

    /// Skips the new changes that the stream's filter rejects, and wakes the stream for any other.
    func look(_ meter: WorkMeter) {
        isUnshown = false
        guard isWaiting else { return }
        guard !isBehind else { return wake() }
        let changes = audience.changes
        for index in audience.index(after: read)..<changes.count {
            guard (try? WorkMeter.count(2)) != nil, !maker.mayWant(changes[index]), !meter.isSpent else {
                return wake()
            }
        }
        if let last = changes.last { read = max(read, ResumeToken(last.position)) }
    }
}
