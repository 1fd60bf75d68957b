import CairnBSON
import CairnQuery
import CairnStorage

/// One element of an update command, parsed.
struct UpdateStatement {
    let find: FindArguments
    let filter: Filter
    let update: Update
    let isMulti: Bool
    let isUpsert: Bool
    /// The document to insert where nothing matches, whatever the update would make (`upsertSupplied`, of `$merge`).
    let supplied: Update?
    /// How it compares strings; nil for by their bytes.
    let collation: Collation?
    /// Which of several documents that match is meant: the first in this order.
    let sort: SortSpecification?
    /// Of the statement without its filter.
    let byteCount: Int

    init(
        _ document: Document, updateName: String = "u", in collection: CollectionState, context: QueryContext
    ) throws {
        find = try FindArguments(document)
        byteCount = document.byteCount - find.filter.byteCount
        var context = context
        collation = find.collation(in: collection)
        context.collation = collation
        if let constants = document["c"]?.asDocument {
            context.variables += constants.map { ($0.name.string, $0.value) }
        }
        filter = find.filter.isEmpty ? .all : try Filter(parsing: find.filter, context: context)
        guard let change = document[updateName] else {
            throw QueryError(
                .missingRequiredField, "BSON field 'update.updates.\(updateName)' is missing but a required field")
        }
        var arrayFilters: [Document] = []
        if let given = document["arrayFilters"]?.asArray {
            for value in given {
                guard let filter = value.asDocument else { throw QueryError(.typeMismatch, "arrayFilters are objects") }
                arrayFilters.append(filter)
            }
        }
        update = try Update(parsing: change, arrayFilters: arrayFilters, context: context)
        isMulti = document["multi"]?.isTruthy ?? false
        isUpsert = document["upsert"]?.isTruthy ?? false
        if document["upsertSupplied"]?.isTruthy ?? false {
            guard case .document(let new)? = document["c"]?.asDocument?["new"] else {
                throw QueryError(.failedToParse, "an update with 'upsertSupplied' needs a document 'new' among its 'c'")
            }
            supplied = try Update(parsing: .document(new), context: context)
        } else {
            supplied = nil
        }
        if isUpsert, supplied == nil, filter.hasExpression {
            throw QueryError(.queryFeatureNotAllowed, "$expr is not allowed in the query predicate for an upsert")
        }
        sort = try find.sort.map { [collation] in try SortSpecification(parsing: $0, collation: collation) }
        if isMulti, sort != nil {
            throw QueryError(.failedToParse, "Cannot specify sort with multi=true")
        }
        if isMulti, update.kind == .replacement {
            throw QueryError(.failedToParse, "multi update is not supported for replacement-style update")
        }
    }

    /// What becomes of a document that matches.
    func outcome(for old: Document, validation: DocumentValidation?) throws -> Update.Outcome {
        let index = try update.positionalPath.flatMap { try filter.matchedArrayIndex(in: old, arrayPath: $0) }
        let outcome = try update.apply(to: old, matchedIndex: index)
        if outcome.isModified { try validation?.check(outcome.document, replacing: old) }
        return outcome
    }
}

extension Evaluator {
    /// - Parameter command: whose `let` has the values of variables, if it has any.
    func queryContext(_ context: EvaluationContext, of command: Document) -> QueryContext {
        var made = QueryContext(
            nowMilliseconds: Int64(clamping: context.nowMilliseconds),
            variables: WriteBody(command).variables?.map { ($0.name.string, $0.value) } ?? [],
            randomSeed: clock.last.rawValue)
        made.keepsEmptyTimestamps = WriteBody(command).keepsEmptyTimestamps
        return made
    }

