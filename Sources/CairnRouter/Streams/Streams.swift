import CairnBSON
import CairnBase
import CairnProtocol
import CairnQuery

/// Opens change streams, which share one ``ChangeHub``.
package final class Streams: CatalogClient {
    let catalog: Catalog
    private let cursors: Cursors
    private let pipelines: Pipelines
    private let hub: ChangeHub

    init(_ catalog: Catalog, _ cursors: Cursors, _ pipelines: Pipelines) {
        (self.catalog, self.cursors, self.pipelines) = (catalog, cursors, pipelines)
        hub = ChangeHub(catalog.caller, catalog.clock, catalog.options, groups: catalog.layout.dataGroups)
    }

    func tick() { hub.tick() }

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
        let pipeline = try await pipelines.parse(rest, collation, context)
        let maker = try await work.offloadIfLong(reading: rest.stages.byteCount, context) {
            [level = caller.level] () throws(QueryError) in
            try EventMaker(options, pipeline, level: level)
        }
        try await caller.require(.aboveFirst, for: "change streams")
        let (audience, start) = try await join(options, for: context)
        let cursor = RouterCursor(cursors, namespace: options.namespace)
        try cursors.keep(cursor)
        let stream = ChangeStream(id: cursor.id, hub, pipelines, maker: maker, audience: audience, after: start)
        cursor.changes = stream
        return Reply.cursor(
            id: cursor.id, namespace: cursor.namespace, batch: [], isFirst: true, token: stream.token)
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
            let replies = try await caller.ask(groups.map { GroupCall($0, request) }, caller.step(of: command))
                .replies()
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
            let entry = try await store.entry(try Namespace(parsing: scope.description), caller.step(of: command))
            try entry?.descriptor.refuseView()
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
            start = ResumeToken(ChangePosition(after: try await present(of: audience, caller.step(of: command))))
        }
        if let failure = audience.failure { throw failure }
        return (audience, start)
    }

    /// A version after all that was acknowledged, and before all that will be.
    private func present(of audience: Audience, _ context: CommandContext) async throws(QueryError) -> Version {
        let groups = [.meta] + audience.groups.sorted()
        let promised = try await caller.agreedVersions(of: groups, for: .system, context)
        let version = max(promised.max() ?? .zero, audience.since?.version ?? .zero)
        let request = GroupRequest(
            .promiseReadVersion, collection: .system, body: PromiseBody(atLeast: version).document)
        _ = try await caller.ask(groups.map { GroupCall($0, request) }, context).replies()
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
        let end = min(last, caller.time)
        while feed.position < ChangePosition(after: end) {
            let progress = Awaited<Void>()
            feed.onProgress = { [weak feed] in
                feed?.onProgress = {}
                progress.set(())
            }
            feed.advance(to: end)
            guard await progress.result(isInterruptible: true) != nil else { throw .interruption }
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
            let calls = steps.map {
                GroupCall($0.group, GroupRequest(.backfill, collection: .system, body: $0.body))
            }
            let replies = try await caller.ask(calls, caller.step(of: command)).replies()
            steps = zip(steps, replies).filter { BackfillBody($1.body).resume != nil }.map { ($0.group, $1.body) }
        }
    }

    /// How many streams are open, and how far the slowest is behind.
    package var counts: (open: Int, lagMilliseconds: UInt64) {
        let streams = hub.audiences.values.flatMap(\.streams.values)
        return (streams.count, streams.map(\.lagMilliseconds).max() ?? 0)
    }
}

extension ErrorCode {
    /// Whether a driver is to open a stream anew after this error.
    package var resumesStream: Bool {
        [6, 7, 63, 89, 91, 133, 150, 189, 234, 262, 9001, 10_107, 11_600, 11_602, 13_388, 13_435, 13_436]
            .contains(rawValue)
    }
}
