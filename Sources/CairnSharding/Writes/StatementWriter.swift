import CairnBSON
import CairnQuery

/// Carries the statements of one `update` or `delete` command through.
///
/// A statement about one `_id` goes to the group that owns it; neighbours with the same group go together, and in an
/// unordered command all such statements go out at once. One about all matching documents goes to every group. One
/// about *one* document that is not named by its `_id` needs two steps: every group is asked for a candidate, and the
/// first is then changed where it lives, by `_id` and the original filter together; when another client got there
/// first, the search begins again. A group carries a numbered statement out once, and before the search the groups are
/// asked whether one of them did already, and not to do it any more for an earlier try (``GroupRequest/attempt``), so
/// that a repetition does not change a second document.
final class StatementWriter {
    private let router: Router
    private let operation: GroupOperation
    private let namespace: Namespace
    private let stamp: SessionStamp
    private var context: CommandContext
    /// Values, no expressions: the groups take them as they are.
    private let variables: Document?
    private let options: WriteOptions
    private var descriptor: CollectionDescriptor?
    private var turnBegan: UInt64 = 0

    private(set) var outcome = WriteOutcome()

    init(
        router: Router, operation: GroupOperation, namespace: Namespace, stamp: SessionStamp,
        variables: Document?, options: WriteOptions, _ context: CommandContext
    ) {
        self.router = router
        self.options = options
        self.operation = operation
        self.namespace = namespace
        self.stamp = stamp
        self.variables = variables
        self.context = context
    }

    func run(_ statements: [WriteStatement], ordered: Bool) async throws(QueryError) {
        // As many documents as there are take as long as they take, and so do many statements.
        if statements.count > Int(GroupRequest.statementsOfPart) || statements.contains(where: \.isMulti) {
            context = context.unhurried
        }
        turnBegan = router.clock.nanoseconds
        try router.refuseCatalogWrite(namespace)
        descriptor = try await router.collection(namespace, context)
        if descriptor == nil, statements.contains(where: \.isUpsert) {
            descriptor = try await router.collectionForWriting(namespace, context)
        }
        if descriptor == nil {
            try await checkAll(statements, ordered: ordered)
        } else if ordered {
            try await runInOrder(statements)
        } else {
            try await runAtOnce(statements)
        }
    }

    /// Without a collection there is nothing to change, and a mistake is one all the same.
    private func checkAll(_ statements: [WriteStatement], ordered: Bool) async throws(QueryError) {
        for statement in statements where !ordered || outcome.errors.isEmpty {
            try await router.makeWay(since: &turnBegan)
            do throws(QueryError) { try check(statement) } catch {
                outcome.errors.append((statement.index, Router.writeError(statement.index, error)))
            }
        }
    }

    private func check(_ statement: WriteStatement) throws(QueryError) {
        var context = QueryContext(variables: variables?.map { ($0.name.string, $0.value) } ?? [])
        context.collation = try statement.collation.flatMap { (given) throws(QueryError) in try Collation.parse(given) }
        _ = try Filter(parsing: statement.filter, context: context)
        guard operation == .update, let change = statement.document["u"] else { return }
        if let constants = statement.document["c"]?.asDocument {
            context.variables += constants.map { ($0.name.string, $0.value) }
        }
        let arrayFilters = statement.document["arrayFilters"]?.asArray?.compactMap(\.asDocument) ?? []
        let update = try Update(parsing: change, arrayFilters: arrayFilters, context: context)
        if statement.isMulti, update.kind == .replacement {
            throw QueryError(.failedToParse, "multi update is not supported for replacement-style update")
        }
    }

    private func runInOrder(_ statements: [WriteStatement]) async throws(QueryError) {
        var start = 0
        while start < statements.count, outcome.errors.isEmpty {
            guard let group = try await group(of: statements[start]) else {
                try await runAlone(statements[start])
                start += 1
                continue
            }
            var end = start + 1
            while end < statements.count, try await self.group(of: statements[end]) == group {
                end += 1
                if end & 255 == 0 { try await router.makeWay(since: &turnBegan) }
            }
            try await send(Array(statements[start..<end]), ordered: true)
            start = end
        }
    }

    private func runAtOnce(_ statements: [WriteStatement]) async throws(QueryError) {
        var targeted: [WriteStatement] = []
        targeted.reserveCapacity(statements.count)
        var others: [WriteStatement] = []
        for statement in statements {
            if statement.index & 255 == 255 { try await router.makeWay(since: &turnBegan) }
            do throws(QueryError) {
                if try await group(of: statement) != nil {
                    targeted.append(statement)
                } else {
                    others.append(statement)
                }
            } catch {
                outcome.errors.append((statement.index, Router.writeError(statement.index, error)))
            }
        }
        try await send(targeted, ordered: false)
        for statement in others { try await runAlone(statement) }
    }

