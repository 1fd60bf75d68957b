import CairnBSON
import CairnQuery

/// Carries the statements of one `update` or `delete` command through.
///
/// A statement about one `_id` goes to the group that owns it; neighbours with the same group go together, and in an
/// unordered command all such statements go out at once. One about all matching documents goes to every group. One
/// about *one* document that is not named by its `_id` is a ``SingleChange``.
final class StatementWriter {
    private let router: Router
    private let operation: GroupOperation
    private let namespace: Namespace
    private let stamp: SessionStamp
    private var context: CommandContext
    /// Values, no expressions: the groups take them as they are.
    private let variables: Document?
    private let options: WriteOptions
    private let earlier: EarlierTries
    private var statements: [WriteStatement] = []
    private var descriptor: CollectionDescriptor?
    private var turnBegan: UInt64 = 0

    private(set) var outcome = WriteOutcome()

    init(
        router: Router, operation: GroupOperation, namespace: Namespace, stamp: SessionStamp, mayBeRetry: Bool,
        variables: Document?, options: WriteOptions, _ context: CommandContext
    ) {
        self.router = router
        self.options = options
        self.operation = operation
        self.namespace = namespace
        self.stamp = stamp
        self.variables = variables
        self.context = context
        earlier = EarlierTries(router, namespace, stamp, mayBeRetry: mayBeRetry)
    }

    func run(_ statements: [WriteStatement], ordered: Bool) async throws(QueryError) {
        // As many documents as there are take as long as they take, and so do many statements.
        if statements.count > Int(GroupRequest.statementsOfPart) || statements.contains(where: \.isMulti) {
            context = context.unhurried
        }
        self.statements = statements
        turnBegan = router.clock.nanoseconds
        try router.refuseCatalogWrite(namespace)
        descriptor = try await router.collection(namespace, context)
        if descriptor == nil, statements.contains(where: \.isUpsert) {
            descriptor = try await router.collectionForWriting(namespace, context)
        }
        if descriptor == nil {
            try await meet(nil)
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
            if recall(statement) { continue }
            do throws(QueryError) {
                try await router.hereOrApart(reading: statement.document.byteCount, context) {
                    [operation, variables] () throws(QueryError) in try Self.check(statement, of: operation, variables)
                }
            } catch {
                outcome.errors.append((statement.index, Router.writeError(statement.index, error)))
            }
        }
    }

