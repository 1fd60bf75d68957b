import CairnBSON
import CairnProtocol
import CairnQuery

/// Carries the statements of one `update` or `delete` command through.
///
/// A statement about one `_id` goes to the group that owns it; neighbours with the same group go together, and in an
/// unordered command all such statements go out at once. One about all matching documents goes to every group. One
/// about *one* document that is not named by its `_id` is a ``SingleChange``.
final class StatementWriter: CatalogClient {
    let catalog: Catalog
    private let search: DocumentSearch
    private let operation: GroupOperation
    private var context: CommandContext
    /// The evaluated `let`, which the groups take as it is.
    private let variables: Document?
    private let write: WriteCommand
    private let tries: WriteTries
    private var statements: [WriteStatement] = []
    private var descriptor: CollectionDescriptor?
    /// Nil where no statement can insert.
    private var births: Births?
    private var sliceBegan: UInt64 = 0

    private(set) var outcome = WriteOutcome()

    private var namespace: Namespace { tries.namespace }
    private var stamp: SessionStamp { tries.stamp }

    init(
        _ operation: GroupOperation, _ write: WriteCommand, variables: Document?, _ tries: WriteTries,
        _ search: DocumentSearch,
        _ context: CommandContext
    ) {
        (catalog, self.search, self.tries, self.context) = (tries.catalog, search, tries, context)
        (self.operation, self.write, self.variables) = (operation, write, variables)
    }

    func run(_ statements: [WriteStatement]) async throws(QueryError) {
        let ordered = write.isOrdered
        if statements.count > Int(GroupRequest.statementsOfPart) || statements.contains(where: \.isSearch) {
            context = context.withoutDefaultDeadline
        }
        self.statements = statements
        if let last = statements.last, statements.contains(where: \.isUpsert) {
            births = try Births(of: write, count: last.index + 1)
        }
        sliceBegan = clock.nanoseconds
        try namespace.checkWritable()
        descriptor = try await catalog.collection(namespace, context)
        if descriptor == nil, statements.contains(where: \.isUpsert) {
            descriptor = try await catalog.collectionForWriting(namespace, context)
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
            try await work.yield(since: &sliceBegan)
            if recall(statement) { continue }
            do throws(QueryError) {
                try await work.offloadIfLong(reading: statement.document.byteCount, context) {
                    [operation, variables] () throws(QueryError) in try Self.check(statement, of: operation, variables)
                }
            } catch {
                outcome.errors.append((statement.index, Reply.writeError(statement.index, error)))
            }
        }
    }

