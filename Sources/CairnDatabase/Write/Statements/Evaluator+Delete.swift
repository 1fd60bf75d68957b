import CairnBSON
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
        filter = find.filter.isEmpty ? .all : try Filter(parsing: find.filter, context: context)
    }
}

extension Evaluator {
    func delete(
        _ request: GroupRequest, _ collection: CollectionState, _ context: EvaluationContext
    ) throws -> GroupReply? {
        var run = try beginStatements(request, collection, context)
        try lookAhead(request.documents[run.next...].prefix(statementsAhead(changing: 1)), in: collection)
        let queryContext = queryContext(context, of: request.body)
        for (index, document) in zip(run.next..., request.documents[run.next...]) {
            if run.isStopped || run.isPaused { break }
            if let earlier = run.earlierResult(index), earlier.after == nil {
                run.count(index, earlier)
                continue
            }
            try statement(index, of: &run, context) { run throws in
                let statement = try deleteStatement(index, document, run, in: collection, queryContext)
                var result = StatementResult(n: 0)
                if statement.isMulti {
                    let many = StatementAboutMany(index, statement, in: collection)
                    let place = run.canPause ? index : nil
                    result = try forEachMatch(of: many, in: &run, context) { old, key, result throws in
                        try remove(old, record: key, from: collection, of: place)
                        result.n += 1
                    }
                    if run.isPaused { return }
                } else if let found = try firstMatch(
                    statement.filter, nil, statement.find.hint, collection, statement.collation,
                    record: statement.find.record, of: index)
                {
                    try remove(found.document, record: found.key, from: collection, of: index)
                    result.n = 1
                }
                run.count(index, result)
                run.executed(index, result)
            }
        }
        return end(&run, counts: false)
    }

    /// Deletes a document and its index entries.
    ///
    /// - Parameters:
    ///   - statement: its place in the request; nil when it cannot be put aside.
    ///   - image: what the session is going to remember of it.
    func remove(
        _ document: Document, record: [UInt8], from collection: CollectionState, of statement: Int?,
        image: Document? = nil
    ) throws {
        try lock(record, in: collection)
        let place = try place(of: record, in: collection)
        try write(nil, over: document, record: record, in: collection, of: statement) { image }
        count(collection, documents: -1, bytes: -document.byteCount)
        if let place { forget(document, record: record, at: place, of: collection) }
    }
}
