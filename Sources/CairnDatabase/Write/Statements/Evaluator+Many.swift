import CairnBSON
import CairnQuery
import CairnStorage

// Statements about all documents that match.
//
// There may be millions of them, and all other writes of the group wait while one is evaluated. So such a statement does as much at a
// time as others can wait for. How far it came is written to its session's record, in the same log entry as the changes; once that is
// applied the request is evaluated again for the rest, by this leader or, when the write is sent again, by the next one.
//
// Documents are taken in the order of their records. No change alters that order, so each document is changed once, however the change
// moves it in indexes, and whoever leads. As in MongoDB other writes may come in between: a document is changed if it matches when its
// turn comes.
extension Evaluator {
    /// Carries `change` out for the documents that match, or for the next of them; the run is paused then.
    ///
    /// - Returns: what the statement has come to so far.
    /// - Throws: ``Unprepared`` when the documents have to be looked for elsewhere.
    func forEachMatch(
        of statement: StatementAboutMany, in run: inout StatementRun, _ context: EvaluationContext,
        change: (Document, [UInt8], inout StatementResult) throws -> Void
    ) throws -> StatementResult {
        var result = run.earlierResult(statement.index) ?? StatementResult(n: 0)
        if let after = result.after, !after.starts(with: KeySpace.prefix(statement.collection.id, .records)) {
            // What was done there cannot be told from what was not.
            throw QueryError(
                .queryPlanKilled,
                "the collection was replaced while the statement ran: it was carried out for \(result.n) documents only"
            )
        }
        let known = prepared?.matches.flatMap { $0.statement == statement.index ? $0.found : nil }
        let matches = try known ?? self.matches(of: statement, behind: result.after, run)
        // They were read a moment ago; what is not in memory any more is read where it stands.
        if known != nil { letGoOn() }
        let records = matches.records(behind: result.after)
        if records.isEmpty, !matches.isComplete { throw Unprepared(statement: statement.index, after: result.after) }

        let (filter, steps) = (statement.filter, stepsLeft)
        for place in records.indices {
            let record = records[place]
            let stepsBefore = stepsLeft
            if let bytes = try view.get(record[...]) {
                let document = Document(trusted: bytes)
                do {
                    let isMatch =
                        try known == nil || filter.isAlwaysTrue
                        || work(.match, on: document, of: statement.index) { try filter.matches(document) }
                    if isMatch { try change(document, record, &result) }
                } catch
                    where (error is Unprepared || error is Locked || error is NoRoomYet) && place > records.startIndex
                {
                    // The next share begins with this document.
                    keep(matches, of: statement.index)
                    run.pause(at: statement.index, result)
                    return result
                } catch {
                    // Should the write be sent again, it must meet the same error, and not what was changed before it.
                    if hasWritten { run.remember(result, at: statement.index) }
                    throw error
                }
            }
            result.after = record
            if stepsBefore - stepsLeft > options.writeStepsMax / Self.costlyDocumentsMax,
                records.endIndex - place > Self.costlyDocumentsMax
            {
                // Others would wait for as long again and again.
                run.remember(result, at: statement.index)
                throw QueryError(.maxTimeMSExpired, "operation exceeded time limit: each document takes too long")
            }
            guard run.canPause else {
                if isBatchFull { closeBatch(nowMilliseconds: context.nowMilliseconds) }
                continue
            }
            let isEnough =
                place - records.startIndex + 1 >= options.documentsChangedAtOnce || isBatchFull
                || steps - stepsLeft > options.stepsAtOnce || isShareOver
            if isEnough, place + 1 < records.endIndex {
                if isBounded { keep(matches, of: statement.index) }
                run.pause(at: statement.index, result)
                return result
            }
        }
        guard matches.isComplete else {
            run.pause(at: statement.index, result)
            return result
        }
        result.after = nil
        return result
    }

    /// So many documents share the steps of one write where each takes many.
    private static let costlyDocumentsMax = 8

    /// Bytes of keys that are held at a time.
    static let matchBytesMax = 8 << 20

    /// Looks for the documents of a statement where others wait, as far as that is soon done.
    private func matches(
        of statement: StatementAboutMany, behind after: [UInt8]?, _ run: StatementRun
    ) throws -> Matches {
        // Without a session nobody would know where to go on.
        guard run.canPause else { return try Matches(of: statement, behind: after, in: view, bytesMax: .max) }
        guard isBounded else {
            return try Matches(of: statement, behind: after, in: view, bytesMax: Self.matchBytesMax)
        }
        let limit = ReadLimit(documents: options.documentsReadAtOnce)
        var view = view
        view.limit = limit
        let meter = WorkMeter(steps: options.stepsAtOnce)
        do {
            let found = try meter.run { () throws in
                try Matches(of: statement, behind: after, in: view, bytesMax: Self.matchBytesMax)
            }
            if !meter.isSpent { return found }
        } catch  where ReadLimit.isReached(error) || meter.isSpent {}
        throw Unprepared(statement: statement.index, after: after)
    }

    // MARK: - Statements that take long to read

    /// - Parameter name: of the field that has the change.
    func updateStatement(
        _ index: Int, _ document: Document, named name: String = "u", _ run: StatementRun,
        in collection: CollectionState, _ context: QueryContext
    ) throws -> UpdateStatement {
        if let known = prepared?.updates[index] { return known }
        try requirePreparation(of: document, changing: name, at: index, run)
        return try UpdateStatement(document, updateName: name, in: collection, context: context)
    }

    func deleteStatement(
        _ index: Int, _ document: Document, _ run: StatementRun, in collection: CollectionState,
        _ context: QueryContext
    ) throws -> DeleteStatement {
        if let known = prepared?.deletions[index] { return known }
        try requirePreparation(of: document, at: index, run)
        return try DeleteStatement(document, in: collection, context: context)
    }

    /// - Throws: ``Unprepared`` for a filter or change that others should not wait for, or what is wrong with it.
    private func requirePreparation(
        of statement: Document, changing name: String? = nil, at index: Int, _ run: StatementRun
    ) throws {
        if let error = prepared?.errors[index] { throw error }
        guard statement.byteCount > options.argumentBytesAtOnce, isBounded, run.canPause || !hasWritten else { return }
        var filterBytes = (statement["q"] ?? statement["query"])?.asDocument?.byteCount ?? 0
        filterBytes += statement["arrayFilters"]?.asArray?.document.byteCount ?? 0
        // Among the constants may be the document that `$merge` inserts.
        let constantBytes = statement["c"]?.asDocument?.byteCount ?? 0
        guard
            filterBytes > options.argumentBytesAtOnce || constantBytes >= options.bytesCopiedAtOnce
                || isLong(change: name.flatMap { statement[$0] })
        else { return }
        throw Unprepared(statement: index, after: run.earlierResult(index)?.after)
    }

    /// Paths of operators that are parsed in a few milliseconds.
    private static let pathsAtOnce = 1_000

    private func isLong(change: Value?) -> Bool {
        // A pipeline is parsed throughout, as a filter is.
        guard case .document(let fields)? = change else {
            return change?.asArray?.document.byteCount ?? 0 > options.argumentBytesAtOnce
        }
        return fields.byteCount >= options.bytesCopiedAtOnce
            || fields.prefix { $0.name.utf8.first == UInt8(ascii: "$") }
                .contains { element in
                    guard let paths = element.value.asDocument else { return false }
                    let isFilter = element.isNamed("$pull") || element.isNamed("$pullAll")
                    return paths.count > Self.pathsAtOnce || isFilter && paths.byteCount > options.argumentBytesAtOnce
                }
    }
}
