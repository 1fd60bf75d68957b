import CairnBSON
import CairnQuery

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

extension Level {
    /// A cluster is at the first level only from its start until its nodes have met. Until then groups take no
    /// transactions and record no changes.
    static let aboveFirst = Level(rawValue: first.rawValue + 1)
}

// Times that clients name, and reads at one of them outside transactions.
extension Router {
    /// How long a command waits for a new cluster to find its level.
    private static let levelPatienceNanoseconds: UInt64 = 5_000_000_000

    /// The cluster's level, as the router's owner knows it.
    public var level: Level {
        get { caller.level }
        set { caller.level = newValue }
    }

    /// The newest version that groups or clients have told this router of. What it writes from now on is newer.
    public var time: Version { caller.time }

    /// Takes in a client's `$clusterTime`, unless it is too far ahead to be true.
    package func hear(_ time: Timestamp) { caller.hear(Version(time)) }

    /// - Throws: code 115 when the cluster does not rise to that level soon.
    func require(_ needed: Level, for what: String) async throws(QueryError) {
        let end = clock.nanoseconds + Self.levelPatienceNanoseconds
        while await !isAt(needed) {
            guard clock.nanoseconds < end else {
                throw QueryError(
                    .commandNotSupported,
                    "\(what) need a higher cluster level, and this router knows of level \(level): upgrade all nodes, "
                        + "and leave node.level out")
            }
            await sleep(nanoseconds: askForLevel == nil ? 20_000_000 : 200_000_000)
        }
    }

    /// Whether the cluster has that level by now.
    func isAt(_ needed: Level) async -> Bool {
        if level < needed { await askForLevel?() }
        return level >= needed
    }

    /// Sees to it that the snapshot of a command can be had, and is no older than its client wants.
    ///
    /// - Returns: the snapshot, if the client names it.
    func prepareSnapshot(for concern: ReadConcern) async throws(QueryError) -> Version? {
        if level == .first { try await require(.aboveFirst, for: "transactions and snapshot reads") }
        for time in [concern.after, concern.at].compactMap(\.self) where !caller.hear(Version(time)) {
            throw QueryError(
                .invalidOptions, "the readConcern names a time, \(time.seconds), that is far ahead of this node's clock"
            )
        }
        return concern.at.map(Version.init)
    }

    /// `find`, `aggregate` or `distinct` with the read concern `snapshot`.
    func runAtSnapshot(_ command: ClientCommand) async throws(QueryError) -> Document {
        // Drivers say it again for a cursor, which has its snapshot.
        if command.name == "getMore" || command.name == "killCursors" { return await carryOut(command, in: nil) }
        guard ["find", "aggregate", "distinct"].contains(command.name), command.body["tailable"]?.isTruthy != true
        else { throw QueryError(.invalidOptions, "read concern level snapshot is not supported for this command") }
        let named = try await prepareSnapshot(for: ReadConcern(command.body))
        guard let specification = command.declaration?.specification else { return await carryOut(command, in: nil) }
        let limits = try context(of: command, specification).timeAlone
        let reading = try await beginReading(at: named, limits)
        var command = command
        command.deadline = limits.deadline
        var reply = await carryOut(command, in: reading)
        guard reply["ok"]?.isTruthy == true else { return reply }
        let now = VersionClock.version(milliseconds: UInt64(clamping: clock.wallMilliseconds))
        let snapshot = reading.state.snapshot ?? max(time, now)
        reading.state.snapshot = snapshot
        if named == nil {
            // A collection that is dropped from now on must be in the catalog at the snapshot, for the session's next
            // reads. They cannot do without the catalog, and this one can.
            let body = PromiseBody(atLeast: snapshot).document
            _ = await caller.ask(
                Question(.meta, GroupRequest(.promiseReadVersion, collection: .system, body: body)),
                jointStep(of: limits))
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
    func beginReading(
        at snapshot: Version? = nil, _ context: CommandContext
    ) async throws(QueryError) -> RouterTransaction {
        let reading = RouterTransaction(readingAt: snapshot, began: clock.nanoseconds)
        if snapshot == nil { reading.state.acknowledged = try await barrier.pass(context) }
        snapshots.add(reading)
        return reading
    }

    /// The snapshot for a pipeline that joins collections at the router; nil when its command has one.
    func snapshotForJoins(_ context: CommandContext) async throws(QueryError) -> RouterTransaction? {
        guard context.transaction == nil, context.readVersion == nil, await isAt(.aboveFirst) else { return nil }
        return try await beginReading(context)
    }

    /// Has all replicas keep the snapshots that are about to outlast the history.
    func keepSnapshots() {
        let versions = snapshots.due(now: clock.nanoseconds)
        guard !versions.isEmpty, level >= .safeguards else { return }
        let request = GroupRequest(.keepSnapshots, collection: .system, body: SnapshotsBody(versions).document)
        let questions = layout.groups.flatMap { group in group.voters.map { Question(group.id, request, at: $0) } }
        clock.forEachInTurns(questions, caller.tell)
    }

    /// Reads the catalog at a snapshot, which else is read as it is now.
    ///
    /// - Throws: code 246 when the name had a collection then.
    func requireAbsent(
        _ namespace: Namespace, in transaction: RouterTransaction, _ context: CommandContext
    ) async throws(QueryError) {
        guard !transaction.state.absent.contains(namespace) else { return }
        let catalog = CatalogCollections.collections
        let body = FindBody(filter: ["ns": .text(namespace.description)], first: 1).document
        let request = GroupRequest(.find, collection: catalog.id, epoch: catalog.epoch, body: body)
        let question = Question(.meta, request, catalog)
        let answer = await caller.ask([question], marking: [0], as: transaction, context.timeAlone)
        guard try answer[0].result.reply().documents.isEmpty else {
            transaction.state.transientFailure = .snapshotUnavailable(namespace.description)
            throw .snapshotUnavailable(namespace.description)
        }
        transaction.state.absent.insert(namespace)
    }

    /// The version from which a collection that gets a name now holds what the name stands for.
    ///
    /// Only the groups know it: their versions may be further ahead than this router believes, and a snapshot between
    /// the two would have a part of the documents.
    ///
    /// - Parameter collections: That collection and, if it is a copy, its original.
    func renamingVersion(
        of collections: [CollectionDescriptor], _ context: CommandContext
    ) async throws(QueryError) -> Version {
        let places = collections.flatMap { collection in collection.groups.map { ($0, collection.id) } }
        return try await caller.highestPromise(of: places, context)
    }
}
