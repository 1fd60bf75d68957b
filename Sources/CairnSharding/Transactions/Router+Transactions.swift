import CairnBSON
import CairnQuery
import CairnSecurity

// The commands of a transaction up to its commit, as the drivers' specification of transactions has them. All of a
// session's come to one router. Any error aborts the transaction.
extension Router {
    /// For so long a session's last transaction is remembered after its beginning. Later the groups are asked.
    private static let memoryNanoseconds: UInt64 = 180_000_000_000
    private static let sessionsMax = 100_000
    private static let createdMax = 100
    /// A group that has not heard of an abort by then finds out by the transaction's lifetime.
    private static let abortNanoseconds: UInt64 = 2_000_000_000

    /// Carries out a command that says `autocommit`, `startTransaction` or `readConcern: snapshot`.
    func runIsolated(_ command: ClientCommand) async -> Document {
        guard command.isInTransaction else {
            do { return try await runAtSnapshot(command) } catch { return Router.errorReply(error) }
        }
        let isEnd = command.name == "commitTransaction" || command.name == "abortTransaction"
        let reply: Document
        do throws(QueryError) {
            let id = try Self.transactionID(of: command)
            reply = isEnd ? try await end(id, by: command) : try await runStatement(command, of: id)
        } catch {
            reply = Router.errorReply(error)
        }
        return Self.labelled(reply, isEnd: isEnd)
    }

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

    private static func transactionID(of command: ClientCommand) throws(QueryError) -> SessionStamp {
        guard command.body["autocommit"] == false else {
            throw QueryError(.invalidOptions, "a command of a transaction has to say autocommit: false")
        }
        guard command.body["startTransaction"] != false else {
            throw QueryError(.invalidOptions, "Specifying startTransaction=false is not allowed.")
        }
        guard let id = command.session, id.transactionNumber >= 0 else {
            throw QueryError(.invalidOptions, "'autocommit' field requires a transaction number to also be specified")
        }
        return id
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
        if level > .first, level < .safeguards { return mixed }
        if let begun = transactions[mixed.session], begun.id == mixed, begun.isOwn(command) { return mixed }
        return SessionStamp(session: owner.session(id), transactionNumber: number)
    }