    /// The one group that can carry the statement out by itself, if there is one.
    private func group(of statement: WriteStatement) async throws(QueryError) -> GroupID? {
        guard let descriptor else { return nil }
        if descriptor.chunks.count == 1 { return descriptor.chunks[0].group }
        return try await router.group(
            for: statement.filter, in: descriptor, collation(of: statement, in: descriptor), context)
    }

    private func collation(
        of statement: WriteStatement, in descriptor: CollectionDescriptor
    ) throws(QueryError) -> Collation? {
        try descriptor.collation(asGiven: statement.collation)
    }

    /// After a group refused the epoch.
    private func refresh(_ retries: inout StaleRetries, forUpsert: Bool) async throws(QueryError) {
        try await retries.next(router, context)
        descriptor =
            forUpsert
            ? try await router.collectionForWriting(namespace, fresh: true, context)
            : try await router.collection(namespace, fresh: true, context)
    }

    // MARK: statements with a group of their own

    private func send(_ statements: [WriteStatement], ordered: Bool) async throws(QueryError) {
        var pending = statements
        var retries = StaleRetries()
        while !pending.isEmpty, let sent = descriptor {
            var perGroup: [GroupID: [WriteStatement]] = [:]
            for (count, statement) in pending.enumerated() {
                if count & 255 == 255 { try await router.makeWay(since: &turnBegan) }
                guard let group = try await group(of: statement) else {
                    // The collection was placed anew meanwhile, and no one group has all of it any more.
                    try await runAlone(statement)
                    continue
                }
                perGroup[group, default: []].append(statement)
            }
            let groups = perGroup.keys.sorted()
            var queues = groups.map { perGroup[$0]![...] }
            pending = []
            var failure: QueryError?
            // More than a request may carry goes in several rounds.
            while failure == nil, queues.contains(where: { !$0.isEmpty }) {
                var parts: [(queue: Int, statements: [WriteStatement])] = []
                var questions: [Question] = []
                for queue in queues.indices where !queues[queue].isEmpty {
                    let part = nextPart(of: &queues[queue])
                    var question = question(groups[queue], part.map(\.document), of: part, ordered: ordered)
                    question.endsWithCommand = part.contains(where: \.isMulti)
                    parts.append((queue, part))
                    questions.append(question)
                }
                let results = await router.caller.ask(questions, context)
                for (part, result) in zip(parts, results) {
                    do throws(CommandFailure) {
                        try note(try result.reply(), part.statements)
                        if ordered, !outcome.errors.isEmpty { queues[part.queue] = [] }
                    } catch {
                        switch error {
                        case .stale:
                            pending += part.statements + queues[part.queue]
                            queues[part.queue] = []
                        case .error(let error): failure = failure ?? error
                        }
                    }
                }
            }
            if let failure { throw failure }
            if ordered, !outcome.errors.isEmpty { return }
            if !pending.isEmpty {
                pending.sort { $0.index < $1.index }
                try await refresh(&retries, forUpsert: pending.contains(where: \.isUpsert))
                // What one group had in order may be several groups' by now.
                if ordered, descriptor?.id != sent.id { return try await runInOrder(pending) }
            }
        }
    }

    /// As many statements as a request may carry: they are remembered together.
    private func nextPart(of queue: inout ArraySlice<WriteStatement>) -> [WriteStatement] {
        guard let first = queue.first else { return [] }
        var bytes = 0
        var end = queue.startIndex
        while end < queue.endIndex, queue[end].part == first.part {
            bytes += queue[end].document.byteCount
            if end > queue.startIndex, bytes > router.options.requestBytesMax { break }
            end += 1
        }
        defer { queue = queue[end...] }
        return Array(queue[..<end])
    }

    /// - Parameter statements: of one part, whose documents these are in the form for the group.
    private func question(
        _ group: GroupID, _ documents: [Document], of statements: [WriteStatement], _ attempt: UInt64? = nil,
        ordered: Bool
    ) -> Question {
        var body: Document = ordered ? Document() : ["ordered": false]
        if let part = statements.first?.part, part > 0 { body.set("part", .int32(part)) }
        if let variables { body.set("let", .document(variables)) }
        options.set(in: &body)
        let request = GroupRequest(
            operation, collection: descriptor!.id, epoch: descriptor!.epoch, session: stamp,
            statementIDs: statements.map(\.id),
            attempt: attempt, body: body, documents: documents)
        return Question(group, request, descriptor)
    }