    private static func check(
        _ statement: WriteStatement, of operation: GroupOperation, _ variables: Document?
    ) throws(QueryError) {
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
            guard let chunk = try await owner(of: statements[start]) else {
                try await runAlone(statements[start])
                start += 1
                continue
            }
            var end = start + 1
            while end < statements.count, try await owner(of: statements[end]) == chunk {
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
                if try await owner(of: statement) != nil {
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

    /// The one chunk that can carry the statement out by itself, if there is one.
    private func owner(of statement: WriteStatement) async throws(QueryError) -> ChunkReference? {
        guard let descriptor else { return nil }
        if let sole = descriptor.soleOwner { return sole }
        return try await router.owner(for: statement.filter, statement.collation, in: descriptor, context)
    }

    /// Does a round with the collection as ``descriptor`` has it, and again with a newer one while it is stale. Nothing
    /// is done once the collection is gone, unless the round makes a new one.
    private func withOwners(
        creates: @autoclosure () -> Bool,
        _ round: (CollectionDescriptor, _ isRepeated: Bool) async throws(QueryError) -> Void
    ) async throws(QueryError) {
        guard descriptor != nil || creates() else { return }
        let done: Void? = try await router.withOwners(of: namespace, known: descriptor, creates: creates(), context) {
            (present, isRepeated) async throws(QueryError) in
            try await meet(present)
            try await round(present, isRepeated)
        }
        if done == nil { try await meet(nil) }
    }

    /// The same for one statement, unless it turns out to have been carried out in a former collection.
    ///
    /// - Returns: false then.
    @discardableResult
    private func withOwners(
        for statement: WriteStatement,
        _ round: (CollectionDescriptor, _ isRepeated: Bool) async throws(QueryError) -> Void
    ) async throws(QueryError) -> Bool {
        var isRecalled = false
        try await withOwners(creates: statement.isUpsert) { (present, isRepeated) async throws(QueryError) in
            isRecalled = recall(statement)
            if !isRecalled { try await round(present, isRepeated) }
        }
        return !(descriptor == nil ? recall(statement) : isRecalled)
    }

    private func meet(_ present: CollectionDescriptor?) async throws(QueryError) {
        descriptor = present
        try await earlier.meet(present, context) {
            EarlierTries.parts(of: statements.map { (part: $0.part, id: $0.id) })
        }
    }

    /// Adds what a statement has come to in a collection that had the name before, if it has begun there.
    private func recall(_ statement: WriteStatement) -> Bool {
        guard let result = earlier.take(statement.id) else { return false }
        let isShare = statement.isMulti && earlier.wereSpread && result.upserted == nil
        if isShare || !note(formerTry: result, of: statement) {
            outcome.errors.append((statement.index, Router.writeError(statement.index, cutShort)))
        }
        return true
    }

    private var cutShort: QueryError {
        QueryError(
            .queryPlanKilled,
            "\(namespace) was renamed, replaced or dropped while the statement ran: it may have been carried out for "
                + "some documents only")
    }

    // MARK: statements with a chunk of their own

    private func send(_ statements: [WriteStatement], ordered: Bool) async throws(QueryError) {
        var pending = statements
        var sentTo = descriptor?.id
        try await withOwners(creates: pending.contains(where: \.isUpsert)) { (present, _) async throws(QueryError) in
            if !earlier.isEmpty { pending = pending.filter { !recall($0) } }
            if ordered, !outcome.errors.isEmpty { return }
            // What one group had in order may be several groups' by now.
            if ordered, present.id != sentTo { return try await runInOrder(exchange(&pending, with: [])) }
            sentTo = present.id
            var shares: [ChunkReference: [WriteStatement]] = [:]
            for (count, statement) in pending.enumerated() {
                if count & 255 == 255 { try await router.makeWay(since: &turnBegan) }
                guard let chunk = try await owner(of: statement) else {
                    // The collection was placed anew meanwhile, and no one group has all of it any more.
                    try await runAlone(statement)
                    continue
                }
                shares[chunk, default: []].append(statement)
            }
            pending = try await router.sendInParts(
                shares, context, nextPart: nextPart,
                question: { chunk, part in
                    var question = question(chunk, of: present, part.map(\.document), for: part, ordered: ordered)
                    question.endsWithCommand = part.contains(where: \.isMulti)
                    return question
                },
                note: { (reply, part) throws(QueryError) in
                    try note(WriteReply(reply.body), part)
                    return !ordered || outcome.errors.isEmpty
                }
            ).sorted { $0.index < $1.index }
            if !pending.isEmpty, !ordered || outcome.errors.isEmpty { throw .stale }
        }
        if descriptor == nil { for statement in pending { _ = recall(statement) } }
    }

    /// As many statements as a request may carry: they are remembered together.
    private func nextPart(of queue: inout ArraySlice<WriteStatement>) -> ArraySlice<WriteStatement> {
        guard let first = queue.first else { return [] }
        var bytes = 0
        var end = queue.startIndex
        while end < queue.endIndex, queue[end].part == first.part {
            bytes += queue[end].document.byteCount
            if end > queue.startIndex, bytes > router.options.requestBytesMax { break }
            end += 1
        }
        defer { queue = queue[end...] }
        return queue[..<end]
    }

    /// - Parameter statements: of one part, whose documents these are in the form for the group.
    private func question(
        _ chunk: ChunkReference, of descriptor: CollectionDescriptor, _ documents: [Document],
        for statements: ArraySlice<WriteStatement>, attempt: UInt64? = nil, ordered: Bool = true
    ) -> Question {
        let body = options.body(isOrdered: ordered, part: statements.first?.part ?? 0, variables: variables)
        return Question(operation, to: chunk, of: descriptor, body: body, documents: documents)
            .numbered(stamp, statements.map(\.id), attempt: attempt)
    }

    /// Adds a group's answer to the outcome.
    private func note(_ reply: WriteReply, _ statements: ArraySlice<WriteStatement>) throws(QueryError) {
        outcome.matched += try reply.matched()
        if operation == .update { outcome.modified += reply.modified }
        if options.wantsEach {
            for (statement, counts) in zip(statements, try reply.each()) { add(counts, of: statement) }
        }
        for (position, id) in reply.upserted where position < statements.count {
            outcome.upserted.append((statements[statements.startIndex + position].index, id))
        }
        for (position, error) in reply.errors where position < statements.count {
            let index = statements[statements.startIndex + position].index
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
        if let descriptor, router.hasFormerWrites(descriptor) {
            // Each group has all that was done in those of the former collection, and would count it.
            if let result = try await executed(statement, in: descriptor), note(formerTry: result, of: statement) {
                return
            }
        }
        // Each chunk is asked until it has done its part under the newest epoch; one that has is not asked again.
        var done: Set<ChunkReference> = []
        var matched: Int64 = 0
        var former = descriptor
        let errorsBefore = outcome.errors.count
        let hasRun = try await withOwners(for: statement) { (present, _) async throws(QueryError) in
            if let former, former.id != present.id {
                // Another collection has the name, a copy of this one perhaps. What one group has done cannot be told
                // there from what others have not.
                guard try await executed(statement, in: former) == nil, matched == 0 else { throw cutShort }
                done = []
            }
            former = present
            let collation = try present.collation(asGiven: statement.collation)
            let chunks = try await router.targets(for: statement.filter, in: present, collation, context).chunks
                .filter { !done.contains($0) }
            let document = statement.document(filter: statement.filter, upsert: false)
            let questions = chunks.map { chunk in
                var question = question(chunk, of: present, [document], for: [statement])
                question.endsWithCommand = true
                return question
            }
            let results = await router.caller.ask(questions, context)
            for case (let chunk, .success(let reply)) in zip(chunks, results) {
                matched += try WriteReply(reply.body).matched()
                try note(WriteReply(reply.body), [statement])
                done.insert(chunk)
            }
            _ = try results.replies()
        }
        guard hasRun, matched == 0, statement.isUpsert, outcome.errors.count == errorsBefore else { return }
        try await upsertOne(statement)
    }

    private func executed(
        _ statement: WriteStatement, in descriptor: CollectionDescriptor
    ) async throws(QueryError) -> ExecutedStatement? {
        try await router.executed(stamp, statementIDs: [statement.id], part: statement.part, of: descriptor, context)[
            statement.id]
    }

    /// Nothing matched a statement about many documents: the new one goes to the chunk of its `_id`.
    private func upsertOne(_ statement: WriteStatement) async throws(QueryError) {
        let id = try await router.upsertID(
            filter: statement.filter, update: statement.document["u"], variables: variables, context)
        var document = statement.document(filter: statement.filter.and(id: id), upsert: true)
        document.set("multi", false)
        try await withOwners(for: statement) { (present, _) async throws(QueryError) in
            let question = question(Targeting.owner(of: id, in: present), of: present, [document], for: [statement])
            try note(WriteReply(await router.caller.ask(question, context).reply().body), [statement])
        }
    }

    /// One matching document, which must be found first.
    private func runOnOne(_ statement: WriteStatement) async throws(QueryError) {
        let change = SingleChange(
            filter: statement.filter, sort: try statement.document.nested("sort"), hint: statement.document["hint"],
            collation: statement.collation, variables: variables,
            upsert: statement.isUpsert ? statement.document["u"] : nil, stamp: stamp, statementID: statement.id,
            part: statement.part)
        try await withOwners(for: statement) { (present, isRepeated) async throws(QueryError) in
            // One group may have all of the collection by now, and knows what was done under the statement's number.
            if try await owner(of: statement) != nil { return try await send([statement], ordered: false) }
            try await router.change(change, in: present, isRepeated: isRepeated, context) {
                (step, chunk, attempt) async throws(QueryError) in
                var document: Document
                switch step {
                case .recall(let result): return note(formerTry: result, of: statement)
                case .upsert(let filter): document = statement.document(filter: filter, upsert: true)
                case .change(let filter, let record):
                    document = statement.document(filter: filter, upsert: false)
                    if let record { document.set(FindBody.recordField, record) }
                }
                let question = question(chunk, of: present, [document], for: [statement], attempt: attempt)
                let reply = WriteReply(try await router.caller.ask(question, context).reply().body)
                try note(reply, [statement])
                return try reply.matched() > 0 || !reply.errors.isEmpty
            }
        }
    }

    /// Adds what a former try of the statement came to, if it went to its end.
    private func note(formerTry result: ExecutedStatement, of statement: WriteStatement) -> Bool {
        guard !result.isUnfinished else { return false }
        let counts = (matched: Int64(result.matched), modified: Int64(result.modified))
        outcome.matched += counts.matched
        outcome.modified += counts.modified
        if options.wantsEach { add(counts, of: statement) }
        if let id = result.upserted { outcome.upserted.append((statement.index, id)) }
        return true
    }
}