    /// The transaction of that number; nil when the router knows none so new.
    ///
    /// - Throws: code 13 when the session is another user's, 225 when it has gone on to a later number.
    func transaction(_ id: SessionStamp, of command: ClientCommand) throws(QueryError) -> RouterTransaction? {
        guard let last = transactions[id.session] else { return nil }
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
    func endTransaction(before write: ClientCommand) async throws(QueryError) {
        guard !transactions.isEmpty, let id = write.session, let open = transactions[id.session], open.isOpen else {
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

    private func runStatement(_ command: ClientCommand, of id: SessionStamp) async throws(QueryError) -> Document {
        let transaction =
            command.body["startTransaction"] == nil
            ? try transaction(id, of: command) : try await begin(id, with: command)
        guard let transaction else { throw Self.unknown(id) }
        try await takeTurn(of: transaction)
        defer { transaction.state.isBusy = false }
        guard transaction.isOpen else { throw transaction.refusal }
        var reply: Document
        do throws(QueryError) {
            let limits = try context(of: command, try Self.checkStatement(command)).timeAlone
            if command.body["startTransaction"] != nil, transaction.state.snapshot == nil,
                !options.defects.contains(.skipReadBarrier)
            {
                transaction.state.acknowledged = try await barrier.pass(limits)
            }
            var statement = command
            // The number is the transaction's. Each write gets one of the router's, as if its client had given none.
            statement.session = nil
            statement.context.transaction = transaction
            if limits.limit != nil { statement.deadline = limits.deadline }
            switch await runSingle(statement) {
            case .reply(let whole)?: reply = whole
            case .startOver(let again)?: reply = await carryOut(again, in: transaction)
            case nil: reply = await carryOut(statement, in: transaction)
            }
            if let cursor = reply["cursor"]?.asDocument?["id"]?.int64Exactly, cursor != 0, command.name != "getMore" {
                transaction.state.cursors.append(cursor)
            }
            if !transaction.state.missing.isEmpty, reply["ok"]?.isTruthy == true, transaction.isOpen {
                try await confirmMissing(in: transaction, limits)
            }
        } catch {
            reply = Router.reply(to: command, failingWith: error, isRetryable: false)
        }
        let hasFailed =
            reply["ok"]?.isTruthy != true || reply["writeErrors"] != nil || reply["nErrors"]?.isTruthy == true
        guard hasFailed else {
            // It may have been aborted meanwhile, by its lifetime or by `killSessions`.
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
            reply = Router.errorReply(failure)
        }
        await abort(transaction, because: "a command of it has failed")
        return reply
    }

    /// Waits until no other command of the transaction is being carried out, which drivers see to.
    func takeTurn(of transaction: RouterTransaction) async throws(QueryError) {
        let end = clock.nanoseconds + options.commandNanoseconds
        while transaction.state.isBusy {
            guard clock.nanoseconds < end else { throw QueryError(.hostUnreachable, "the session is still in use") }
            await sleep(nanoseconds: 2_000_000)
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
        let snapshot = try await prepareSnapshot(for: concern)
        guard try transaction(id, of: command) == nil else {
            throw QueryError(
                .conflictingOperationInProgress,
                "txnNumber \(id.transactionNumber) has begun a transaction in this session before")
        }
        let former = transactions[id.session]
        guard former != nil || transactions.count < Self.sessionsMax else {
            throw QueryError(ErrorCode(261), "\(Self.sessionsMax) sessions have had transactions here in three minutes")
        }
        let transaction = RouterTransaction(
            id, isSerializable: concern.level == "linearizable", began: clock.nanoseconds,
            session: command.body["lsid"]?.asDocument?["id"]?.compacted().asBinary, account: command.account)
        transaction.state.snapshot = snapshot
        transactions[id.session] = transaction
        if let session = transaction.session { openSessions.insert(session) }
        transactionCounts.started += 1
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

    // MARK: - Collections

    /// Notes a collection that only the transaction has until it commits.
    func keep(_ descriptor: CollectionDescriptor, in transaction: RouterTransaction) throws(QueryError) {
        var created = transaction.state.created.filter { $0.id != descriptor.id }
        guard created.count < Self.createdMax else {
            throw QueryError(.transactionTooLarge, "a transaction may make \(Self.createdMax) collections")
        }
        created.append(descriptor)
        transaction.state.created = created
    }

    /// That a collection is not there is something that a transaction has read, and no group of it knows. So the
    /// catalog is read once more at the snapshot, and validates that read with a serializable commit.
    ///
    /// - Throws: code 246 when the snapshot has the collection.
    private func confirmMissing(in transaction: RouterTransaction, _ context: CommandContext) async throws(QueryError) {
        let missing = transaction.state.missing
        // The snapshot is left to a group that has data, which knows best how new it has to be.
        guard transaction.state.snapshot != nil || missing.count > Self.createdMax else { return }
        transaction.state.missing = []
        for namespace in missing { try await requireAbsent(namespace, in: transaction, context) }
    }

    // MARK: - Aborts

    /// Ends a transaction that no group was asked to commit, and returns once its locks are free.
    func abort(_ transaction: RouterTransaction, because reason: String) async {
        let questions = beginAbort(transaction, because: reason)
        _ = await caller.ask(questions, CommandContext(deadline: clock.nanoseconds + Self.abortNanoseconds))
    }

    /// - Returns: what tells the groups.
    private func beginAbort(_ transaction: RouterTransaction, because reason: String) -> [Question] {
        if transaction.isOpen { close(transaction, as: .aborted(reason: reason)) }
        return transaction.participants.map { Question(.outcome, of: transaction.id, to: $0) }
    }

    /// Notes how a transaction has ended, and lets go of what the router has of it.
    func close(_ transaction: RouterTransaction, as phase: RouterTransaction.Phase) {
        let state = transaction.state
        if transaction.isOpen, let session = transaction.session { openSessions.remove(session) }
        (transaction.state.phase, transaction.state.cursors, transaction.state.created) = (phase, [], [])
        if case .committed = phase { transactionCounts.committed += 1 } else { transactionCounts.aborted += 1 }
        if !state.cursors.isEmpty { closeAtGroups(state.cursors.compactMap { cursors.remove($0) }) }
        for made in state.created {
            if case .committed = phase {
                shardMap.remember(made, as: Namespace(trusted: made.database, made.name))
                continue
            }
            for group in made.groups {
                caller.tell(Question(group, GroupRequest(.dropCollection, collection: made.id, epoch: made.epoch)))
            }
        }
    }

    /// Aborts the open transactions of sessions that have ended, or with nil those of all.
    package func abortTransactions(ofSessions ids: [Binary]?, where isMeant: (Name?) -> Bool) {
        let ended = ids.map(Set.init)
        abortAll(because: "its session was ended") { transaction in
            isMeant(transaction.account?.name) && ended.map { transaction.session.map($0.contains) == true } ?? true
        }
    }

    /// Aborts those that were begun with an account that does not hold any more.
    func abortTransactions(where isVoid: (Account) -> Bool) {
        abortAll(because: "its user has lost a right") { $0.account.map(isVoid) == true }
    }

    /// Aborts those that have been open for too long, and forgets old ones.
    func expireTransactions() {
        let (now, lifetime) = (clock.nanoseconds, options.transactionNanoseconds)
        abortAll(because: "it was open for more than \(lifetime / 1_000_000_000) seconds") { $0.began + lifetime < now }
        for (session, old) in transactions where old.began + Self.memoryNanoseconds < now {
            transactions[session] = nil
        }
    }

    /// Tells the groups that the open ones still have their router. Without that a node's death would leave its
    /// transactions' locks for their whole lifetime.
    func keepTransactions() {
        var open: [GroupID: [SessionStamp]] = [:]
        for transaction in transactions.values where transaction.isOpen {
            for group in transaction.state.workspaces.keys { open[group, default: []].append(transaction.id) }
        }
        for (group, ids) in open.sorted(by: { $0.key < $1.key }) {
            let body = KeepBody(ids.sorted()).document
            caller.tell(Question(group, GroupRequest(.keepTransactions, collection: .system, body: body)))
        }
    }

    private func abortAll(because reason: String, where isMeant: (RouterTransaction) -> Bool) {
        let meant = transactions.values.filter { $0.isOpen && isMeant($0) }.sorted { $0.id < $1.id }
        clock.forEachInTurns(meant.flatMap { beginAbort($0, because: reason) }, caller.tell)
    }

    // MARK: - Reports

    /// The transactions that have not ended, in the shape of `$currentOp` with `idleSessions`.
    package func openTransactions(host: String) async -> [Document] {
        await clock.compactMapInTurns(Array(transactions.values)) { transaction in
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

    /// Nil outside a transaction, also for a retryable write.
    var transactionNumber: Int64? { isInTransaction ? body["txnNumber"]?.int64Exactly : nil }

    /// Whether it reads at a snapshot, in a transaction or outside.
    var isIsolated: Bool { isInTransaction || body["readConcern"]?.asDocument?["level"] == "snapshot" }
}

extension Question {
    init(_ operation: GroupOperation, of id: SessionStamp, to group: GroupID, body: Document = Document()) {
        self.init(group, GroupRequest(operation, collection: .system, body: body))
        request.transaction = TransactionMark(id)
    }
}
