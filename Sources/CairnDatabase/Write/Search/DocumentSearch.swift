import CairnBSON
import CairnQuery

/// Finds the document that a statement about one document means: inline, or by validating what a worker has found.
struct DocumentSearch {
    typealias Match = (key: [UInt8], document: Document)

    let collection: CollectionState
    /// The statement's place in the request.
    let statement: Int

    /// While the disk is forbidden, looks for the documents that the next statements name by `_id`. A statement can
    /// still be offloaded when an earlier one has written, but that has to commit first.
    ///
    /// - Throws: ``ReadLimit/Reached`` when one of them may be on the disk.
    static func lookAhead(_ statements: ArraySlice<Document>, in collection: CollectionState, _ write: WriteOperation)
        throws
    {
        guard statements.count > 1, !write.mayUseDisk, case let count = write.statementsAhead(changing: 1), count > 1
        else { return }
        let view = write.view
        var key: [UInt8] = []
        for statement in statements.prefix(count) {
            guard let id = statement["q"]?.asDocument?["_id"], KeySpace.isPlainID(id) else { continue }
            collection.makeIDKey(id, in: &key)
            _ = try view.record(under: key)
        }
    }

    /// The first document of the tip that matches, in the given order.
    ///
    /// - Parameter record: the `_id` of the only document that may be meant, if a router has chosen one.
    func first(
        _ filter: Filter, _ sort: SortSpecification?, hint: Value?, record: Value?, _ collation: Collation?,
        _ write: inout WriteOperation
    ) throws -> WriteStep<Match?> {
        let sort = filter.order(given: sort)
        // The rounds of an earlier statement say nothing about this one's search.
        let isBehindPreparation = statement > write.prepared?.preparedFrom ?? 0
        if record == nil, let found = write.prepared?.found[statement] {
            switch try validate(found, filter, sort, &write) {
            case .match(let match): return .ready(match)
            case .nothing: return .ready(nil)
            case .unknown: if try isBehindPreparation || mayTryAgain(after: found, write) { return .needs(.trial) }
            }
        }
        let view = write.view
        // The usual write needs no plan. Under a collation a string means all that are equal to it.
        if record == nil, hint == nil, let id = KeySpace.soleID(in: filter.source),
            id.asString == nil || collation == nil
        {
            try view.limit?.count()
            let key = collection.idKey(id)
            return .ready(collection.owns(key[...]) ? try view.record(under: key) : nil)
        }
        let plan: Plan
        if let record {
            plan = Plan(access: .records([collection.idKey(record)]), providesSort: true)
        } else {
            if write.prepared?.isWhole == true, isBehindPreparation { return .needs(.trial) }
            plan = try Planner(collection: collection, view: view, collation: collation)
                .plan(filter, sort: sort, limit: 1, hint: hint)
        }
        let source = RecordSource(view: view, collection: collection, access: plan.access)
        var best: (sortKey: [UInt8], key: [UInt8], document: Document)?
        while try source.next() {
            if record != nil, !filter.isAlwaysTrue {
                let document = source.document
                switch try write.prepare(\.match, from: document, of: statement, { try filter.matches(document) }) {
                case .needs(let need): return .needs(need)
                case .ready(let matches): guard matches else { continue }
                }
            } else {
                guard try filter.isAlwaysTrue || filter.matches(source.document) else { continue }
            }
            guard let sort, !sort.isEmpty, !plan.providesSort else { return .ready((source.key, source.document)) }
            let key = try sort.sortKey(of: source.document)
            if let best, ByteOrder.compare(best.sortKey, key[...]) <= 0 { continue }
            best = (key, source.key, source.document)
        }
        return .ready(best.map { ($0.key, $0.document) })
    }

    // MARK: - Validating a worker's search

    /// What a worker's search found for the statement, as it is now.
    private enum Validity {
        case match(Match)
        case nothing
        /// Too much has changed since: it has to be looked for again.
        case unknown
    }

