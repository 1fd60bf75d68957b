import CairnBSON
import CairnBase
import CairnProtocol

/// A command's `readConcern`, once the server has checked its types.
struct ReadConcern {
    let level: String?
    let after: Timestamp?
    let at: Timestamp?

    init(_ command: Document) {
        let fields = command["readConcern"]?.asDocument ?? Document()
        level = fields["level"]?.stringValue
        after = if case .timestamp(let time)? = fields["afterClusterTime"] { time } else { nil }
        at = if case .timestamp(let time)? = fields["atClusterTime"] { time } else { nil }
    }
}

/// Takes the snapshots of transactions, of snapshot reads and of pipelines that join, and keeps the last two readable.
final class Snapshots: RouterPart {
    let caller: GroupCaller
    private let barrier: ReadBarrier
    private var open = OpenSnapshots()

    init(_ caller: GroupCaller) { (self.caller, barrier) = (caller, ReadBarrier(caller)) }

    /// What all groups have acknowledged by now; see ``ReadBarrier``.
    func acknowledged(_ context: CommandContext) async throws(QueryError) -> Acknowledged {
        try await barrier.pass(context)
    }

    /// `$$CLUSTER_TIME`: at or after all that any group has acknowledged.
    func clusterTime(_ context: CommandContext) async throws(QueryError) -> Timestamp {
        let acknowledged = try await barrier.pass(context).versions
        let silent = layout.groups.map(\.id).filter { acknowledged[$0] == nil }.map { ($0, CollectionID.system) }
        let promised = try await caller.highestPromise(of: silent, context.deadlineOnly)
        let version = max(acknowledged.values.max() ?? .zero, promised, caller.time, caller.wallVersion)
        caller.hear(version)
        return Timestamp(version)
    }

    /// Sees to it that the snapshot of a command can be had, and is no older than its client wants.
    ///
    /// - Returns: the snapshot, if the client names it.
    func prepare(for concern: ReadConcern) async throws(QueryError) -> Version? {
        if caller.level == .first { try await caller.require(.aboveFirst, for: "transactions and snapshot reads") }
        for time in [concern.after, concern.at].compactMap(\.self) where !caller.hear(Version(time)) {
            throw QueryError(
                .invalidOptions, "the readConcern names a time, \(time.seconds), that is far ahead of this node's clock"
            )
        }
        return concern.at.map(Version.init)
    }

    /// `find`, `aggregate` or `distinct` with the read concern `snapshot`.
    func run(_ command: ClientCommand, by carryOut: (ClientCommand, RouterTransaction?) async -> Document)
        async throws(QueryError) -> Document
    {
        // Drivers say it again for a cursor, which has its snapshot.
        if command.name == "getMore" || command.name == "killCursors" { return await carryOut(command, nil) }
        guard ["find", "aggregate", "distinct"].contains(command.name), command.body["tailable"]?.isTruthy != true
        else { throw QueryError(.invalidOptions, "read concern level snapshot is not supported for this command") }
        let named = try await prepare(for: ReadConcern(command.body))
        guard let specification = command.declaration?.specification else { return await carryOut(command, nil) }
        let limits = try caller.context(of: command, specification).deadlineOnly
        let reading = try await beginReading(at: named, limits)
        var command = command
        command.deadline = limits.deadline
        var reply = await carryOut(command, reading)
        guard reply["ok"]?.isTruthy == true else { return reply }
        let snapshot = reading.state.snapshot ?? max(caller.time, caller.wallVersion)
        reading.state.snapshot = snapshot
        if named == nil {
            // A collection that is dropped from now on must be in the catalog at the snapshot, for the session's next
            // reads. They cannot do without the catalog, and this one can.
            let body = PromiseBody(atLeast: snapshot).document
            _ = await caller.ask(
                GroupCall(.meta, GroupRequest(.promiseReadVersion, collection: .system, body: body)),
                limits.ending(by: clock.nanoseconds + 1_000_000_000))
        }
        guard let cursor = reply["cursor"]?.asDocument else {
            return reply.appending("atClusterTime", .timestamp(Timestamp(snapshot)))
        }
        reply.set("cursor", .document(cursor.appending("atClusterTime", .timestamp(Timestamp(snapshot)))))
        return reply
    }

    /// A read of several collections at one version.
    ///
    /// - Parameter snapshot: nil for one that has all that is acknowledged by now.
    private func beginReading(
        at snapshot: Version? = nil, _ context: CommandContext
    ) async throws(QueryError) -> RouterTransaction {
        let reading = RouterTransaction(readingAt: snapshot, began: clock.nanoseconds)
        if snapshot == nil { reading.state.acknowledged = try await barrier.pass(context) }
        open.add(reading)
        return reading
    }

    /// The snapshot for a pipeline that joins collections at the router; nil when its command has one.
    func forJoins(_ context: CommandContext) async throws(QueryError) -> RouterTransaction? {
        guard context.transaction == nil, context.readVersion == nil, await caller.isAt(.aboveFirst) else { return nil }
        return try await beginReading(context)
    }

    /// Has all replicas keep the snapshots that are about to outlast the history.
    func tick() { keep(open.due(now: clock.nanoseconds)) }

    /// Has all replicas keep these versions for the time of a lease.
    func keep(_ versions: [Version]) {
        guard !versions.isEmpty, caller.level >= .safeguards else { return }
        let request = GroupRequest(.keepSnapshots, collection: .system, body: SnapshotsBody(versions).document)
        let calls = layout.groups.flatMap { group in group.voters.map { GroupCall(group.id, request, at: $0) } }
        clock.forEachYielding(calls, caller.tell)
    }
}