    private static func check(
        _ statement: WriteStatement, of operation: GroupOperation, _ variables: Document?
    ) throws(QueryError) {
        var context = QueryContext(variables: variables?.map { ($0.name.string, $0.value) } ?? [])
        context.collation = try Collation.parse(given: statement.collation)
        _ = try Filter(query: statement.filter, context: context)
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
                if end & 255 == 0 { try await work.yield(since: &sliceBegan) }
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
            if statement.index & 255 == 255 { try await work.yield(since: &sliceBegan) }
            do throws(QueryError) {
                if try await owner(of: statement) != nil {
                    targeted.append(statement)
                } else {
                    others.append(statement)
                }
            } catch {
                outcome.errors.append((statement.index, Reply.writeError(statement.index, error)))
            }
        }
        try await send(targeted, ordered: false)
        for statement in others { try await runAlone(statement) }
    }

    /// The one chunk that can carry the statement out by itself, if there is one.
    private func owner(of statement: WriteStatement) async throws(QueryError) -> ChunkReference? {
        guard let descriptor else { return nil }
        if let sole = descriptor.soleOwner { return sole }
        return try await work.owner(for: statement.filter, statement.collation, in: descriptor, context)
    }

    /// Does a round with the collection as ``descriptor`` has it, and again with a newer one while it is stale. Nothing
    /// is done once the collection is gone, unless the round makes a new one.
    private func withOwners(
        creates: @autoclosure () -> Bool,
        _ round: (CollectionDescriptor, _ isRepeated: Bool) async throws(QueryError) -> Void
    ) async throws(QueryError) {
        guard descriptor != nil || creates() else { return }
        let done: Void? = try await catalog.withOwners(of: namespace, known: descriptor, creates: creates(), context) {
            (present, isRepeated) async throws(QueryError) in
            try await meet(present)
            try await round(present, isRepeated)
        }
        if done == nil { try await meet(nil) }
    }

    /// Does the rounds of one statement, unless a former collection of that name has carried it out.
    ///
    /// - Returns: false if a former collection has.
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
        try await tries.meet(present, context) {
            WriteTries.parts(of: statements.map { (part: $0.part, id: $0.id) })
        }
    }

    /// Adds what a statement has come to in a collection that had the name before, if it has begun there.
    private func recall(_ statement: WriteStatement) -> Bool {
        guard let result = tries.take(statement.id) else { return false }
        let isPartial = statement.isMulti && tries.wereSharded && result.upserted == nil
        if isPartial || !note(formerTry: result, of: statement) {
            outcome.errors.append((statement.index, Reply.writeError(statement.index, cutShort)))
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
            if !tries.isEmpty { pending = pending.filter { !recall($0) } }
            if ordered, !outcome.errors.isEmpty { return }
            // What one group had in order may be several groups' by now.
            if ordered, present.id != sentTo { return try await runInOrder(exchange(&pending, with: [])) }
            sentTo = present.id
            var byChunk: [ChunkReference: [WriteStatement]] = [:]
            for (count, statement) in pending.enumerated() {
                if count & 255 == 255 { try await work.yield(since: &sliceBegan) }
                guard let chunk = try await owner(of: statement) else {
                    // The collection was placed anew meanwhile, and no one group has all of it any more.
                    try await runAlone(statement)
                    continue
                }
                byChunk[chunk, default: []].append(statement)
            }
            pending = try await caller.sendInParts(
                byChunk, context, nextPart: nextPart,
                call: { chunk, part in
                    var call = call(chunk, of: present, part.map(\.document), for: part, ordered: ordered)
                    call.endsWithCommand = part.contains(where: \.isSearch)
                    return call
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
        let part = queue.first?.part
        return queue.takeRequest(bytesMax: options.requestBytesMax) { $0.part == part ? $0.document.byteCount : nil }
    }

    /// - Parameter statements: of one part, whose documents these are in the form for the group.
    private func call(
        _ chunk: ChunkReference, of descriptor: CollectionDescriptor, _ documents: [Document],
        for statements: ArraySlice<WriteStatement>, attempt: UInt64? = nil, ordered: Bool = true
    ) -> GroupCall {
        let births = births?.of(statements.lazy.map(\.index), in: descriptor, by: caller)
        let body = write.body(
            isOrdered: ordered, part: statements.first?.part ?? 0, variables: variables, births: births)
        return GroupCall(operation, to: chunk, of: descriptor, body: body, documents: documents)
            .numbered(stamp, statements.map(\.id), attempt: attempt)
    }

    /// Adds a group's answer to the outcome.
    private func note(_ reply: WriteReply, _ statements: ArraySlice<WriteStatement>) throws(QueryError) {
        outcome.matched += try reply.matched()
        if operation == .update { outcome.modified += reply.modified }
        if write.wantsEach {
            for (statement, counts) in zip(statements, try reply.each()) { add(counts, of: statement) }
        }
        for (position, id) in reply.upserted where position < statements.count {
            outcome.upserted.append((statements[statements.startIndex + position].index, id))
        }
        for (position, error) in reply.errors where position < statements.count {
            let index = statements[statements.startIndex + position].index
            outcome.errors.append((index, Reply.writeError(error, at: index)))
        }
    }

    private func add(_ counts: (matched: Int64, modified: Int64), of statement: WriteStatement) {
        let former = outcome.each[statement.index] ?? (0, 0)
        outcome.each[statement.index] = (former.matched + counts.matched, former.modified + counts.modified)
    }

    // MARK: statements that concern several groups

    private func runAlone(_ statement: WriteStatement) async throws(QueryError) {
        // A search that finds nothing in groups of this loop has not waited for anybody.
        if statement.index & 15 == 15 { try await work.yield(since: &sliceBegan) }
        do throws(QueryError) {
            try await statement.isMulti ? runEverywhere(statement) : runOnOne(statement)
        } catch {
            // The cluster's trouble is the command's, and so is its end before its time; a mistake is the statement's.
            let isCommands = error.isRetryable || error.code == .interrupted || error.code == .maxTimeMSExpired
            if isCommands { throw error }
            outcome.errors.append((statement.index, Reply.writeError(statement.index, error)))
        }
    }

    /// Carries out a statement about all matching documents, in every chunk that may have some.
    private func runEverywhere(_ statement: WriteStatement) async throws(QueryError) {
        if let descriptor, descriptor.hasFormerWrites(by: clock) {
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
            let chunks = try await work.targets(for: statement.filter, in: present, collation, context).chunks
                .filter { !done.contains($0) }
            let document = statement.document(filter: statement.filter, upsert: false)
            let calls = chunks.map { chunk in
                var call = call(chunk, of: present, [document], for: [statement])
                call.endsWithCommand = true
                return call
            }
            let results = await caller.ask(calls, context)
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
        try await caller.executed(stamp, statementIDs: [statement.id], part: statement.part, of: descriptor, context)[
            statement.id]
    }

    /// Nothing matched a statement about many documents: the new one goes to the chunk of its `_id`.
    private func upsertOne(_ statement: WriteStatement) async throws(QueryError) {
        let (id, filter) = try await search.upsert(
            filter: statement.filter, update: statement.document["u"], variables: variables, context)
        var document = statement.document(filter: filter, upsert: true)
        document.set("multi", false)
        try await withOwners(for: statement) { (present, _) async throws(QueryError) in
            let call = call(ShardKey.owner(of: id, in: present), of: present, [document], for: [statement])
            try note(WriteReply(await caller.ask(call, context).reply().body), [statement])
        }
    }

    /// Carries out a statement about one document, whose chunk must be found first.
    private func runOnOne(_ statement: WriteStatement) async throws(QueryError) {
        let change = SingleChange(
            filter: statement.filter, sort: try statement.document.nested("sort"), hint: statement.document["hint"],
            collation: statement.collation, variables: variables,
            upsert: statement.isUpsert ? statement.document["u"] : nil, stamp: stamp, statementID: statement.id,
            part: statement.part)
        try await withOwners(for: statement) { (present, isRepeated) async throws(QueryError) in
            // One group may have all of the collection by now, and knows what was done under the statement's number.
            if try await owner(of: statement) != nil { return try await send([statement], ordered: false) }
            try await search.change(change, in: present, isRepeated: isRepeated, context) {
                (step, chunk, attempt) async throws(QueryError) in
                var document: Document
                switch step {
                case .recall(let result): return note(formerTry: result, of: statement)
                case .upsert(let filter): document = statement.document(filter: filter, upsert: true)
                case .change(let filter, let record):
                    document = statement.document(filter: filter, upsert: false)
                    if let record { document.set(FindBody.recordField, record) }
                }
                let call = call(chunk, of: present, [document], for: [statement], attempt: attempt)
                let reply = WriteReply(try await caller.ask(call, context).reply().body)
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
        if write.wantsEach { add(counts, of: statement) }
        if let id = result.upserted { outcome.upserted.append((statement.index, id)) }
        return true
    }
}
