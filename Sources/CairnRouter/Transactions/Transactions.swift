import CairnBSON
import CairnBase
import CairnProtocol
import CairnSecurity

/// Keeps each session's last transaction, and runs its statements up to the commit, as the drivers' specification of
/// transactions has them. All of a session's commands come to one router. Any error aborts the transaction.
package final class Transactions: CatalogClient {
    /// For so long a session's last transaction is remembered after its beginning. Later the groups are asked.
    private static let memoryNanoseconds: UInt64 = 180_000_000_000
    private static let sessionsMax = 100_000
    /// A group that has not heard of an abort by then finds out by the transaction's lifetime.
    private static let abortNanoseconds: UInt64 = 2_000_000_000

    let catalog: Catalog
    private let cursors: Cursors
    private let snapshots: Snapshots
    private var bySession: [SessionStamp: RouterTransaction] = [:]
    package private(set) var counts = TransactionCounts()
    package var openSessions = OpenSessions()

    init(_ catalog: Catalog, _ cursors: Cursors, _ snapshots: Snapshots) {
        (self.catalog, self.cursors, self.snapshots) = (catalog, cursors, snapshots)
    }

    /// A session is its id and its user.
    ///
    /// All routers have to work out the same, or a write that is tried again would act twice. So they keep to the way
    /// of older releases until the cluster's level says that none is left, and a transaction keeps to the way it began.
    /// A cluster has the first level only until its nodes have met.
    func stamp(of command: ClientCommand, by owner: Account) -> SessionStamp? {
        guard let number = command.session?.transactionNumber, let id = command.sessionID.map({ Array($0.data) }),
            let mixed = SessionStamp(session: owner.mixedSession(id), transactionNumber: number)
        else { return nil }
        if caller.level > .first, caller.level < .safeguards { return mixed }
        if let begun = bySession[mixed.session], begun.id == mixed, begun.isOwn(command) { return mixed }
        return SessionStamp(session: owner.session(id), transactionNumber: number)
    }

    /// The transaction of that number; nil when the router knows none so new.
    ///
    /// - Throws: code 13 when the session is another user's, 225 when it has gone on to a later number.
    func transaction(_ id: SessionStamp, of command: ClientCommand) throws(QueryError) -> RouterTransaction? {
        guard let last = bySession[id.session] else { return nil }
        guard last.isOwn(command) else { throw QueryError(.unauthorized, "the session is another user's") }
        let newest = last.state.successor ?? last.id.transactionNumber
        guard newest <= id.transactionNumber else {
            throw QueryError(
                .transactionTooOld,
                "txnNumber \(id.transactionNumber) is less than last txnNumber \(newest) seen in the session")
        }
        return last.id == id ? last : nil
    }

    /// Aborts the open transaction of a session that has gone on to a retryable write.
    ///
    /// - Throws: code 225 when the write's number is older than the transaction's, 217 when it is the same.
    func end(before write: ClientCommand) async throws(QueryError) {
        guard !bySession.isEmpty, let id = write.session, let open = bySession[id.session], open.isOpen else {
            return
        }
        guard try transaction(id, of: write) == nil else {
            throw QueryError(
                .incompleteTransactionHistory, "txnNumber \(id.transactionNumber) is that of an open transaction")
        }
        open.state.successor = id.transactionNumber
        await abort(open, because: "its session has gone on to a later txnNumber")
    }

    static func unknown(_ id: SessionStamp) -> QueryError {
        QueryError(
            .noSuchTransaction,
            "Given transaction number \(id.transactionNumber) does not match any in-progress transactions on this node")
    }

    // MARK: - Statements

    /// - Parameter execute: carries the statement out, in the transaction that its context names.
    func run(_ command: ClientCommand, by execute: (ClientCommand) async -> Document) async throws(QueryError)
        -> Document
    {
        let id = try command.transactionID()
        let transaction =
            command.body["startTransaction"] == nil
            ? try transaction(id, of: command) : try await begin(id, with: command)
        guard let transaction else { throw Self.unknown(id) }
        try await acquire(transaction)
        defer { transaction.state.isBusy = false }
        guard transaction.isOpen else { throw transaction.refusal }
        var reply: Document
        do throws(QueryError) {
            let limits = try caller.context(of: command, try Self.checkStatement(command)).deadlineOnly
            if command.body["startTransaction"] != nil, transaction.state.snapshot == nil,
                !options.defects.contains(.skipReadBarrier)
            {
                transaction.state.acknowledged = try await snapshots.acknowledged(limits)
            }
            var statement = command
            // The number is the transaction's. Each write gets one of the router's, as if its client had given none.
            statement.session = nil
            statement.context.transaction = transaction
            if limits.limit != nil { statement.deadline = limits.deadline }
            reply = await execute(statement)
            if let cursor = reply["cursor"]?.asDocument?["id"]?.int64Exactly, cursor != 0, command.name != "getMore" {
                transaction.state.cursors.append(cursor)
            }
            if !transaction.state.missing.isEmpty, reply["ok"]?.isTruthy == true, transaction.isOpen {
                try await confirmMissing(in: transaction, limits)
            }
        } catch {
            reply = Reply.error(error, of: command, isRetryable: false)
        }
        let hasFailed =
            reply["ok"]?.isTruthy != true || reply["writeErrors"] != nil || reply["nErrors"]?.isTruthy == true
        guard hasFailed else {
            // The transaction may have been aborted meanwhile, by its lifetime or by `killSessions`.
            guard transaction.isOpen else {
                await abort(transaction, because: "")
                throw transaction.refusal
            }
            let groups = transaction.state.hasWrites ? transaction.participants : []
            let isCreating = !transaction.state.created.isEmpty
            return reply.appending("recoveryToken", ["groups": Value(isCreating ? [.meta] + groups : groups)])
        }
        // One statement's conflict is the whole command's, and drivers look for the label there.
        if let failure = transaction.state.transientFailure,
            reply["code"] != .int32(ErrorCode.maxTimeMSExpired.rawValue)
        {
            reply = Reply.error(failure)
        }
        await abort(transaction, because: "a command of it has failed")
        return reply
    }

    /// Waits until no other command of the transaction runs, and marks it busy. Drivers send one at a time.
    func acquire(_ transaction: RouterTransaction) async throws(QueryError) {
        let end = clock.nanoseconds + options.commandNanoseconds
        while transaction.state.isBusy {
            guard clock.nanoseconds < end else { throw QueryError(.hostUnreachable, "the session is still in use") }
            await caller.sleep(nanoseconds: 2_000_000)
        }
        transaction.state.isBusy = true
    }

    private func begin(_ id: SessionStamp, with command: ClientCommand) async throws(QueryError) -> RouterTransaction {
        let concern = ReadConcern(command.body)
        guard concern.level != "available" else {
            throw QueryError(
                .invalidOptions,
                "The first command in a transaction cannot specify a readConcern level other than local, majority, "
                    + "snapshot or linearizable")
        }
        let snapshot = try await snapshots.prepare(for: concern)
        guard try transaction(id, of: command) == nil else {
            throw QueryError(
                .conflictingOperationInProgress,
                "txnNumber \(id.transactionNumber) has begun a transaction in this session before")
        }
        let former = bySession[id.session]
        guard former != nil || bySession.count < Self.sessionsMax else {
            throw QueryError(ErrorCode(261), "\(Self.sessionsMax) sessions have had transactions here in three minutes")
        }
        let transaction = RouterTransaction(
            id, isSerializable: concern.level == "linearizable", began: clock.nanoseconds,
            session: command.body["lsid"]?.asDocument?["id"]?.compacted().asBinary, account: command.account)
        transaction.state.snapshot = snapshot
        bySession[id.session] = transaction
        if let session = transaction.session { openSessions.insert(session) }
        counts.started += 1
        if let former, former.isOpen { await abort(former, because: "its session has begun another") }
        return transaction
    }

    private static func checkStatement(_ command: ClientCommand) throws(QueryError) -> CommandSpecification {
        func refusal(_ what: String) -> QueryError {
            QueryError(.operationNotSupportedInTransaction, "Cannot run \(what) in a multi-document transaction.")
        }
        let body = command.body
        guard let specification = command.declaration?.specification, specification.traits.contains(.transactional)
        else {
            throw refusal("'\(command.name)'")
        }
        if body["writeConcern"] != nil {
            throw QueryError(.invalidOptions, "Cannot set write concern after starting a transaction.")
        }
        if body["readConcern"] != nil, body["startTransaction"] == nil {
            throw QueryError(.invalidOptions, "Only the first command in a transaction may specify a readConcern")
        }
        if command.database == "config" || command.database == "local" {
            throw refusal("a command against the database '\(command.database)'")
        }
        if command.name == "find", body["tailable"]?.isTruthy == true { throw refusal("a tailable cursor") }
        if command.name == "aggregate", body["explain"]?.isTruthy == true { throw refusal("an explain") }
        if command.name == "create", body["viewOn"] != nil || body["capped"]?.isTruthy == true {
            throw refusal("'create' of a view or a capped collection")
        }
        return specification
    }

    /// That a collection is not there is something that a transaction has read, and no group of it knows. So the
    /// catalog is read once more at the snapshot, and validates that read with a serializable commit.
    ///
    /// - Throws: code 246 when the snapshot has the collection.
    private func confirmMissing(in transaction: RouterTransaction, _ context: CommandContext) async throws(QueryError) {
        let missing = transaction.state.missing
        // The snapshot is left to a group that has data, which knows best how new it has to be.
        guard transaction.state.snapshot != nil || missing.count > RouterTransaction.createdMax else { return }
        transaction.state.missing = []
        for namespace in missing { try await catalog.requireAbsent(namespace, in: transaction, context) }
    }

    // MARK: - Aborts

    /// Ends a transaction that no group was asked to commit, and returns once its locks are free.
    func abort(_ transaction: RouterTransaction, because reason: String) async {
        let calls = beginAbort(transaction, because: reason)
        _ = await caller.ask(calls, CommandContext(deadline: clock.nanoseconds + Self.abortNanoseconds))
    }

    /// - Returns: the requests that tell the groups of the abort.
    private func beginAbort(_ transaction: RouterTransaction, because reason: String) -> [GroupCall] {
        if transaction.isOpen { close(transaction, as: .aborted(reason: reason)) }
        return transaction.participants.map { GroupCall(.outcome, of: transaction.id, to: $0) }
    }

    /// Notes how a transaction has ended, and lets go of what the router has of it.
    func close(_ transaction: RouterTransaction, as phase: RouterTransaction.Phase) {
        let state = transaction.state
        if transaction.isOpen, let session = transaction.session { openSessions.remove(session) }
        (transaction.state.phase, transaction.state.cursors, transaction.state.created) = (phase, [], [])
        if case .committed = phase { counts.committed += 1 } else { counts.aborted += 1 }
        if !state.cursors.isEmpty { cursors.close(state.cursors.compactMap(cursors.table.remove)) }
        for made in state.created {
            if case .committed = phase {
                catalog.remember(made)
                continue
            }
            for group in made.groups {
                caller.tell(GroupCall(group, GroupRequest(.dropCollection, collection: made.id, epoch: made.epoch)))
            }
        }
    }

    /// Aborts the open transactions of sessions that have ended, or with nil those of all.
    package func abort(ofSessions ids: [Binary]?, where isMeant: (Name?) -> Bool) {
        let ended = ids.map(Set.init)
        abortAll(because: "its session was ended") { transaction in
            isMeant(transaction.account?.name) && ended.map { transaction.session.map($0.contains) == true } ?? true
        }
    }

    /// Aborts the transactions that have been open for too long, and forgets old ones.
    func tick(lifetime: UInt64) {
        let now = clock.nanoseconds
        abortAll(because: "it was open for more than \(lifetime / 1_000_000_000) seconds") { $0.began + lifetime < now }
        for (session, old) in bySession where old.began + Self.memoryNanoseconds < now {
            bySession[session] = nil
        }
        keepAlive()
    }

    /// Tells the groups that the open transactions still have their router. Without that a node's death would leave its
    /// transactions' locks for their whole lifetime.
    private func keepAlive() {
        var open: [GroupID: [SessionStamp]] = [:]
        for transaction in bySession.values where transaction.isOpen {
            for group in transaction.state.workspaces.keys { open[group, default: []].append(transaction.id) }
        }
        for (group, ids) in open.sorted(by: { $0.key < $1.key }) {
            let body = KeepBody(ids.sorted()).document
            caller.tell(GroupCall(group, GroupRequest(.keepTransactions, collection: .system, body: body)))
        }
    }

    func abortAll(because reason: String, where isMeant: (RouterTransaction) -> Bool) {
        let meant = bySession.values.filter { $0.isOpen && isMeant($0) }.sorted { $0.id < $1.id }
        clock.forEachYielding(meant.flatMap { beginAbort($0, because: reason) }, caller.tell)
    }

    // MARK: - Reports

    /// The transactions that have not ended, in the shape of `$currentOp` with `idleSessions`.
    package func unfinished(host: String) async -> [Document] {
        await clock.compactMapYielding(Array(bySession.values)) { transaction in
            let state = transaction.state
            switch state.phase {
            case .open, .committing: break
            case .committed, .aborted: return nil
            }
            let concern: Document = ["level": transaction.isSerializable ? "linearizable" : "snapshot"]
            let details: Document = [
                "parameters": [
                    "txnNumber": .int64(transaction.id.transactionNumber), "autocommit": false,
                    "readConcern": .document(concern),
                ],
                "id": .text(transaction.id.text), "groups": Value(transaction.participants),
                "globalReadTimestamp": state.snapshot.map { .timestamp(Timestamp($0)) } ?? .null,
                "timeOpenMicros": .int64(Int64((clock.nanoseconds - transaction.began) / 1_000)),
                "isCommitting": .bool(!transaction.isOpen),
            ]
            let lsid: Document = [
                "id": transaction.session.map { .binary($0) } ?? .null,
                "uid": .binary(Binary(Name.digest(of: transaction.account?.name))),
            ]
            let session: Document = [
                "type": "idleSession", "host": .text(host), "desc": "transaction", "active": .bool(state.isBusy),
                "lsid": .document(lsid), "transaction": .document(details),
            ]
            return transaction.account.map { session.appending("effectiveUsers", [$0.name].value(.user)) } ?? session
        }
    }
}

extension ClientCommand {
    var isInTransaction: Bool { body["autocommit"] != nil || body["startTransaction"] != nil }

    func transactionID() throws(QueryError) -> SessionStamp {
        guard body["autocommit"] == false else {
            throw QueryError(.invalidOptions, "a command of a transaction has to say autocommit: false")
        }
        guard body["startTransaction"] != false else {
            throw QueryError(.invalidOptions, "Specifying startTransaction=false is not allowed.")
        }
        guard let id = session, id.transactionNumber >= 0 else {
            throw QueryError(.invalidOptions, "'autocommit' field requires a transaction number to also be specified")
        }
        return id
    }

    /// Nil outside a transaction, also for a retryable write.
    var transactionNumber: Int64? { isInTransaction ? body["txnNumber"]?.int64Exactly : nil }

    /// Whether the command reads at a snapshot, in a transaction or outside.
    var isIsolated: Bool { isInTransaction || body["readConcern"]?.asDocument?["level"] == "snapshot" }
}

extension GroupCall {
    init(_ operation: GroupOperation, of id: SessionStamp, to group: GroupID, body: Document = Document()) {
        self.init(group, GroupRequest(operation, collection: .system, body: body))
        request.transaction = TransactionMark(id)
    }
}
