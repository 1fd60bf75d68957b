import CairnBSON
import CairnQuery

extension Evaluator {
    /// What a search found for a statement, as it is now.
    enum Confirmation {
        case match(key: [UInt8], document: Document)
        case nothing
        /// Too much has changed since: it has to be looked for again.
        case unknown
    }

    /// Brings what was found in applied state up to date with all that was written since. Where that takes long and
    /// there is another round, it is looked for again instead.
    func confirm(
        _ found: FoundRecords, _ filter: Filter, _ sort: SortSpecification?, in collection: CollectionState
    ) throws -> Confirmation {
        guard let rounds = prepared?.rounds, rounds < WritePreparation.roundsMax else {
            return try catchUp(found, filter, sort, in: collection)
        }
        let meter = WorkMeter(steps: options.stepsOfDocumentAtOnce)
        let result = meter.run { Result { try catchUp(found, filter, sort, in: collection) } }
        return meter.isSpent ? .unknown : try result.get()
    }

    /// Returns when the loop is to look for a statement's document itself, since others keep outrunning the search.
    ///
    /// - Throws: ``TooManySteps`` for another round; ``QueryError`` 112 after the last.
    func requireShortSearch(after found: FoundRecords, in collection: CollectionState) throws {
        let rounds = prepared?.rounds ?? 0
        if rounds < (found.isLong ? WritePreparation.longSearchesMax : WritePreparation.roundsMax) {
            throw TooManySteps()
        }
        guard found.isLong else { return }
        throw QueryError(
            .writeConflict,
            "\(collection.descriptor.namespace) changes faster than the document of this write can be found: try it "
                + "again, or make an index for its filter and sort")
    }

    private func changedRecords(of collection: CollectionState, after since: RecentRecords.Mark) -> ChangedRecords? {
        let prefix = KeySpace.prefix(collection.id, .records)
        // No other thread sees the tip, which bulk writes may keep full.
        let isLate = prepared?.rounds ?? 0 >= 2 * WritePreparation.roundsMax && !hasWritten
        let countMax = RecentRecords.changedMax * (isLate ? 8 : 1)
        if let transaction {
            return ChangedRecords(in: prefix, after: since, of: transaction.recent, countMax: countMax)
        }
        if changedSinceSearch?.renew(in: prefix, after: since, of: recent) != true {
            changedSinceSearch = ChangedRecords(in: prefix, after: since, of: recent, countMax: countMax)
        }
        return changedSinceSearch
    }

    private func catchUp(
        _ found: FoundRecords, _ filter: Filter, _ sort: SortSpecification?, in collection: CollectionState
    ) throws -> Confirmation {
        guard let changed = changedRecords(of: collection, after: found.since) else { return .unknown }
        let view = view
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
            if changed.keys.isEmpty || sort?.isEmpty ?? true { return .match(key: key, document: document) }
            try consider(key, document)
        } else if let failure = found.failure, !changed.keys.contains(failure.record) {
            throw failure.error
        } else if !found.isComplete {
            // One that others change all the time may well match all the time.
            for key in found.records where found.isLong && sort?.isEmpty ?? true {
                guard let document = try view.get(key[...]).map({ Document(trusted: $0) }) else { continue }
                if try filter.matches(document) { return .match(key: key, document: document) }
            }
            return .unknown
        }
        try changed.forEachDocument(in: view) { key, document in
            if try filter.isAlwaysTrue || filter.matches(document) { try consider(key, document) }
        }
        return best.map { .match(key: $0.key, document: $0.document) } ?? .nothing
    }
}
