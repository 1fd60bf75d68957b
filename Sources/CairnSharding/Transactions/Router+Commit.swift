import CairnDefects
import CairnBSON
import CairnQuery

// A commit is one round: all groups are asked at once, and when all have staged their writes, it has happened. No
// router decides anything that another could not work out from the groups, so none has to survive.
extension Router {
    /// `commitTransaction` or `abortTransaction`.
    func end(_ id: SessionStamp, by command: ClientCommand) async throws(QueryError) -> Document {
        try command.declaration?.specification.check(database: command.database)
        let isCommit = command.name == "commitTransaction"
        let limit = try command.body.count("maxTimeMS").flatMap { $0 > 0 ? UInt64($0) * 1_000_000 : nil }
        let context = CommandContext(deadline: clock.nanoseconds + (limit ?? options.commandNanoseconds))
        let isCommitted: Bool
        do throws(QueryError) {
            if let transaction = try transaction(id, of: command) {
                if !isCommit, transaction.isOpen {
                    await abort(transaction, because: "its client has asked for that")
                    return Router.done
                }
                if isCommit { try await commit(transaction, context) }
                guard case .committed = transaction.state.phase else { throw transaction.refusal }
                if isCommit { return reply(Router.done, changedAt: transaction.state.committedAt) }
                isCommitted = true
            } else {
                // It was begun at another router. What has not been committed from there, never will be.
                let groups = command.body["recoveryToken"]?.asDocument?["groups"]?.groups ?? []
                guard !groups.isEmpty, groups.allSatisfy({ layout.dataGroups.contains($0) || $0 == .meta }) else {
                    throw Self.unknown(id)
                }
                _ = try await prepareSnapshot(for: ReadConcern(Document()))
                isCommitted = try await settle(id, among: Set(groups), context)
            }
        } catch  where error.code == .hostUnreachable && limit != nil {
            throw QueryError(.maxTimeMSExpired, "operation exceeded time limit: \(error.message)")
        }
        guard isCommitted != isCommit else { return Router.done }
        throw isCommitted
            ? QueryError(.transactionCommitted, "Transaction \(id.transactionNumber) has been committed.")
            : QueryError(.noSuchTransaction, "Transaction \(id.transactionNumber) has been aborted.")
    }

