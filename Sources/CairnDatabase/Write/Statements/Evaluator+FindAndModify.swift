import CairnBSON
import CairnQuery
import CairnStorage

extension Evaluator {
    func findAndModify(
        _ request: GroupRequest, _ collection: CollectionState, _ context: EvaluationContext
    ) throws -> GroupReply {
        var run = try beginStatements(request, collection, context)
        do {
            return try findAndModify(request.body, &run, collection, context)
        } catch let error as QueryError {
            store(ending: &run)
            throw error
        }
    }

    private func findAndModify(
        _ body: Document, _ run: inout StatementRun, _ collection: CollectionState, _ context: EvaluationContext
    ) throws -> GroupReply {
        let isRemove = body["remove"]?.isTruthy ?? false
        if let earlier = run.earlierResult(0) {
            return Self.reply(earlier, isRemove: isRemove)
        }

        var queryContext = queryContext(context, of: body)
        let returnsNew = body["new"]?.isTruthy ?? false
        let arguments = try FindArguments(body)
        let collation = arguments.collation(in: collection)
        queryContext.collation = collation
        let sort = try parse(.sort, arguments.sort) { try SortSpecification(parsing: $0, collation: collation) }
        let projection = try parse(.projection, arguments.projection) { [queryContext] in
            try Projection(parsing: $0, context: queryContext)
        }
        if isRemove, body["update"] != nil {
            throw QueryError(.failedToParse, "Cannot specify both an update and remove=true")
        }
        if isRemove, returnsNew {
            throw QueryError(
                .failedToParse,
                "Cannot specify both new=true and remove=true; 'remove' always returns the deleted document")
        }
        if isRemove, body["upsert"]?.isTruthy ?? false {
            throw QueryError(.failedToParse, "Cannot specify both upsert=true and remove=true")
        }
        guard isRemove || body["update"] != nil else {
            throw QueryError(.failedToParse, "Either an update or remove=true must be specified")
        }

        var result = StatementResult(n: 0)
        var image: Document?
        if isRemove {
            let given = try parse(.filter, arguments.filter) { [queryContext] in
                try Filter(parsing: $0, context: queryContext)
            }
            let filter = given ?? .all
            if let found = try firstMatch(
                filter, sort, arguments.hint, collection, collation, record: arguments.record, of: 0)
            {
                image = try self.image(of: found.document, projection, filter)
                try remove(found.document, record: found.key, from: collection, of: 0, image: image)
                result.n = 1
            }
        } else {
            let statement = try updateStatement(0, body, named: "update", run, in: collection, queryContext)
            if let found = try firstMatch(
                statement.filter, sort, arguments.hint, collection, collation, record: arguments.record, of: 0)
            {
                try requireRoom(for: found.document)
                if !returnsNew { image = try self.image(of: found.document, projection, statement.filter) }
                // The new document is projected before it is known to be written, so that an error leaves no trace.
                let outcome = try replace(
                    found.document, statement, at: 0, record: found.key, in: collection
                ) { new throws in
                    if returnsNew { image = try self.image(of: new, projection, statement.filter) }
                    return image
                }
                result.n = 1
                result.nModified = outcome.isModified ? 1 : 0
            } else if statement.isUpsert {
                let inserted = try upsert(statement, at: 0, into: collection, context) { new in
                    if returnsNew { image = try self.image(of: new, projection, statement.filter) }
                }
                result = StatementResult(n: 1, nModified: 0, upserted: inserted["_id"])
            }
        }
        if let image { result.keep(image: image) }
        run.executed(0, result)
        store(ending: &run)
        if isBatchFull { closeBatch(nowMilliseconds: context.nowMilliseconds) }
        return Self.reply(result, isRemove: isRemove)
    }

    /// Parses an argument, a long one on another thread; nil for one that is missing or empty.
    private func parse<Parsed: Sendable>(
        _ kind: DocumentWork.Kind, _ text: Document?, by parse: @escaping @Sendable (Document) throws -> Parsed
    ) throws -> Parsed? {
        guard let text, !text.isEmpty else { return nil }
        guard text.byteCount > options.argumentBytesAtOnce else { return try parse(text) }
        return try work(kind, on: text, of: 0, isLong: true) { try parse(text) }
    }

    /// What the client is shown of a document, while nothing is written yet.
    private func image(of document: Document, _ projection: Projection?, _ filter: Filter) throws -> Document {
        guard projection != nil else { return document }
        return try work(.image, on: document, of: 0) { try Self.project(document, projection, filter) }
    }

    private static func project(_ document: Document, _ projection: Projection?, _ filter: Filter) throws -> Document {
        guard let projection else { return document }
        var index: Int?
        try projection.check(with: filter)
        if let path = projection.positionalPath { index = try filter.matchedArrayIndex(in: document, arrayPath: path) }
        let answer = try projection.apply(document, matchedIndex: index)
        try Pipeline.checkAnswer(answer)
        return answer
    }

    private static func reply(_ result: StatementResult, isRemove: Bool) -> GroupReply {
        GroupReply(
            FindAndModifyReply(matched: result.n, isRemove: isRemove, upserted: result.upserted, image: result.image))
    }
}
