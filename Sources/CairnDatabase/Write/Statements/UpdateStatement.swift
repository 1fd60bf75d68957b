import CairnBSON
import CairnProtocol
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
        filter = try collection.filter(find.filter, context)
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
        sort = try find.order(collation)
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

extension UpdateStatement {
    /// Gives what the session is to remember of a new document before that is written. It may throw to prevent that.
    typealias Image = (Document, inout WriteOperation) throws -> WriteStep<Document?>

    /// Carries out the statements of an update command.
    static func execute(
        _ request: GroupRequest, on collection: CollectionState, _ write: inout WriteOperation
    ) throws -> WriteStep<GroupReply> {
        var run = try StatementRun(request, on: collection, write)
        try DocumentSearch.lookAhead(request.documents[run.next...], in: collection, write)
        let context = write.queryContext(of: request.body)
        if write.isIndivisible, WriteBody(request.body).needsLast,
            try !findsLast(of: request, run, in: collection, context, &write)
        {
            return run.end(counts: true, write)
        }
        for (index, document) in zip(run.next..., request.documents[run.next...]) {
            if run.isStopped || run.isPaused { break }
            if let earlier = run.earlierResult(index), earlier.after == nil {
                run.count(index, earlier)
                if let id = earlier.upserted { run.addUpserted(index, id) }
                continue
            }
            let need = try run.execute(index, &write) { run, write throws in
                if let known = write.prepared?.updates[index] {
                    return try known.execute(document, at: index, on: collection, &run, &write)
                }
                return try StatementParsing.need(of: document, changing: "u", at: index, run, write)
                    ?? UpdateStatement(document, in: collection, context: context)
                    .execute(document, at: index, on: collection, &run, &write)
            }
            if let need { return .needs(need) }
        }
        return run.end(counts: true, write)
    }

    /// Whether the last statement finds a document. True for a request that is begun: it has to say what it did.
    private static func findsLast(
        of request: GroupRequest, _ run: StatementRun, in collection: CollectionState, _ context: QueryContext,
        _ write: inout WriteOperation
    ) throws -> Bool {
        let indices = request.documents.indices
        guard let index = indices.last, indices.allSatisfy({ run.earlierResult($0) == nil }) else { return true }
        let last = try UpdateStatement(request.documents[index], in: collection, context: context)
        let search = DocumentSearch(collection: collection, statement: index)
        guard
            case .ready(let found) = try search.first(
                last.filter, last.sort, hint: last.find.hint, record: nil, last.collation, &write)
        else { preconditionFailure("an indivisible request offloads nothing") }
        return found != nil
    }

    /// - Parameter source: the statement as it came.
    private func execute(
        _ source: Document, at index: Int, on collection: CollectionState, _ run: inout StatementRun,
        _ write: inout WriteOperation
    ) throws -> WriteNeed? {
        var result = StatementResult(n: 0)
        let need: WriteNeed?
        if isMulti {
            let place = run.canPause ? index : nil
            let many = StatementAboutMany(index, self, in: collection)
            need = try many.forEachMatch(&result, &run, &write) { match, result, write throws in
                try replace(match, at: place, in: collection, counting: &result, &write)
            }
        } else {
            let search = DocumentSearch(collection: collection, statement: index)
            need = try search.first(filter, sort, hint: find.hint, record: find.record, collation, &write)
                .need(orThen: { match in
                    guard let match else { return nil }
                    return try write.reserve(for: match.document.byteCount > source.byteCount ? match.document : source)
                        ?? replace(match, at: index, in: collection, counting: &result, &write)
                })
        }
        guard need == nil, !run.isPaused else { return need }
        if result.n == 0, isUpsert {
            if let need = try write.reserve(for: source) ?? upsert(at: index, into: collection, &result, &write) {
                return need
            }
            run.addUpserted(index, result.upserted ?? .null)
        }
        run.count(index, result)
        run.executed(index, result)
        return nil
    }

    /// Changes one document as the statement says, and adds that to `result`. Nothing is written when nothing changes.
    ///
    /// - Parameter index: the statement's place in the request; nil when it cannot be offloaded.
    func replace(
        _ match: DocumentSearch.Match, at index: Int?, in collection: CollectionState,
        counting result: inout StatementResult, _ write: inout WriteOperation, image: Image = { _, _ in .ready(nil) }
    ) throws -> WriteNeed? {
        let (old, validation) = (match.document, write.validation(of: collection))
        let isLong = max(old.byteCount, byteCount) >= write.term.options.bytesCopiedAtOnce
        let step = try write.prepare(\.change, from: old, of: index, isLong: isLong, isChange: true) {
            try outcome(for: old, validation: validation)
        }
        return try step.need(orThen: { outcome in
            let new = outcome.document
            if outcome.isModified {
                let change = DocumentChange(
                    collection: collection, key: match.key, old: old, new: new, statement: index)
                if let need = try change.execute(by: update, &write, image: { try image(new, &$0) }) {
                    write.carried.change = Computed(.success(outcome), from: old)
                    return need
                }
                result.nModified += 1
            } else if case .needs(let need) = try image(new, &write) {
                return need
            }
            result.n += 1
            return nil
        })
    }

    /// Inserts the document that an update without a match asks for, and says so in `result`.
    func upsert(
        at index: Int, into collection: CollectionState, _ result: inout StatementResult,
        _ write: inout WriteOperation, image: Image = { _, _ in .ready(nil) }
    ) throws -> WriteNeed? {
        let seconds = UInt32(truncatingIfNeeded: write.context.nowMilliseconds / 1_000)
        let (id, validation) = (write.term.objectIDs.next(seconds: seconds), write.validation(of: collection))
        // What the filter asks for goes into the document, too.
        let isLong =
            byteCount >= write.term.options.bytesCopiedAtOnce
            || find.filter.byteCount > write.term.options.argumentBytesAtOnce
        let step = try write.prepare(\.upsert, from: Document(), of: index, isLong: isLong) {
            let document = try (supplied ?? update).upsertDocument(
                filter: supplied == nil ? filter : .all, newID: .objectID(id))
            try validation?.check(document, replacing: nil)
            return (document: document, key: try Insertion.idKey(of: document, in: collection))
        }
        return try step.need(orThen: { new in
            let need = try image(new.document, &write).need(orThen: { _ in
                try Insertion.insert(
                    new.document, at: index, idKey: new.key, into: collection, validation: nil, &write)
            })
            if need == nil {
                result = StatementResult(n: 1, nModified: 0, upserted: new.document["_id"])
            } else {
                write.carried.upsert = Computed(.success(new), from: Document())
            }
            return need
        })
    }
}
