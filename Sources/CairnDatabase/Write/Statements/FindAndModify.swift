import CairnBSON
import CairnProtocol
import CairnQuery
import CairnStorage

/// The one statement of a `findAndModify` command, which is the command's body.
struct FindAndModify {
    private let body: Document
    private let collection: CollectionState
    private let arguments: FindArguments
    private var context: QueryContext
    private var sort: SortSpecification?
    private var projection: Projection?

    private var isRemove: Bool { body["remove"]?.isTruthy ?? false }
    private var returnsNew: Bool { body["new"]?.isTruthy ?? false }

    static func execute(
        _ request: GroupRequest, on collection: CollectionState, _ write: inout WriteOperation
    ) throws -> WriteStep<GroupReply> {
        var run = try StatementRun(request, on: collection, write)
        let isRemove = request.body["remove"]?.isTruthy ?? false
        if let earlier = run.earlierResult(0) { return .ready(reply(earlier, isRemove: isRemove)) }
        var result = StatementResult(n: 0)
        do {
            var command = try FindAndModify(request.body, on: collection, write)
            if let need = try command.parseArguments(&write) { return .needs(need) }
            let need = isRemove ? try command.remove(&result, &write) : try command.update(&result, run, &write)
            if let need { return .needs(need) }
        } catch let error as QueryError {
            run.store(write)
            throw error
        }
        run.executed(0, result)
        run.store(write)
        write.term.closeBatchIfFull(write.context)
        return .ready(reply(result, isRemove: isRemove))
    }

    private init(_ body: Document, on collection: CollectionState, _ write: WriteOperation) throws {
        (self.body, self.collection) = (body, collection)
        arguments = try FindArguments(body)
        context = write.queryContext(of: body)
        context.collation = arguments.collation(in: collection)
    }

    private mutating func parseArguments(_ write: inout WriteOperation) throws -> WriteNeed? {
        let (context, filter) = (context, arguments.filter)
        @Sendable func measure(for text: Document) -> Measure? { Measure.isAsked(by: text) ? Measure(of: filter) : nil }
        if let text = arguments.sort, !text.isEmpty {
            let step = try parse(\.sort, text, &write) {
                try SortSpecification(parsing: text, collation: context.collation, measure: measure(for: text))
            }
            if let need = step.need(orUse: { sort = $0 }) { return need }
        }
        if let text = arguments.projection, !text.isEmpty {
            let step = try parse(\.projection, text, &write) {
                var context = context
                context.measure = measure(for: text)
                return try Projection(parsing: text, context: context)
            }
            if let need = step.need(orUse: { projection = $0 }) { return need }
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
        return nil
    }

    /// Parses an argument, a long one on a worker.
    private func parse<Parsed: Sendable>(
        _ slot: StatementWork.Slot<Parsed>, _ text: Document, _ write: inout WriteOperation,
        by parse: @escaping @Sendable () throws -> Parsed
    ) throws -> WriteStep<Parsed> {
        guard text.byteCount > write.term.options.argumentBytesAtOnce else { return .ready(try parse()) }
        return try write.prepare(slot, from: text, of: 0, isLong: true, parse)
    }

    private func find(_ filter: Filter, _ write: inout WriteOperation) throws -> WriteStep<DocumentSearch.Match?> {
        try DocumentSearch(collection: collection, statement: 0)
            .first(filter, sort, hint: arguments.hint, record: arguments.record, context.collation, &write)
    }

    private func remove(_ result: inout StatementResult, _ write: inout WriteOperation) throws -> WriteNeed? {
        var filter = Filter.all
        if case let (text, context) = (arguments.filter, context), !text.isEmpty {
            let step = try parse(\.filter, text, &write) { [collection] in try collection.filter(text, context) }
            if let need = step.need(orUse: { filter = $0 }) { return need }
        }
        return try find(filter, &write).need(orThen: { match in
            guard let match else { return nil }
            return try image(of: match.document, filter, &write).need(orThen: { image in
                result.n = 1
                result.keep(image: image)
                return try DocumentChange(deleting: match, from: collection, statement: 0)
                    .execute(&write) { _ in .ready(image) }
            })
        })
    }

    private func update(
        _ result: inout StatementResult, _ run: StatementRun, _ write: inout WriteOperation
    ) throws -> WriteNeed? {
        let known = write.prepared?.updates[0]
        if known == nil, let need = try StatementParsing.need(of: body, changing: "update", at: 0, run, write) {
            return need
        }
        let statement = try known ?? UpdateStatement(body, updateName: "update", in: collection, context: context)
        let returnsNew = returnsNew
        var shown: Document?
        // The new document is projected before it is written, so that an error leaves no trace.
        func show(_ document: Document, isNew: Bool, _ write: inout WriteOperation) throws -> WriteStep<Document?> {
            guard isNew == returnsNew else { return .ready(shown) }
            return try image(of: document, statement.filter, &write).then { image in
                shown = image
                return .ready(image)
            }
        }
        let need = try find(statement.filter, &write).need(orThen: { match in
            guard let match else {
                guard statement.isUpsert else { return nil }
                return try statement.upsert(at: 0, into: collection, &result, &write) { try show($0, isNew: true, &$1) }
            }
            if let need = write.reserve(for: match.document) { return need }
            if case .needs(let need) = try show(match.document, isNew: false, &write) { return need }
            return try statement.replace(match, at: 0, in: collection, counting: &result, &write) {
                try show($0, isNew: true, &$1)
            }
        })
        if need == nil, let shown { result.keep(image: shown) }
        return need
    }

    /// What the client is shown of a document.
    private func image(
        of document: Document, _ filter: Filter, _ write: inout WriteOperation
    ) throws -> WriteStep<Document> {
        guard let projection else { return .ready(document) }
        return try write.prepare(\.image, from: document, of: 0) { try Self.project(document, projection, filter) }
    }

    private static func project(_ document: Document, _ projection: Projection, _ filter: Filter) throws -> Document {
        let isMeasured = filter.search != nil && Measure.isAsked(by: projection.source)
        var answer = try projection.apply(isMeasured ? filter.measuring(document) : document, matchedBy: filter)
        if isMeasured { answer = Measure.removing(from: answer) }
        try Pipeline.checkAnswer(answer)
        return answer
    }

    private static func reply(_ result: StatementResult, isRemove: Bool) -> GroupReply {
        GroupReply(
            FindAndModifyReply(matched: result.n, isRemove: isRemove, upserted: result.upserted, image: result.image))
    }
}
