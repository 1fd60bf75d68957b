import CairnBSON
import CairnBase
import CairnProtocol
public import CairnQuery
import CairnSecurity

// What the node or client that owns a router asks of it besides commands. Each is a part's, and is described there.
extension Router: GroupLeaders {
    // MARK: - The cluster

    public var layout: ClusterLayout { caller.layout }
    public var groupCount: Int { layout.groups.count }

    /// Takes a newer layout; an older one is passed over.
    public func adopt(_ layout: ClusterLayout) { caller.adopt(layout) }

    /// The cluster's level, as the router's owner knows it.
    public var level: Level {
        get { caller.level }
        set { caller.level = newValue }
    }

    package var askForLevel: (() async -> Void)? {
        get { caller.askForLevel }
        set { caller.askForLevel = newValue }
    }

    /// The newest version that groups or clients have told this router of. What it writes from now on is newer.
    public var time: Version { caller.time }

    /// Takes in a client's `$clusterTime`, unless it is too far ahead to be true.
    package func hear(_ time: Timestamp) { caller.hear(Version(time)) }

    public func ask(
        leaderOf group: GroupID, _ request: GroupRequest, deadline: UInt64,
        completion: @escaping (Result<GroupReply, GroupFailure>) -> Void
    ) {
        caller.start(GroupCall(group, request), CommandContext(deadline: deadline), completion: completion)
    }

    package func askOtherNodes(_ requests: [GroupRequest], to purpose: String) async throws(QueryError) {
        try await caller.askOtherNodes(requests, to: purpose)
    }

    // MARK: - The node

    /// What is known to the node that this router serves, if it serves one.
    public var reports: (any NodeReports)? {
        get { statistics.node }
        set { statistics.node = newValue }
    }

    /// Where pipelines and cursors put what does not fit into memory; nil makes that an error.
    public var spill: (any SpillStore)? {
        get { cursors.spill }
        set { cursors.spill = newValue }
    }

    package func matching(_ filter: Document, among documents: [Document]) async throws(QueryError) -> [Document] {
        try await catalog.work.matching(filter, among: documents, caller.ownStep)
    }

    /// Offloads work of a command of the node itself, which has a command's usual time unless it has a limit.
    package func apart<Value: Sendable>(
        until limit: UInt64? = nil, _ work: @escaping @Sendable () throws(QueryError) -> Value
    ) async throws(QueryError) -> Value {
        try await catalog.work.offload(limit.map { CommandContext(deadline: $0, limit: $0) } ?? caller.ownStep, work)
    }

    // MARK: - Cursors and sessions

    /// How many cursors clients hold open.
    public var openCursors: Int { cursors.table.count }
    package var streamCounts: (open: Int, lagMilliseconds: UInt64) { streams.counts }
    package var transactionCounts: TransactionCounts { transactions.counts }

    package var openSessions: OpenSessions {
        get { transactions.openSessions }
        set { transactions.openSessions = newValue }
    }

    /// Has the ids of the cursors say that this router is the one of that loop of its node; see ``place(ofCursor:)``.
    public func numberCursors(ofPlace place: Int) { cursors.table.place = place }

    /// The loop whose router has a cursor, if it is one of this node, by what its id says.
    public static func place(ofCursor id: Int64) -> Int { CursorTable.place(of: id) }

    /// Takes in that a client used a session, for whatever it was: its cursors stay open for its sake.
    public func noteUse(ofSession id: Binary) { cursors.table.noteUse(of: id, now: caller.clock.nanoseconds) }

    package func closeCursorsInTurns(ofSessions ids: [Binary]?, where isMeant: (Account?) -> Bool) async {
        await cursors.close(ofSessions: ids, where: isMeant)
    }

    package func abortTransactions(ofSessions ids: [Binary]?, where isMeant: (Name?) -> Bool) {
        transactions.abort(ofSessions: ids, where: isMeant)
    }

    /// Ends the cursors and transactions that were begun with an account that does not hold any more.
    package func endWork(where isVoid: (Account) -> Bool) {
        transactions.abortAll(because: "its user has lost a right") { $0.account.map(isVoid) == true }
        cursors.close(cursors.table.remove(where: isVoid))
    }

    package func idleCursorsInTurns(host: String) async -> [Document] { await cursors.idle(host: host) }

    package func openTransactions(host: String) async -> [Document] { await transactions.unfinished(host: host) }

    // MARK: - The catalog and the users

    /// How far the index builds have come that commands of this router wait for.
    public var indexBuilds: IndexBuildTable { copier.builds }

    package func home(of namespace: Namespace) -> CollectionHome? { catalog.home(of: namespace) }

    package func collectionNames(patience: UInt64) async throws(QueryError) -> Set<String> {
        try await listings.collectionNames(patience: patience)
    }

    package func read(
        _ known: Directory, patience: UInt64, deadline: UInt64 = .max
    ) async throws(QueryError) -> (Directory, [DirectoryChange]) {
        try await DirectoryStore(catalog: catalog).read(known, patience: patience, deadline: deadline)
    }

    package func store(
        _ change: DirectoryChange, after directory: Directory, deadline: UInt64
    ) async throws(QueryError) -> Bool {
        try await DirectoryStore(catalog: catalog).append(change, after: directory, deadline: deadline)
    }

    // MARK: - Background work

    /// Finishes or undoes what routers began and, being gone, will not finish. Safe to call at any time by any number
    /// of routers; every few seconds by the node that leads the meta group is enough.
    public func resumeCatalogWork() async { await upkeep.run() }

    /// Does the transaction recovery that a group's leader needs other groups for. What fails is asked for again.
    public func run(_ errands: TransactionErrands, for group: GroupID) async {
        await commits.recover(errands, for: group)
    }

    /// Shards a collection that has outgrown its group, while clients use it and without their noticing.
    ///
    /// - Returns: false when it is not to be sharded any more.
    /// - Throws: code 117 when clients were in the way; it may be tried again later.
    public func spread(_ outgrown: CollectionDescriptor) async throws(QueryError) -> Bool {
        try await copier.shard(outgrown)
    }

    /// Replaces indexes by ones of this build's rules while clients use the collection.
    public func rebuild(_ outdated: [IndexID], of collection: CollectionDescriptor) async throws(QueryError) {
        try await indexes.rebuild(outdated, of: collection)
    }

    // MARK: - Replies

    /// `ok: 0` with what went wrong, as drivers expect it.
    public static func errorReply(_ error: QueryError) -> Document { Reply.error(error) }

    package static func isResumable(_ code: ErrorCode) -> Bool { code.resumesStream }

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