    /// Adds a group's answer to the outcome.
    private func note(_ reply: GroupReply, _ statements: [WriteStatement]) throws(CommandFailure) {
        outcome.matched += try reply.body.countField("n")
        if operation == .update { outcome.modified += try reply.body.countField("nModified") }
        if options.wantsEach {
            for (position, counts) in try reply.body.eachCounts() where position < statements.count {
                add(counts, of: statements[position])
            }
        }
        for (position, id) in try reply.body.upsertedIDs() where position < statements.count {
            outcome.upserted.append((statements[position].index, id))
        }
        for (position, error) in try reply.body.writeErrors() where position < statements.count {
            let index = statements[position].index
            outcome.errors.append((index, Router.writeError(error, at: index)))
        }
    }

    private func add(_ counts: (matched: Int64, modified: Int64), of statement: WriteStatement) {
        let former = outcome.each[statement.index] ?? (0, 0)
        outcome.each[statement.index] = (former.matched + counts.matched, former.modified + counts.modified)
    }

    // MARK: statements that concern several groups

    private func runAlone(_ statement: WriteStatement) async throws(QueryError) {
        // A search that finds nothing in groups of this loop has not waited for anybody.
        if statement.index & 15 == 15 { try await router.makeWay(since: &turnBegan) }
        do throws(QueryError) {
            try await statement.isMulti ? runEverywhere(statement) : runOnOne(statement)
        } catch {
            // The cluster's trouble is the command's, and so is its end before its time; a mistake is the statement's.
            let isCommands = Router.isRetryable(error) || error.code == .interrupted || error.code == .maxTimeMSExpired
            if isCommands { throw error }
            outcome.errors.append((statement.index, Router.writeError(statement.index, error)))
        }
    }

    /// All matching documents, wherever they are.
    private func runEverywhere(_ statement: WriteStatement) async throws(QueryError) {
        var retries = StaleRetries()
        // Each group is asked until it has done its part under the newest epoch; one that has is not asked again.
        var done: Set<GroupID> = []
        var matched: Int64 = 0
        if let descriptor, router.hasFormerWrites(descriptor) {
            // Each group has all that was done in those of the former collection, and would count it.
            let executed = try await router.executed(
                stamp, statementIDs: [statement.id], part: statement.part, of: descriptor, context)
            do throws(CommandFailure) {
                if let result = executed[statement.id], try note(formerTry: result, of: statement) { return }
            } catch { throw error.queryError }
        }
        while let descriptor {
            let groups = try await router.targets(
                for: statement.filter, in: descriptor, collation(of: statement, in: descriptor), context
            ).groups.filter { !done.contains($0) }
            let questions = groups.map { group in
                var question = question(
                    group, [statement.document(filter: statement.filter, upsert: false)], of: [statement], ordered: true
                )
                question.endsWithCommand = true
                return question
            }
            var isStale = false
            var failure: QueryError?
            for (group, result) in zip(groups, await router.caller.ask(questions, context)) {
                do throws(CommandFailure) {
                    let reply = try result.reply()
                    matched += try reply.body.countField("n")
                    try note(reply, [statement])
                    done.insert(group)
                } catch {
                    switch error {
                    case .stale: isStale = true
                    case .error(let error): failure = failure ?? error
                    }
                }
            }
            if let failure { throw failure }
            if !isStale { break }
            try await refresh(&retries, forUpsert: statement.isUpsert)
            if let now = self.descriptor, now.id != descriptor.id {
                // Another collection has the name, a copy of this one perhaps. What one group has done cannot be told
                // there from what others have not.
                let executed = try await router.executed(
                    stamp, statementIDs: [statement.id], part: statement.part, of: descriptor, context)
                guard matched == 0, executed.isEmpty else {
                    throw QueryError(
                        .queryPlanKilled,
                        "\(namespace) was replaced while the statement ran: it was carried out for some documents only")
                }
                done = []
            }
        }
        guard matched == 0, statement.isUpsert, outcome.errors.isEmpty else { return }
        do throws(CommandFailure) { try await upsert(statement) } catch { throw error.queryError }
    }

