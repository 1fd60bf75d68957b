import CairnBSON
import CairnQuery

// How a change stream is opened, and what its commands answer.
extension Router {
    /// `aggregate` that begins with `$changeStream`. Its first batch is empty, and its token says where it begins.
    func watch(
        _ command: ClientCommand, _ arguments: AggregateArguments, _ collation: Collation?
    ) async throws(QueryError) -> Document {
        let context = command.context
        guard context.clientsTransaction == nil else {
            throw QueryError(.operationNotSupportedInTransaction, "$changeStream cannot be used in a transaction")
        }
        guard ReadConcern(command.body).level ?? "majority" == "majority" else {
            throw QueryError(.invalidOptions, "$changeStream cannot run with a readConcern other than 'majority'")
        }
        let options = try StreamOptions(command, stages: arguments.stages)
        var rest = arguments
        rest.stages = options.stages
        let pipeline = try await parse(rest, collation, context)
        let maker = try await hereOrApart(reading: rest.stages.byteCount, context) { () throws(QueryError) in
            try EventMaker(options, pipeline)
        }
        try await require(.aboveFirst, for: "change streams")
        let (audience, start) = try await join(options, for: context)
        try makeRoomForCursor()
        let id = cursors.newID(random: random)
        let cursor = try RouterCursor(id: id, namespace: options.namespace, router: self, streams: [])
        let stream = ChangeStream(id: id, router: self, maker: maker, audience: audience, after: start)
        cursor.changes = stream
        cursors.insert(cursor)
        return Self.cursorReply(
            id: id, namespace: cursor.namespace, batch: [], isFirst: true, token: stream.token.document)
    }

    /// Sees to it that all changes in a stream's scope can be read from where it begins.
    private func join(_ options: StreamOptions, for command: CommandContext) async throws(QueryError)
        -> (Audience, ResumeToken)
    {
        let scope = options.scope
        let (audience, begun): (Audience, [GroupID: Version])
        if let known = hub.audiences[scope], known.since != nil, options.start == nil {
            (audience, begun) = (known, [:])
        } else {
            let groups = [.meta] + layout.dataGroups
            let request = GroupRequest(.record, collection: .system, body: RecordBody([scope]).document)
            let replies = try await caller.ask(groups.map { Question($0, request) }, step(of: command)).replies()
                .map { RecordReply($0.body) }
            if let start = options.start, let lost = replies.map(\.lost).max(), start.position.completed < lost {
                throw .historyLost(lost)
            }
            begun = Dictionary(uniqueKeysWithValues: zip(groups, replies.map { $0.since.first ?? .max }))
            audience = hub.audience(of: scope, recordedSince: begun.values.max() ?? .zero)
        }
        audience.joining += 1
        defer { audience.joining -= 1 }
        var groups = layout.dataGroups
        if scope.isCollection {
            let entry = try await catalogEntry(try Namespace(parsing: scope.description), step(of: command))
            if let entry { try Self.refuseView(entry.descriptor) }
            groups = entry.map { $0.descriptor.groups + $0.restore.map(\.group) }?.filter { $0 != Chunk.nobody } ?? []
        }
        hub.begin(audience, in: groups)
        let start: ResumeToken
        if let given = options.start {
            start = given
            try await fill(scope, since: start.position.completed, begun, for: command)
            // What was filled in has passed by the hub.
            if let last = begun.values.max(), last > start.position.completed {
                audience.since = audience.since.map { max($0, ChangePosition(after: last)) }
            }
        } else {
            start = ResumeToken(ChangePosition(after: try await present(of: audience, step(of: command))))
        }
        if let failure = audience.failure { throw failure }
        return (audience, start)
    }

    /// A version after all that was acknowledged, and before all that will be.
    private func present(of audience: Audience, _ context: CommandContext) async throws(QueryError) -> Version {
        let groups = [.meta] + audience.groups.sorted()
        let promised = try await agreedVersions(of: groups, for: .system, context)
        let version = max(promised.max() ?? .zero, audience.since?.version ?? .zero)
        let request = GroupRequest(
            .promiseReadVersion, collection: .system, body: PromiseBody(atLeast: version).document)
        _ = try await caller.ask(groups.map { Question($0, request) }, context).replies()
        return version
    }

