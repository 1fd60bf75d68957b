import CairnBSON
import CairnBase
import CairnProtocol
import CairnStorage

// Reads see the applied state, at the version that it has when they begin or at one that the request names.
extension GroupDatabase {
    /// - Parameters:
    ///   - mode: with `cacheOnly`, what memory cannot answer soon is deferred.
    func read(
        _ request: GroupRequest, _ context: EvaluationContext, _ mode: ReadMode,
        _ retry: inout RequestRetryState
    ) throws -> Evaluation {
        switch request.operation {
        case .getMore: return try getMore(request, context, mode)
        case .killCursors: return answer(killCursors(request))
        case .closeVersion: return try requireTerm().closeVersion(request, context)
        case .stagedHorizon:
            return answer(
                AppliedState.reply(
                    horizon: staged.horizon(engine.lastVersion), wallMilliseconds: context.nowMilliseconds,
                    doubtful: staged.collections(sharedWith: HorizonBody(request.body).doubted)))
        case .keepSnapshots:
            snapshotLeases.renew(SnapshotsBody(request.body).versions, in: engine, now: context.monotonicMilliseconds)
            return answer(GroupReply())
        case .keepTransactions:
            transactions?.keepAlive(KeepBody(request.body).ids, context)
            return answer(GroupReply())
        case .events: return try events(request, context, mode)
        case .pastEvents: return try pastEvents(request, mode)
        case .backup: return try backupPage(request, context, mode)
        case .members: throw QueryError(.illegalOperation, "the database does not know who its replicas are")
        case .interrupt, .overview: throw QueryError(.illegalOperation, "the database does not know what is under way")
        case .statistics where catalog[request.collection] == nil: return answer(try statisticsOfNothing(request))
        default: break
        }
        let isStatistics = request.operation == .statistics
        guard let collection = isStatistics ? catalog[request.collection] : try collectionForReading(request) else {
            return awaitingProposals
        }
        // Sizes are asked for by what a router remembers, which may name other groups or another collection.
        if isStatistics, request.body.isEmpty, collection.epoch > request.epoch {
            throw GroupFailure.staleEpoch(current: collection.epoch)
        }
        var version: Version?
        var overlay: Overlay?
        if let mark = request.transaction {
            if let wait = try beginRead(request, in: mark, of: collection, context, &retry, overlay: &overlay) {
                return wait
            }
            version = retry.version
        } else if request.readVersion != nil || staged.hasPending {
            if let wait = try settleVersion(of: request, context, &retry) { return wait }
            version = request.readVersion ?? retry.version
        }
        if request.operation == .find, overlay == nil,
            let reply = try pointReads.find(request, in: collection, of: engine, at: version, context, mode)
        {
            return answer(reply)
        }
        var query = Query(
            engine: engine, group: group, options: options, collection: collection, request: request,
            context: context, version: version)
        query.overlay = overlay
        // Totals change with the entry that finishes a transaction, which is later than its writes.
        query.usesTotals = overlay == nil && version ?? .max >= staged.lastFinished
        if overlay == nil, version ?? .max >= engine.lastVersion, request.operation == .count {
            query.recount = evaluator?.beginRecount(of: collection.id)
        }
        if request.operation == .aggregate || request.operation == .explain {
            let joined = try request.joinedCollections { (id, epoch) throws in
                try collectionForReading(GroupRequest(.aggregate, collection: id, epoch: epoch))
            }
            guard let joined else { return awaitingProposals }
            query.joined = joined
        }
        if version == nil, ReadBody(request.body).wantsSettledVersion {
            query.settled = evaluator?.settledVersion(nowMilliseconds: context.nowMilliseconds)
        }
        if mode == .any { return answer(try reply(to: query, with: query.run())) }
        let isTriedFirst = query.takesInlineAttempt()
        if isTriedFirst, let result = try query.runInMemory() {
            return answer(try reply(to: query, with: result))
        }
        let pinned = version ?? engine.lastVersion
        try engine.retain(pinned)
        query.version = pinned
        query.isRepeated = isTriedFirst
        return Evaluation(.deferred(DeferredRead(.query(query), stepsMax: options.stepsOfShortReads)))
    }

    private func backupPage(_ request: GroupRequest, _ context: EvaluationContext, _ mode: ReadMode) throws
        -> Evaluation
    {
        guard let version = request.readVersion else { throw QueryError(.badValue, "a backup is read at a version") }
        if let wait = try waitUntilFinal(version, for: request, context) { return wait }
        let read = BackupRead(
            engine: engine, version: version, collection: request.collection, asked: BackupBody(request.body))
        if mode == .any { return answer(try read.run()) }
        try engine.retain(version)
        return Evaluation(.deferred(DeferredRead(.page(read), isLong: true)))
    }