    /// One matching document, which must be found first.
    private func runOnOne(_ statement: WriteStatement) async throws(QueryError) {
        var retries = StaleRetries()
        var races = 0
        var claim: Claim?
        while let descriptor {
            // One group may have all of the collection by now, and knows what was done under the statement's number.
            if try await group(of: statement) != nil { return try await send([statement], ordered: true) }
            let collation = try collation(of: statement, in: descriptor)
            let groups = try await router.targets(
                for: statement.filter, in: descriptor, collation, context
            ).groups
            do throws(CommandFailure) {
                if context.session != nil || router.hasFormerWrites(descriptor), claim == nil {
                    let (new, executed) = try await router.claim(
                        stamp, statementID: statement.id, part: statement.part, of: descriptor, context)
                    if let executed, try note(formerTry: executed.result, of: statement) { return }
                    claim = new
                }
                let found = try await candidate(
                    for: statement, groups: groups, confirming: claim?.confirmations ?? [])
                guard let (group, id) = found else {
                    if statement.isUpsert { try await upsert(statement, claim?.attempt) }
                    return
                }
                var narrowed = statement.document(filter: statement.filter.and(id: id), upsert: false)
                if collation != nil {
                    // A filter for the `_id` could mean others that are equal to it.
                    narrowed = statement.document(filter: statement.filter, upsert: false)
                    narrowed.set(Router.recordField, id)
                }
                let reply = try await router.caller.ask(
                    question(group, [narrowed], of: [statement], claim?.attempt, ordered: true), context
                ).reply()
                let matched = try reply.body.countField("n")
                let refused = try reply.body.writeErrors()
                if matched > 0 || !refused.isEmpty {
                    return try note(reply, [statement])
                }
                races += 1
                guard races < Router.racesMax, router.clock.nanoseconds < context.deadline else {
                    throw .error(QueryError(.writeConflict, "other writes were faster \(races) times"))
                }
            } catch {
                guard case .stale = error else { throw error.queryError }
                claim = nil
                try await refresh(&retries, forUpsert: statement.isUpsert)
            }
        }
    }

    /// Adds what a former try of the statement came to, if it went to its end.
    private func note(formerTry result: Document, of statement: WriteStatement) throws(CommandFailure) -> Bool {
        guard result["unfinished"] == nil else { return false }
        do throws(QueryError) {
            let counts = (matched: try result.integer("n") ?? 0, modified: try result.integer("nModified") ?? 0)
            outcome.matched += counts.matched
            outcome.modified += counts.modified
            if options.wantsEach { add(counts, of: statement) }
            if let id = result["upserted"] { outcome.upserted.append((statement.index, id)) }
            return true
        } catch {
            throw .error(error)
        }
    }

    /// The first document that matches: in the statement's order, else in that of `_id`, as far as each group goes by
    /// it.
    private func candidate(
        for statement: WriteStatement, groups: [GroupID], confirming confirmations: [Question]
    ) async throws(CommandFailure) -> (group: GroupID, id: Value)? {
        var body: Document = [
            "filter": .document(statement.filter), "limit": 1, "batchSize": 1, "singleBatch": true,
        ]
        let order = try sortSpecification(of: statement)
        if let sort = statement.document["sort"] { body.set("sort", sort) } else { body.set("projection", ["_id": 1]) }
        if let hint = statement.document["hint"] { body.set("hint", hint) }
        if let collation = statement.collation { body.set("collation", .document(collation)) }
        if let variables { body.set("let", .document(variables)) }
        let questions = groups.map { group in
            Question(
                group,
                GroupRequest(.find, collection: descriptor!.id, epoch: descriptor!.epoch, body: body), descriptor)
        }
        let replies = try await router.caller.ask(questions + confirmations, context).replies()
        var best: (group: GroupID, document: Document)?
        for (group, reply) in zip(groups, replies) {
            guard let document = reply.documents.first else { continue }
            if let former = best, try !order.isBefore(document, former.document) { continue }
            best = (group, document)
        }
        return best.flatMap { best in best.document["_id"].map { (best.group, $0) } }
    }

    private func sortSpecification(of statement: WriteStatement) throws(CommandFailure) -> SortSpecification {
        do throws(QueryError) {
            guard let sort = try statement.document.nested("sort"), !sort.isEmpty else { return try .byID }
            return try SortSpecification(parsing: sort, collation: try collation(of: statement, in: descriptor!))
        } catch {
            throw .error(error)
        }
    }

    /// Nothing matched: the new document goes to the group of its `_id`.
    private func upsert(_ statement: WriteStatement, _ attempt: UInt64? = nil) async throws(CommandFailure) {
        do throws(QueryError) {
            let id = try router.upsertID(
                filter: statement.filter, update: statement.document["u"], variables: variables)
            var retries = StaleRetries()
            while let descriptor {
                let group = Targeting.group(of: id, in: descriptor)
                var document = statement.document(filter: statement.filter.and(id: id), upsert: true)
                if statement.isMulti { document.set("multi", .bool(false)) }
                let result = await router.caller.ask(
                    question(group, [document], of: [statement], attempt, ordered: true), context)
                do throws(CommandFailure) { return try note(try result.reply(), [statement]) } catch {
                    guard case .stale = error else { throw error.queryError }
                    // Whoever has claimed the write begins again with the claim.
                    if attempt != nil { break }
                    try await refresh(&retries, forUpsert: true)
                }
            }
        } catch {
            throw .error(error)
        }
        if attempt != nil { throw .stale }
    }
}

extension Router {
    /// How often a search for a document to change starts again because another client changed what it found.
    static let racesMax = 100

    /// Names the one document that a statement is about, exactly, beside a filter under a collation.
    static let recordField = "$recordID"
}