    /// Returns once it has ended, one way or the other.
    ///
    /// - Throws: why a group has refused it; code 6 when its outcome is not known.
    private func commit(_ transaction: RouterTransaction, _ context: CommandContext) async throws(QueryError) {
        try await takeTurn(of: transaction)
        defer { transaction.state.isBusy = false }
        if transaction.isOpen {
            do { try await prepareCommit(of: transaction, context) } catch {
                await abort(transaction, because: error.message)
                throw error
            }
        }
        guard case .committing = transaction.state.phase else { return }
        let (id, groups) = (transaction.id, transaction.participants)
        let body = CommitBody(participants: groups, wallMilliseconds: clock.wallMilliseconds).document
        let questions = groups.map { group in
            var question = Question(.commit, of: id, to: group, body: body)
            question.request.transaction = transaction.mark(for: group)
            return question
        }
        let results = await caller.ask(questions, context)
        var outcomes = results.map { (try? $0.get()).flatMap { OutcomeReply($0.body).outcome } }
        if options.defects.contains(.commitWithoutAllGroups) { outcomes.removeAll { $0 == nil || $0 == .aborted } }
        let isCommitted: Bool
        if let decided = TransactionOutcome.decided(by: outcomes) {
            isCommitted = announce(decided, of: id, to: groups)
            // One group commits in an entry, whose version is its answer's time.
            if case .committed(let version) = decided {
                transaction.state.committedAt = version ?? (try? results[0].get().time)
            }
        } else {
            // An error does not say that an earlier try has staged nothing.
            isCommitted = try await settle(id, among: Set(groups), context)
        }
        close(transaction, as: isCommitted ? .committed : .aborted(reason: "a group has lost its part of it"))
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
            let answer = await caller.ask([Question(.meta, request, catalog)], marking: [0], as: transaction, context)
            do throws(QueryError) {
                if let error = WriteReply(try answer[0].result.reply().body).firstError { throw error }
            } catch {
                throw QueryError(.writeConflict, "a collection of the transaction cannot be made: \(error.message)")
            }
        }
        guard transaction.isOpen else { throw transaction.refusal }
        guard !transaction.state.hasWrites else {
            if let session = transaction.session { openSessions.remove(session) }
            return transaction.state.phase = .committing
        }
        close(transaction, as: .committed)
        for group in transaction.participants { caller.tell(Question(.outcome, of: transaction.id, to: group)) }
    }

    /// Tells the groups what has been decided. Nobody waits for that but who meets the writes.
    ///
    /// - Returns: whether it is committed.
    private func announce(_ outcome: TransactionOutcome, of id: SessionStamp, to groups: [GroupID]) -> Bool {
        if outcome == .committed(nil) { return true }
        let version: Version? = if case .committed(let version) = outcome { version } else { nil }
        if let version { caller.hear(version) }
        let body = FinishBody(committedAt: version).document
        for group in groups { caller.tell(Question(.finish, of: id, to: group, body: body)) }
        return version != nil
    }

    /// Finds out what has become of a transaction, aborts it unless all its groups have staged it, and has it finished.
    ///
    /// - Returns: whether it is committed.
    /// - Throws: code 6 when a group does not answer on which that depends.
    func settle(_ id: SessionStamp, among known: Set<GroupID>, _ context: CommandContext) async throws(QueryError)
        -> Bool
    {
        var groups = known.sorted()
        while true {
            let results = await caller.ask(groups.map { Question(.outcome, of: id, to: $0) }, context)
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
                return announce(decided, of: id, to: groups)
            }
            guard replies.allSatisfy({ $0 != nil }), clock.nanoseconds < context.deadline else {
                throw QueryError(
                    .hostUnreachable, "the outcome of the transaction is not known: a group does not answer")
            }
            // A large one is still being staged.
            await sleep(nanoseconds: 20_000_000)
        }
    }

    // MARK: - What routers that are gone have left

    private static let errandNanoseconds: UInt64 = 3_000_000_000

    /// Does what a group's leader needs other groups for. What fails is asked for again.
    public func run(_ errands: TransactionErrands, for group: GroupID) async {
        if !errands.overdue.isEmpty { await finish(overdue: errands.overdue) }
        if !errands.participants.isEmpty { await forgetFinished(in: group, participants: errands.participants) }
    }

    private func finish(overdue: [(id: SessionStamp, participants: [GroupID])]) async {
        let context = CommandContext(deadline: clock.nanoseconds + Self.errandNanoseconds)
        // All at once, so that one whose group is down holds up no other.
        let questions = overdue.flatMap { id, groups in groups.map { Question(.outcome, of: id, to: $0) } }
        var results = await caller.ask(questions, context)[...]
        for (id, groups) in overdue {
            let outcomes = results.prefix(groups.count).map {
                (try? $0.get()).flatMap { OutcomeReply($0.body).outcome }
            }
            results.removeFirst(groups.count)
            if let decided = TransactionOutcome.decided(by: outcomes) { _ = announce(decided, of: id, to: groups) }
        }
    }

    /// Lets a group forget the transactions that these participants have finished too.
    private func forgetFinished(in group: GroupID, participants: [GroupID]) async {
        let context = CommandContext(deadline: clock.nanoseconds + Self.errandNanoseconds)
        let results = await caller.ask(
            participants.map { Question($0, GroupRequest(.stagedHorizon, collection: .system)) }, context)
        let horizons = zip(participants, results).compactMap { group, result in
            (try? PromiseReply(result.get().body).promised()).map { (group, $0) }
        }
        let request = GroupRequest(.forgetFinished, collection: .system, body: ForgetBody(horizons: horizons).document)
        while (try? await caller.ask(Question(group, request), ownStep).get())?.body["more"]?.isTruthy == true {}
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
                [CommandField(name), CommandField("recoveryToken", .object)], help: help, effect: .writes,
                access: .anyUser, traits: [.stable, .adminOnly, .transactional])
        ) { (_, _) throws(QueryError) in
            // Within one, `Router.end` carries it out.
            throw QueryError(.commandFailed, "\(name) must be run within a transaction")
        }
    }
}