    func update(
        _ request: GroupRequest, _ collection: CollectionState, _ context: EvaluationContext
    ) throws -> GroupReply? {
        var run = try beginStatements(request, collection, context)
        try lookAhead(request.documents[run.next...].prefix(statementsAhead(changing: 1)), in: collection)
        let queryContext = queryContext(context, of: request.body)
        if isIndivisible, WriteBody(request.body).needsLast,
            try !findsLast(of: request, run, in: collection, queryContext)
        {
            return end(&run, counts: true)
        }
        for (index, document) in zip(run.next..., request.documents[run.next...]) {
            if run.isStopped || run.isPaused { break }
            if let earlier = run.earlierResult(index), earlier.after == nil {
                run.count(index, earlier)
                if let id = earlier.upserted { run.addUpserted(index, id) }
                continue
            }
            try statement(index, of: &run, context) { run throws in
                let statement = try updateStatement(index, document, run, in: collection, queryContext)
                var result = StatementResult(n: 0)
                if statement.isMulti {
                    let many = StatementAboutMany(index, statement, in: collection)
                    let place = run.canPause ? index : nil
                    result = try forEachMatch(of: many, in: &run, context) { old, key, result throws in
                        let outcome = try replace(old, statement, at: place, record: key, in: collection)
                        result.n += 1
                        if outcome.isModified { result.nModified += 1 }
                    }
                    if run.isPaused { return }
                } else if let found = try firstMatch(
                    statement.filter, statement.sort, statement.find.hint, collection, statement.collation,
                    record: statement.find.record, of: index)
                {
                    try requireRoom(for: found.document.byteCount > document.byteCount ? found.document : document)
                    result.n = 1
                    let outcome = try replace(found.document, statement, at: index, record: found.key, in: collection)
                    result.nModified = outcome.isModified ? 1 : 0
                }
                if result.n == 0, statement.isUpsert {
                    try requireRoom(for: document)
                    let inserted = try upsert(statement, at: index, into: collection, context)
                    result = StatementResult(n: 1, nModified: 0, upserted: inserted["_id"])
                    run.addUpserted(index, inserted["_id"] ?? .null)
                }
                run.count(index, result)
                run.executed(index, result)
            }
        }
        return end(&run, counts: true)
    }

    /// Whether the last statement finds a document. True for a request that is begun: it has to say what it did.
    private func findsLast(
        of request: GroupRequest, _ run: StatementRun, in collection: CollectionState, _ context: QueryContext
    ) throws -> Bool {
        let indices = request.documents.indices
        guard let index = indices.last, indices.allSatisfy({ run.earlierResult($0) == nil }) else { return true }
        let last = try UpdateStatement(request.documents[index], in: collection, context: context)
        return try firstMatch(last.filter, last.sort, last.find.hint, collection, last.collation, of: index) != nil
    }

    /// Changes one document as the statement says; nothing is written when nothing changes.
    ///
    /// - Parameters:
    ///   - index: the statement's place in the request; nil when it cannot be put aside.
    ///   - willWrite: told of the result before anything is written; may throw to prevent it. Returns the image
    ///     that the session is to remember, if any.
    func replace(
        _ old: Document, _ statement: UpdateStatement, at index: Int?, record: [UInt8], in collection: CollectionState,
        willWrite: (Document) throws -> Document? = { _ in nil }
    ) throws -> Update.Outcome {
        let validation = validation(of: collection)
        let isLong = max(old.byteCount, statement.byteCount) >= options.bytesCopiedAtOnce
        let outcome = try work(.change, on: old, of: index, isLong: isLong) {
            try statement.outcome(for: old, validation: validation)
        }
        guard outcome.isModified else {
            _ = try willWrite(outcome.document)
            return outcome
        }
        try lock(record, in: collection)
        let place = try place(of: record, in: collection)
        do {
            try write(outcome.document, over: old, record: record, in: collection, by: statement.update, of: index) {
                try willWrite(outcome.document)
            }
        } catch let need as Unprepared {
            throw need.keeping(outcome, of: .change, on: old)
        }
        count(collection, documents: 0, bytes: outcome.document.byteCount - old.byteCount)
        if let place { resize(old, to: outcome.document, record: record, at: place, of: collection) }
        return outcome
    }

