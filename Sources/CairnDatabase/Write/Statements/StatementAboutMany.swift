import CairnBSON
import CairnProtocol
import CairnQuery
import CairnStorage

/// A statement about all documents that match.
///
/// There may be millions, and all other writes of the group wait while one is evaluated. So it is carried out in
/// slices. How far it came is written to its session's record, in the same log entry as the changes. Once that is
/// applied, the request is evaluated again for the rest: by this leader or, when it is sent again, by the next one.
///
/// Documents are taken in the order of their records. No change alters that order, so each document is changed once,
/// however the change moves it in indexes, and whoever leads. As in MongoDB, other writes may come in between: a
/// document is changed if it matches when the statement comes to it.
struct StatementAboutMany: Sendable {
    /// Its place in the request.
    let index: Int
    let filter: Filter
    let hint: Value?
    let collation: Collation?
    let collection: CollectionState

    init(_ index: Int, _ statement: UpdateStatement, in collection: CollectionState) {
        self.index = index
        self.collection = collection
        (filter, hint, collation) = (statement.filter, statement.find.hint, statement.collation)
    }

    init(_ index: Int, _ statement: DeleteStatement, in collection: CollectionState) {
        self.index = index
        self.collection = collection
        (filter, hint, collation) = (statement.filter, statement.find.hint, statement.collation)
    }

    /// So many documents share the steps of one write where each takes many.
    private static let costlyDocumentsMax = 8

    /// Carries `change` out for the documents that match, or for the next of them; the run is paused then.
    ///
    /// - Parameter result: becomes what the statement has come to so far.
    func forEachMatch(
        _ result: inout StatementResult, _ run: inout StatementRun, _ write: inout WriteOperation,
        _ change: (DocumentSearch.Match, inout StatementResult, inout WriteOperation) throws -> WriteNeed?
    ) throws -> WriteNeed? {
        result = run.earlierResult(index) ?? StatementResult(n: 0)
        if let after = result.after, !after.starts(with: KeySpace.prefix(collection.id, .records)) {
            // What was done there cannot be told from what was not.
            throw QueryError(
                .queryPlanKilled,
                "the collection was replaced while the statement ran: it was carried out for \(result.n) documents only"
            )
        }
        let known = write.prepared?.matches.flatMap { $0.statement == index ? $0.found : nil }
        guard let matches = try known ?? matchesInline(behind: result.after, canPause: run.canPause, write),
            case let records = matches.records(behind: result.after), !records.isEmpty || matches.isComplete
        else { return .search(statement: index, after: result.after) }
        // They were read a moment ago; what is not in memory any more is read on the loop.
        if known != nil { write.liftBudget() }

        let (term, steps) = (write.term, write.stepsLeft)
        for place in records.indices {
            let stepsBefore = write.stepsLeft
            var need: WriteNeed?
            if let bytes = try write.view.get(records[place][...]) {
                let match = (key: records[place], document: Document(trusted: bytes))
                do {
                    need = try (known == nil ? .ready(true) : stillMatches(match.document, &write))
                        .need(orThen: { $0 ? try change(match, &result, &write) : nil })
                } catch {
                    // Should the write be sent again, it must meet the same error, and not what was changed before it.
                    if write.hasWritten { run.remember(result, at: index) }
                    throw error
                }
            }
            if let need {
                if case .conflict = need { return need }
                guard place > records.startIndex else { return need }
                // The next slice begins with this document.
                write.keep(matches, of: index)
                run.pause(at: index, result)
                return nil
            }
            result.after = records[place]
            if stepsBefore - write.stepsLeft > term.options.writeStepsMax / Self.costlyDocumentsMax,
                records.endIndex - place > Self.costlyDocumentsMax
            {
                // Others would wait for as long again and again.
                run.remember(result, at: index)
                throw QueryError(.maxTimeMSExpired, "operation exceeded time limit: each document takes too long")
            }
            guard run.canPause else {
                term.closeBatchIfFull(write.context)
                continue
            }
            let isEnough =
                place - records.startIndex + 1 >= term.options.documentsChangedAtOnce || term.isBatchFull
                || steps - write.stepsLeft > term.options.stepsAtOnce || write.isSliceOver
            if isEnough, place + 1 < records.endIndex {
                if write.canOffload { write.keep(matches, of: index) }
                run.pause(at: index, result)
                return nil
            }
        }
        if matches.isComplete { result.after = nil } else { run.pause(at: index, result) }
        return nil
    }

    /// Validates a worker's match: others may have changed the document since.
    private func stillMatches(_ document: Document, _ write: inout WriteOperation) throws -> WriteStep<Bool> {
        guard !filter.isAlwaysTrue else { return .ready(true) }
        return try write.prepare(\.match, from: document, of: index) { [filter] in try filter.matches(document) }
    }

    /// Looks for its documents on the loop; nil if that takes long and a worker can do it.
    private func matchesInline(behind after: [UInt8]?, canPause: Bool, _ write: WriteOperation) throws -> Matches? {
        var view = write.view
        // Without a session nobody would know where to go on.
        guard canPause else { return try Matches(of: self, behind: after, in: view, bytesMax: .max) }
        guard write.canOffload else {
            return try Matches(of: self, behind: after, in: view, bytesMax: Matches.bytesMax)
        }
        view.limit = ReadLimit(documents: write.term.options.documentsReadAtOnce)
        let meter = WorkMeter(steps: write.term.options.stepsAtOnce)
        do {
            let found = try meter.run { () throws in
                try Matches(of: self, behind: after, in: view, bytesMax: Matches.bytesMax)
            }
            return meter.isSpent ? nil : found
        } catch  where ReadLimit.isReached(error) || meter.isSpent {
            return nil
        }
    }
}

extension GroupRequest {
    /// Whether one of the request's statements is about all documents that match.
    package func isAboutMany(_ statement: Document) -> Bool {
        switch operation {
        case .update: statement["multi"]?.isTruthy ?? false
        case .delete: statement["limit"]?.int64Exactly != 1
        default: false
        }
    }
}