    private func answer(_ reply: GroupReply) -> Evaluation {
        Evaluation(.answer(.reply(reply)))
    }

    /// Turns what a query found into its answer, and takes its cursor in.
    private func reply(to query: Query, with result: QueryResult) throws -> GroupReply {
        switch result {
        case .reply(let reply):
            if let recount = query.recount, let counted = Query.counted(in: reply.body) {
                evaluator?.end(recount, of: query.collection.id, counted: counted)
            }
            return reply
        case .firstBatch(let documents, let cursor, let version):
            var id: Int64 = 0
            if let cursor {
                id = try cursors.add(cursor, now: query.context.monotonicMilliseconds, engine: engine)
            }
            return GroupReply(
                CursorReply(cursor: id, version: version, settled: query.settled), documents: documents)
        }
    }

    private func statisticsOfNothing(_ request: GroupRequest) throws -> GroupReply {
        if catalog.dropped.contains(request.collection) { throw GroupFailure.droppedCollection }
        return GroupReply(SizesReply(count: 0, size: 0, storageSize: 0, indexes: []))
    }

    // MARK: - Cursors

    private func getMore(
        _ request: GroupRequest, _ context: EvaluationContext, _ mode: ReadMode
    ) throws -> Evaluation {
        let asked = GetMoreBody(request.body)
        let id = asked.cursor
        guard let cursor = cursors.use(id, now: context.monotonicMilliseconds) else {
            throw QueryError(.cursorNotFound, "cursor id \(id) not found")
        }
        if catalog.dropped.contains(cursor.collection) {
            cursors.remove(id, engine: engine)
            throw QueryError(.queryPlanKilled, "collection dropped")
        }
        let read = DeferredRead(.more(cursor, id: id, count: try asked.batchSize() ?? .max), isLong: cursor.isLong)
        guard mode == .any else { return Evaluation(.deferred(read)) }
        return Evaluation(.answer(conclude(read.run(), context)!))
    }

    private func killCursors(_ request: GroupRequest) -> GroupReply {
        var killed: [Int64] = []
        var unknown: [Int64] = []
        for id in KillCursorsBody(request.body).cursors {
            if cursors.remove(id, engine: engine) { killed.append(id) } else { unknown.append(id) }
        }
        return KillCursorsBody.reply(killed: killed, unknown: unknown)
    }

    // MARK: - Deferred reads

    /// Lets go of a deferred read that will not be run.
    public func abandon(_ read: DeferredRead) {
        if case .query(let query) = read.work { query.engine.release(query.version!) }
        if case .page(let read) = read.work { read.engine.release(read.version) }
    }

    /// The same read, when it is to be run among those that take long; there is nothing to conclude yet then.
    public func longRead(of outcome: DeferredRead.Outcome) -> DeferredRead? {
        guard case .unfinished(let read) = outcome.found else { return nil }
        return read
    }

    /// Turns what came of a deferred read into the answer to its request. To be called exactly once for each that was run.
    ///
    /// - Returns: nil when the read only prepared a write: evaluate the request again then, with what is known of it, and in mode `any`
    ///   if that is whole (``DeferredRead/Outcome/preparedWrite``).
    public func conclude(_ outcome: DeferredRead.Outcome, _ context: EvaluationContext) -> GroupAnswer? {
        if let damage = outcome.damage { note(damage) }
        do {
            switch outcome.found {
            case .preparation(let prepared):
                // The write may end before it looks at them.
                for bulk in try prepared.get().bulks { largeTables.keep(bulk.table) }
                return nil
            case .unfinished: preconditionFailure("a read that goes on elsewhere has no answer yet")
            case .query(let query, let result):
                defer { query.engine.release(query.version!) }
                let found = try result.get()
                guard query.engine === engine else {
                    throw GroupFailure.unavailable("the replica took a snapshot while it was read")
                }
                return .reply(try reply(to: query, with: found))
            case .page(let read, let result):
                read.engine.release(read.version)
                return .reply(try result.get())
            case .more(let cursor, let id, let result):
                let (documents, isExhausted) = try result.get()
                if isExhausted { cursors.remove(id, engine: engine) }
                return .reply(
                    GroupReply(
                        CursorReply(cursor: isExhausted ? 0 : id, version: cursor.version), documents: documents))
            }
        } catch {
            // What was read before the error is lost, so nothing may go on from here.
            if case .more(_, let id, _) = outcome.found { cursors.remove(id, engine: engine) }
            return .failure(GroupFailure(wrapping: error))
        }
    }
}