    /// Inserts the document that an update without a match asks for.
    ///
    /// - Parameter willWrite: told of the document before anything is written; may throw to prevent it.
    func upsert(
        _ statement: UpdateStatement, at index: Int, into collection: CollectionState, _ context: EvaluationContext,
        willWrite: (Document) throws -> Void = { _ in }
    ) throws -> Document {
        let seconds = UInt32(truncatingIfNeeded: context.nowMilliseconds / 1_000)
        let (id, validation) = (objectIDs.next(seconds: seconds), validation(of: collection))
        // What the filter asks for goes into the document, too.
        let isLong =
            statement.byteCount >= options.bytesCopiedAtOnce
            || statement.find.filter.byteCount > options.argumentBytesAtOnce
        let (document, key) = try work(.upsert, on: Document(), of: index, isLong: isLong) {
            let document = try (statement.supplied ?? statement.update).upsertDocument(
                filter: statement.supplied == nil ? statement.filter : .all, newID: .objectID(id))
            try validation?.check(document, replacing: nil)
            guard let key = try collection.recordKeyForInsertion(of: document) else { throw Self.badID(document) }
            return (document, key)
        }
        do {
            try willWrite(document)
            try insert(document, at: index, record: key, into: collection, validation: nil)
        } catch let need as Unprepared {
            throw need.keeping((document, key), of: .upsert, on: Document())
        }
        return document
    }

    // MARK: - Finding what a write is about

    /// The first document of the tip that matches, in the given order.
    ///
    /// - Parameter statement: whose place in the request says what was found out about it before.
    func firstMatch(
        _ filter: Filter, _ sort: SortSpecification?, _ hint: Value?, _ collection: CollectionState,
        _ collation: Collation?, record: Value? = nil, of statement: Int
    ) throws -> (key: [UInt8], document: Document)? {
        if record == nil, let found = prepared?.found[statement] {
            switch try confirm(found, filter, sort, in: collection) {
            case .match(let key, let document): return (key, document)
            case .nothing: return nil
            case .unknown where statement > prepared?.preparedFrom ?? 0: throw TooManySteps()
            case .unknown: try requireShortSearch(after: found, in: collection)
            }
        }
        let view = view
        // The usual write needs no plan. Under a collation a string means all that are equal to it.
        if record == nil, hint == nil, let id = KeySpace.soleID(in: filter.source),
            id.asString == nil || collation == nil
        {
            try view.limit?.count()
            let key = collection.recordKey(id: id)
            guard collection.owns(key[...]), let found = try view.get(key[...]) else { return nil }
            return (key, Document(trusted: found))
        }
        let plan: Plan
        if let record {
            plan = Plan(access: .records([collection.recordKey(id: record)]), providesSort: true)
        } else {
            // The rounds were those of an earlier statement, and say nothing about this one's search.
            if prepared?.isWhole == true, statement > prepared?.preparedFrom ?? 0 { throw TooManySteps() }
            plan = try Planner(collection: collection, view: view, collation: collation)
                .plan(filter, sort: sort, limit: 1, hint: hint)
        }
        let source = RecordSource(view: view, collection: collection, access: plan.access)
        var best: (sortKey: [UInt8], key: [UInt8], document: Document)?
        while try source.next() {
            if record != nil, !filter.isAlwaysTrue {
                let document = source.document
                guard try work(.match, on: document, of: statement, { try filter.matches(document) }) else { continue }
            } else {
                guard try filter.isAlwaysTrue || filter.matches(source.document) else { continue }
            }
            guard let sort, !sort.isEmpty, !plan.providesSort else { return (source.key, source.document) }
            let key = try sort.sortKey(of: source.document)
            if let best, ByteOrder.compare(best.sortKey, key[...]) <= 0 { continue }
            best = (key, source.key, source.document)
        }
        return best.map { ($0.key, $0.document) }
    }
}
