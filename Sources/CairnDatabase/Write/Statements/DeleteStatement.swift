import CairnBSON
import CairnProtocol
import CairnQuery
import CairnStorage

/// One element of a delete command, parsed.
struct DeleteStatement {
    let find: FindArguments
    let filter: Filter
    let isMulti: Bool
    /// How it compares strings; nil for by their bytes.
    let collation: Collation?

    init(_ document: Document, in collection: CollectionState, context: QueryContext) throws {
        let limit = document["limit"]?.int64Exactly ?? 0
        guard limit == 0 || limit == 1 else {
            throw QueryError(.failedToParse, "The limit field in delete objects must be 0 or 1. Got \(limit)")
        }
        isMulti = limit == 0
        var find = try FindArguments(document.removing("limit"))
        find.limit = 0
        self.find = find
        collation = find.collation(in: collection)
        var context = context
        context.collation = collation
        filter = try collection.filter(find.filter, context)
    }
}

extension DeleteStatement {
    /// Carries out the statements of a delete command.
    static func execute(
        _ request: GroupRequest, on collection: CollectionState, _ write: inout WriteOperation
    ) throws -> WriteStep<GroupReply> {
        var run = try StatementRun(request, on: collection, write)
        try DocumentSearch.lookAhead(request.documents[run.next...], in: collection, write)
        let context = write.queryContext(of: request.body)
        for (index, document) in zip(run.next..., request.documents[run.next...]) {
            if run.isStopped || run.isPaused { break }
            if let earlier = run.earlierResult(index), earlier.after == nil {
                run.count(index, earlier)
                continue
            }
            let need = try run.execute(index, &write) { run, write throws in
                if let known = write.prepared?.deletions[index] {
                    return try known.execute(at: index, on: collection, &run, &write)
                }
                return try StatementParsing.need(of: document, at: index, run, write)
                    ?? DeleteStatement(document, in: collection, context: context)
                    .execute(at: index, on: collection, &run, &write)
            }
            if let need { return .needs(need) }
        }
        return run.end(counts: false, write)
    }

    private func execute(
        at index: Int, on collection: CollectionState, _ run: inout StatementRun, _ write: inout WriteOperation
    ) throws -> WriteNeed? {
        let place = run.canPause || !isMulti ? index : nil
        func remove(_ match: DocumentSearch.Match, _ result: inout StatementResult, _ write: inout WriteOperation)
            throws
            -> WriteNeed?
        {
            let need = try DocumentChange(deleting: match, from: collection, statement: place).execute(&write)
            if need == nil { result.n += 1 }
            return need
        }
        var result = StatementResult(n: 0)
        let need: WriteNeed?
        if isMulti {
            need = try StatementAboutMany(index, self, in: collection).forEachMatch(&result, &run, &write, remove)
        } else {
            need = try DocumentSearch(collection: collection, statement: index)
                .first(filter, nil, hint: find.hint, record: find.record, collation, &write)
                .need(orThen: { match in try match.flatMap { try remove($0, &result, &write) } })
        }
        guard need == nil, !run.isPaused else { return need }
        run.count(index, result)
        run.executed(index, result)
        return nil
    }
}

extension DocumentChange {
    init(deleting match: DocumentSearch.Match, from collection: CollectionState, statement: Int?) {
        self.init(collection: collection, key: match.key, old: match.document, new: nil, statement: statement)
    }
}
