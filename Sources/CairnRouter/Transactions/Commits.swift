import CairnQuery
import CairnBSON
import CairnBase
import CairnDefects
import CairnProtocol

/// Commits transactions, and finds out what has become of those whose routers are gone.
///
/// A commit is one round: all groups are asked at once, and when all have staged their writes, it has happened. No
/// router decides anything that another could not work out from the groups, so none has to survive.
package struct Commits: RouterPart {
    let caller: GroupCaller
    let transactions: Transactions

    /// `commitTransaction` or `abortTransaction`.
    func end(_ command: ClientCommand) async throws(QueryError) -> Document {
        let id = try command.transactionID()
        try command.declaration?.specification.check(database: command.database)
        let isCommit = command.name == "commitTransaction"
        let limit = try command.body.count("maxTimeMS").flatMap { $0 > 0 ? UInt64($0) * 1_000_000 : nil }
        let context = CommandContext(deadline: clock.nanoseconds + (limit ?? options.commandNanoseconds))
        let isCommitted: Bool
        do throws(QueryError) {
            if let transaction = try transactions.transaction(id, of: command) {
                if !isCommit, transaction.isOpen {
                    await transactions.abort(transaction, because: "its client has asked for that")
                    return Reply.done
                }
                if isCommit { try await commit(transaction, context) }
                guard case .committed = transaction.state.phase else { throw transaction.refusal }
                if isCommit { return caller.dating(Reply.done, changedAt: transaction.state.committedAt) }
                isCommitted = true
            } else {
                // The transaction was begun at another router. What has not been committed from there, never will be.
                let named = command.body["recoveryToken"]?.asDocument?["groups"]?.groups ?? []
                try await caller.require(.aboveFirst, for: "transactions and snapshot reads")
                // Drivers keep no token for a replica set, and one may be of the cluster that this was restored from.
                isCommitted =
                    !named.isEmpty && named.allSatisfy { layout.dataGroups.contains($0) || $0 == .meta }
                    ? try await settle(id, among: Set(named), context) : try await settleAmongAll(id, context)
            }
        } catch  where error.code == .hostUnreachable && limit != nil {
            throw QueryError(.maxTimeMSExpired, "operation exceeded time limit: \(error.message)")
        }
        guard isCommitted != isCommit else { return Reply.done }
        throw isCommitted
            ? QueryError(.transactionCommitted, "Transaction \(id.transactionNumber) has been committed.")
            : QueryError(.noSuchTransaction, "Transaction \(id.transactionNumber) has been aborted.")
    }

    /// Returns once the transaction is committed or aborted.
    ///
    /// - Throws: why a group has refused it; code 6 when its outcome is not known.
    private func commit(_ transaction: RouterTransaction, _ context: CommandContext) async throws(QueryError) {
        try await transactions.acquire(transaction)
        defer { transaction.state.isBusy = false }
        if transaction.isOpen {
            do { try await prepareCommit(of: transaction, context) } catch {
                await transactions.abort(transaction, because: error.message)
                throw error
            }
        }
        guard case .committing = transaction.state.phase else { return }
        let (id, groups) = (transaction.id, transaction.participants)
        let body = CommitBody(participants: groups, wallMilliseconds: clock.wallMilliseconds).document
        let calls = groups.map { group in
            var call = GroupCall(.commit, of: id, to: group, body: body)
            call.request.transaction = transaction.mark(for: group)
            return call
        }
        let results = await caller.ask(calls, context)
        var outcomes = results.map { (try? $0.get()).flatMap { OutcomeReply($0.body).outcome } }
        if options.defects.contains(.commitWithoutAllGroups) { outcomes.removeAll { $0 == nil || $0 == .aborted } }
        let isCommitted: Bool
        if let decided = TransactionOutcome.decided(by: outcomes) {
            isCommitted = publish(decided, of: id, to: groups)
            // One group commits in an entry, whose version is its answer's time.
            if case .committed(let version) = decided {
                transaction.state.committedAt = version ?? (try? results[0].get().time)
            }
        } else {
            // An error does not say that an earlier try has staged nothing.
            isCommitted = try await settle(id, among: Set(groups), context)
        }
        transactions.close(
            transaction, as: isCommitted ? .committed : .aborted(reason: "a group has lost its part of it"))
        guard !isCommitted else { return }
        for case .failure(.error(let refusal)) in results { throw refusal }
    }

    /// Makes the catalog a participant if the transaction has made collections. One that has only read is done here.
    private func prepareCommit(of transaction: RouterTransaction, _ context: CommandContext) async throws(QueryError) {
        let created = transaction.state.created
        if !created.isEmpty {
            let catalog = CatalogCollections.collections
            let stamp = caller.takeSession()
            defer { caller.giveBack(stamp) }
            let entries = created.map { CatalogEntry($0, since: clock.wallMilliseconds).document }
            let request = GroupRequest(
                .insert, collection: catalog.id, epoch: catalog.epoch, session: stamp, documents: entries)
            let answer = await caller.ask([GroupCall(.meta, request, catalog)], marking: [0], as: transaction, context)
            do throws(QueryError) {
                if let error = WriteReply(try answer[0].result.reply().body).firstError { throw error }
            } catch {
                throw QueryError(.writeConflict, "a collection of the transaction cannot be made: \(error.message)")
            }
        }
        guard transaction.isOpen else { throw transaction.refusal }
        guard !transaction.state.hasWrites else {
            if let session = transaction.session { transactions.openSessions.remove(session) }
            return transaction.state.phase = .committing
        }
        transactions.close(transaction, as: .committed)
        for group in transaction.participants { caller.tell(GroupCall(.outcome, of: transaction.id, to: group)) }
    }

    /// Tells the groups what has been decided. Nobody waits for that but who meets the writes.
    ///
    /// - Returns: whether it is committed.
    private func publish(_ outcome: TransactionOutcome, of id: SessionStamp, to groups: [GroupID]) -> Bool {
        if outcome == .committed(nil) { return true }
        let version: Version? = if case .committed(let version) = outcome { version } else { nil }
        if let version { caller.hear(version) }
        let body = FinishBody(committedAt: version).document
        for group in groups { caller.tell(GroupCall(.finish, of: id, to: group, body: body)) }
        return version != nil
    }

    /// Finds out what has become of a transaction, aborts it unless all its groups have staged it, and has it finished.
    ///
    /// - Returns: whether it is committed.
    /// - Throws: code 6 when a group does not answer on which that depends.
    private func settle(_ id: SessionStamp, among known: Set<GroupID>, _ context: CommandContext)
        async throws(QueryError)
        -> Bool
    {
        var groups = known.sorted()
        while true {
            let results = await caller.ask(groups.map { GroupCall(.outcome, of: id, to: $0) }, context)
            let replies = results.map { (try? $0.get()).map { OutcomeReply($0.body) } }
            // The commit has named them all. A client's token may be older than that, or made up.
            if let named = replies.lazy.compactMap({ $0?.participants }).first(where: { !$0.isEmpty }), named != groups
            {
                guard groups == known.sorted() else {
                    throw QueryError(.internalError, "groups name other participants")
                }
                groups = named
                continue
            }
            if let decided = TransactionOutcome.decided(by: replies.map { $0?.outcome }) {
                return publish(decided, of: id, to: groups)
            }
            guard replies.allSatisfy({ $0 != nil }), clock.nanoseconds < context.deadline else {
                throw Self.unknownOutcome
            }
            // A large transaction is still being staged.
            await caller.sleep(nanoseconds: 20_000_000)
        }
    }

    /// The same where nothing says which groups it has used. That one group knows nothing of it tells nothing then.
    private func settleAmongAll(_ id: SessionStamp, _ context: CommandContext) async throws(QueryError) -> Bool {
        let results = await caller.ask(layout.groups.map { GroupCall(.outcome, of: id, to: $0.id) }, context)
        let replies = results.compactMap { (try? $0.get()).map { OutcomeReply($0.body) } }
        if let named = replies.lazy.map(\.participants).first(where: { !$0.isEmpty }) {
            return try await settle(id, among: Set(named), context)
        }
        if replies.contains(where: { $0.outcome == .committed(nil) }) { return true }
        guard replies.count == results.count else { throw Self.unknownOutcome }
        return false
    }

    private static let unknownOutcome = QueryError(
        .hostUnreachable, "the outcome of the transaction is not known: a group does not answer")

    // MARK: - Transaction recovery

    private static let recoveryNanoseconds: UInt64 = 3_000_000_000

    /// Transaction recovery for a group's leader: finishes its overdue transactions, and lets it forget the finished
    /// ones. What fails comes up again at a later tick.
    package func recover(_ needed: TransactionRecovery, for group: GroupID) async {
        if !needed.overdue.isEmpty { await finish(overdue: needed.overdue) }
        if !needed.participants.isEmpty { await forgetFinished(in: group, participants: needed.participants) }
    }

    private func finish(overdue: [(id: SessionStamp, participants: [GroupID])]) async {
        let context = CommandContext(deadline: clock.nanoseconds + Self.recoveryNanoseconds)
        // All at once, so that one whose group is down holds up no other.
        let calls = overdue.flatMap { id, groups in groups.map { GroupCall(.outcome, of: id, to: $0) } }
        var results = await caller.ask(calls, context)[...]
        for (id, groups) in overdue {
            let outcomes = results.prefix(groups.count).map {
                (try? $0.get()).flatMap { OutcomeReply($0.body).outcome }
            }
            results.removeFirst(groups.count)
            if let decided = TransactionOutcome.decided(by: outcomes) { _ = publish(decided, of: id, to: groups) }
        }
    }

    /// Lets a group forget the transactions that these participants have finished too.
    private func forgetFinished(in group: GroupID, participants: [GroupID]) async {
        let context = CommandContext(deadline: clock.nanoseconds + Self.recoveryNanoseconds)
        let results = await caller.ask(
            participants.map { GroupCall($0, GroupRequest(.stagedHorizon, collection: .system)) }, context)
        let horizons = zip(participants, results).compactMap { group, result in
            (try? PromiseReply(result.get().body).promised()).map { (group, $0) }
        }
        let request = GroupRequest(.forgetFinished, collection: .system, body: ForgetBody(horizons: horizons).document)
        while (try? await caller.ask(GroupCall(group, request), caller.ownStep).get())?.body["more"]?.isTruthy == true {
        }
    }
}

extension RoutedCommand {
    package static let transactions = [
        ending("commitTransaction", "commits the session's transaction"),
        ending("abortTransaction", "aborts the session's transaction"),
    ]

    private static func ending(_ name: String, _ help: String) -> RoutedCommand {
        RoutedCommand(
            CommandSpecification(
                [DeclaredField(name), DeclaredField("recoveryToken", .object)], help: help, effect: .writes,
                access: .anyUser, traits: [.stable, .adminOnly, .transactional])
        ) { (_, _) throws(QueryError) in
            // Within one, `Commits.end` carries it out.
            throw QueryError(.commandFailed, "\(name) must be run within a transaction")
        }
    }
}
