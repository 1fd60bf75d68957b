import CairnBSON
import CairnQuery
import CairnStorage

/// One bounded step of deleting the documents whose time is over, as an index says.
///
/// The index's entries are in the order of dates, so what is past lies together at one end: a step costs as much as it
/// deletes. Of an array each date has an entry, so the earliest decides. What is no date lies elsewhere and stays.
struct Expiry {
    let collection: CollectionState
    let index: IndexState
    let beforeMilliseconds: Int64
    let documentsMax: Int

    /// - Returns: nil when the index is not there, is not filled yet or deletes nothing.
    init?(_ request: GroupRequest, in collection: CollectionState) throws {
        let asked = ExpireDocumentsBody(request.body)
        guard let id = asked.index, let before = asked.beforeMilliseconds
        else { throw QueryError(.failedToParse, "expireDocuments needs an index and a date") }
        guard let index = collection.index(id), index.isReady, index.isMaintained,
            index.descriptor.expireAfterSeconds != nil, index.paths.count == 1, index.extractor.wildcard == nil,
            index.extractor.hashedField == nil
        else { return nil }
        self.collection = collection
        self.index = index
        beforeMilliseconds = before
        documentsMax = asked.documentsMax
    }

    /// The documents that are to go in this step, and whether there are more.
    func records(
        _ view: ReadView, bytesMax: Int
    ) throws -> (records: [(key: [UInt8], document: Document)], hasMore: Bool) {
        let past: Document = [index.paths[0]: ["$lte": .date(milliseconds: beforeMilliseconds)]]
        let bounds = IndexBounds(index, try Filter(parsing: past))
        let source = RecordSource(
            view: view, collection: collection, access: .index(index, bounds, descending: index.descending[0]))
        var records: [(key: [UInt8], document: Document)] = []
        var bytes = 0
        while try source.next() {
            if records.count == documentsMax || bytes >= bytesMax { return (records, true) }
            records.append((source.key, source.document))
            bytes += source.document.byteCount
        }
        return (records, false)
    }
}

extension Evaluator {
    /// Deletes as a client's deletion would, with all entries, in as many log entries as one request may have.
    func expireDocuments(
        _ request: GroupRequest, _ collection: CollectionState, _ context: EvaluationContext
    ) throws -> GroupReply {
        guard let expiry = try Expiry(request, in: collection) else {
            return GroupReply(ExpireDocumentsReply(deleted: 0, hasMore: false))
        }
        // All are read before the first goes: a read that needs the disk puts the request aside while nothing is written.
        let (records, hasMore) = try expiry.records(view, bytesMax: options.proposalBytesMax)
        var (passed, removed) = (0, 0)
        // The next step reads the rest again, so an eighth goes however long that takes.
        while passed < records.count, removed <= records.count / 8 || !isShareOver {
            do {
                try remove(records[passed].document, record: records[passed].key, from: collection)
                removed += 1
            } catch is Locked {
                // Its transaction may give it a later date. If not, the next pass takes it.
            }
            passed += 1
        }
        if isBatchFull { closeBatch(nowMilliseconds: context.nowMilliseconds) }
        return GroupReply(
            ExpireDocumentsReply(deleted: removed, hasMore: removed > 0 && (hasMore || passed < records.count)))
    }
}

extension GroupDatabase {
    /// The indexes of the applied state that delete documents, with the collection's epoch.
    public var expiringIndexes: [(collection: CollectionID, epoch: UInt64, index: IndexID, afterSeconds: Int64)] {
        catalog.collections.values.flatMap { collection in
            (collection.indexes + [collection.clusteredIndex].compactMap(\.self)).compactMap { index in
                guard let seconds = index.descriptor.expireAfterSeconds, index.isReady, index.isMaintained,
                    !collection.owned.isEmpty
                else {
                    return nil
                }
                return (collection.id, collection.epoch, index.id, seconds)
            }
        }.sorted { ($0.0, $0.2) < ($1.0, $1.2) }
    }
}