    /// Has the groups whose recording began after a version fill in the time between, from their tablets' history.
    private func fill(
        _ scope: WatchScope, since: Version, _ begun: [GroupID: Version], for command: CommandContext
    ) async throws(QueryError) {
        guard let last = begun.values.max(), last > since else { return }
        guard begun[.meta] ?? .max <= since else { throw .unrecorded(scope, "the cluster had no change streams then") }
        // Of what was dropped or renamed no history is left under that name.
        let feed = ChangeFeed(caller, clock, groups: [], scopes: nil, after: ChangePosition(after: since), waits: false)
        let end = min(last, time)
        while feed.position < ChangePosition(after: end) {
            let progress = Awaited<Void>()
            feed.onProgress = { [weak feed] in
                feed?.onProgress = {}
                progress.set(())
            }
            feed.advance(to: end)
            guard await progress.result(isInterruptible: true) != nil else { throw Self.interrupted }
            if let failure = feed.failure { throw failure }
            let moved = feed.take().first {
                ($0.kind == .drop || $0.kind == .rename) && $0.origin.scopes.contains(scope)
                    && $0.position.version <= last
            }
            if let moved { throw .unrecorded(scope, "\(moved.origin.namespace) was dropped or renamed since") }
        }
        let first = BackfillBody(scope, since: since, resume: nil).document
        var steps = begun.filter { $0.value > since }.keys.sorted().map { (group: $0, body: first) }
        while !steps.isEmpty {
            try command.checkInterruption()
            let questions = steps.map {
                Question($0.group, GroupRequest(.backfill, collection: .system, body: $0.body))
            }
            let replies = try await caller.ask(questions, step(of: command)).replies()
            steps = zip(steps, replies).filter { BackfillBody($1.body).resume != nil }.map { ($0.group, $1.body) }
        }
    }

    /// The documents that changes were about, as they are now, by the changes' numbers; nil when they are too large.
    func documents(
        of changes: [(number: Int, change: Change)], _ context: CommandContext
    ) async throws(QueryError) -> [Int: Document]? {
        var found: [Int: Document] = [:]
        let collections = Dictionary(grouping: changes, by: \.change.origin.namespace)
        for (namespace, changes) in collections.sorted(by: { $0.value[0].number < $1.value[0].number }) {
            guard try await catalogued(namespace, context)?.isView == false else { continue }
            let keys = changes.map { $0.change.event["documentKey"]?.asDocument ?? Document() }
            let filter: Document = ["_id": ["$in": .array(BSONArray(keys.compactMap { $0["_id"] }))]]
            let question = MergeExecution.Question(
                number: 0, collection: namespace.collection, pipeline: [["$match": .document(filter)]], variables: [:],
                collation: ["locale": "simple"], takesPieces: false)
            guard let documents = try await documents(for: question, in: namespace.database, depth: 1, context) else {
                return nil
            }
            let byKey = Dictionary(documents.map { (["_id": $0["_id"] ?? .null] as Document, $0) }) { first, _ in first
            }
            for (key, change) in zip(keys, changes) { found[change.number] = byKey[key] }
        }
        return found
    }

    /// Whether a driver is to open a stream anew after this error.
    package static func isResumable(_ code: ErrorCode) -> Bool {
        [6, 7, 63, 89, 91, 133, 150, 189, 234, 262, 9001, 10_107, 11_600, 11_602, 13_388, 13_435, 13_436]
            .contains(code.rawValue)
    }

    /// How many streams are open, and how far the slowest is behind.
    package var streamCounts: (open: Int, lagMilliseconds: UInt64) {
        let streams = hub.audiences.values.flatMap(\.streams.values)
        return (streams.count, streams.map(\.lagMilliseconds).max() ?? 0)
    }
}