    /// Brings what was found in applied state up to date with all that was written since. Where that takes long and
    /// there is another round, it is looked for again instead.
    private func validate(
        _ found: FoundRecords, _ filter: Filter, _ sort: SortSpecification?, _ write: inout WriteOperation
    ) throws -> Validity {
        guard let changed = changedRecords(after: found.since, &write) else { return .unknown }
        let view = write.view
        guard let rounds = write.prepared?.rounds, rounds < WritePreparation.roundsMax else {
            return try catchUp(found, with: changed, filter, sort, in: view)
        }
        let meter = WorkMeter(steps: write.term.options.stepsOfDocumentAtOnce)
        let result = meter.run { Result { try catchUp(found, with: changed, filter, sort, in: view) } }
        return meter.isSpent ? .unknown : try result.get()
    }

    /// False if the loop is to look for the document itself, since others keep outrunning the worker.
    ///
    /// - Throws: ``QueryError`` 112 after the last round of a search that is too long for the loop.
    private func mayTryAgain(after found: FoundRecords, _ write: WriteOperation) throws -> Bool {
        let roundsMax = found.isLong ? WritePreparation.longSearchesMax : WritePreparation.roundsMax
        guard write.prepared?.rounds ?? 0 >= roundsMax else { return true }
        guard found.isLong else { return false }
        throw QueryError(
            .writeConflict,
            "\(collection.descriptor.namespace) changes faster than the document of this write can be found: try it "
                + "again, or make an index for its filter and sort")
    }

    private func changedRecords(after since: RecentRecords.Mark, _ write: inout WriteOperation) -> ChangedRecords? {
        let (prefix, term) = (KeySpace.prefix(collection.id, .records), write.term)
        // No other thread sees the tip, which bulk writes may keep full.
        let isLate = write.prepared?.rounds ?? 0 >= 2 * WritePreparation.roundsMax && !write.hasWritten
        let countMax = RecentRecords.changedMax * (isLate ? 8 : 1)
        if let transaction = write.transaction {
            return ChangedRecords(in: prefix, after: since, of: transaction.recent, countMax: countMax)
        }
        if write.changedSinceSearch?.renew(in: prefix, after: since, of: term.recent) != true {
            write.changedSinceSearch = ChangedRecords(in: prefix, after: since, of: term.recent, countMax: countMax)
        }
        return write.changedSinceSearch
    }

    private func catchUp(
        _ found: FoundRecords, with changed: ChangedRecords, _ filter: Filter, _ sort: SortSpecification?,
        in view: ReadView
    ) throws -> Validity {
        var best: (sortKey: [UInt8], key: [UInt8], document: Document)?
        func consider(_ key: [UInt8], _ document: Document) throws {
            guard let sort, !sort.isEmpty else {
                best = best ?? ([], key, document)
                return
            }
            let sortKey = try sort.sortKey(of: document)
            if let best, ByteOrder.compare(best.sortKey, sortKey[...]) <= 0 { return }
            best = (sortKey, key, document)
        }
        // One that nobody has written since matches as it did.
        if let key = found.records.first(where: { !changed.keys.contains($0) }) {
            guard let bytes = try view.get(key[...]) else { return .unknown }
            let document = Document(trusted: bytes)
            if changed.keys.isEmpty || sort?.isEmpty ?? true { return .match((key, document)) }
            try consider(key, document)
        } else if let failure = found.failure, !changed.keys.contains(failure.record) {
            throw failure.error
        } else if !found.isComplete {
            // One that others change all the time may well match all the time.
            for key in found.records where found.isLong && sort?.isEmpty ?? true {
                guard let document = try view.get(key[...]).map({ Document(trusted: $0) }) else { continue }
                if try filter.matches(document) { return .match((key, document)) }
            }
            return .unknown
        }
        try changed.forEachDocument(in: view) { key, document in
            if try filter.isAlwaysTrue || filter.matches(document) { try consider(key, document) }
        }
        return best.map { .match(($0.key, $0.document)) } ?? .nothing
    }
}
