import CairnBSON
import CairnProtocol
import CairnQuery
import CairnStorage

/// One bounded step of deleting the documents whose time is over, as an index says.
///
/// The index's entries are in the order of dates, so what is past lies together at one end: a step reads what it
/// deletes, and goes on where the one before it has ended. The first of a pass comes by the deletions of former passes;
/// where those are many, its preparation does. Of an array each date has an entry, so the earliest decides. What is no
/// date lies elsewhere and stays.
struct Expiry {
    let collection: CollectionState
    let index: IndexState
    let beforeMilliseconds: Int64
    let documentsMax: Int
    private let resume: [UInt8]?

    /// - Returns: nil when the index is not there, is not filled yet or deletes nothing.
    init?(_ request: GroupRequest, in collection: CollectionState) throws {
        let asked = ExpireDocumentsBody(request.body)
        guard let id = asked.index, let before = asked.beforeMilliseconds
        else { throw QueryError(.failedToParse, "expireDocuments needs an index and a date") }
        guard let index = collection.index(id), index.isReady, index.isMaintained,
            index.descriptor.expireAfterSeconds != nil, index.paths.count == 1, index.extractor.holdsValuesOnly
        else { return nil }
        self.collection = collection
        self.index = index
        beforeMilliseconds = before
        documentsMax = asked.documentsMax
        resume = asked.resume.map { Array($0.data) }
    }

    /// The documents that are to go in one step, and whether there are more.
    typealias Step = (records: [Found], hasMore: Bool)
    typealias Found = (key: [UInt8], document: Document, entry: [UInt8])

    func records(_ view: ReadView, bytesMax: Int) throws -> Step {
        let past: Document = [index.paths[0].string: ["$lte": .date(milliseconds: beforeMilliseconds)]]
        var bounds = IndexBounds(index, try Filter(parsing: past))
        if let resume, bounds.hasRange, let range = bounds.ranges.first, bounds.ranges.count == 1,
            range.lower.lexicographicallyPrecedes(resume), resume.lexicographicallyPrecedes(range.upper)
        {
            if index.descending[0] { bounds.ranges[0].upper = resume } else { bounds.ranges[0].lower = resume + [0] }
        }
        let source = RecordSource(
            view: view, collection: collection, access: .index(index, bounds, descending: index.descending[0]))
        var records: [Found] = []
        var bytes = 0
        while try source.next() {
            if records.count == documentsMax || bytes >= bytesMax { return (records, true) }
            records.append((source.key, source.document, index.isClustered ? source.key : Array(source.entry)))
            bytes += source.document.byteCount
        }
        return (records, false)
    }

    /// Deletes as a client's deletion would, with all entries, in as many log entries as one request may have.
    static func execute(
        _ request: GroupRequest, on collection: CollectionState, _ write: inout WriteOperation
    ) throws -> WriteStep<GroupReply> {
        guard let expiry = try Expiry(request, in: collection) else {
            return .ready(GroupReply(ExpireDocumentsReply(deleted: 0, next: nil)))
        }
        // All are read before the first goes, while the request can still be offloaded.
        let (known, view) = (write.prepared?.expired, write.view)
        let (records, hasMore) = try known ?? expiry.records(view, bytesMax: write.term.options.proposalBytesMax)
        // What was written since its preparation may have a later date. If not, the next pass takes it.
        let isStillPast = try records.map { try known == nil || view.get($0.key[...]) == $0.document.bytes }
        var (passed, removed) = (0, 0)
        // The next step reads the rest again, so an eighth goes however long that takes.
        deleting: while passed < records.count, passed <= records.count / 8 || !write.isSliceOver {
            if isStillPast[passed] {
                let match = (records[passed].key, records[passed].document)
                switch try DocumentChange(deleting: match, from: collection, statement: 0).execute(&write) {
                case nil: removed += 1
                // The next pass also takes what a transaction has written.
                case .blocked?: break
                // The next step begins with this document.
                case _? where removed > 0: break deleting
                case let need?: return .needs(need)
                }
            }
            passed += 1
            write.term.closeBatchIfFull(write.context)
        }
        let next = passed > 0 && (hasMore || passed < records.count) ? Binary(records[passed - 1].entry) : nil
        return .ready(GroupReply(ExpireDocumentsReply(deleted: removed, next: next)))
    }
}
