import Algorithms
import CairnBSON
import CairnProtocol
import CairnStorage

/// A sorted run of an index build: the entries of some thousand neighbouring documents, made by a worker from applied
/// state, which the loop puts into the log in one piece.
///
/// Writes go on meanwhile and maintain the index. So the entries of a document that was written since are deleted
/// again behind the run, and made anew of what it is by then.
struct IndexRun: Sendable {
    enum Progress: Sendable {
        case wanted
        /// Nil where the loop has to take the next documents itself.
        case made(IndexRun?)
    }

    /// Of the documents that it reads.
    private static let bytesMax = 4 * IndexBuildStep.bytesMax

    let bulk: BulkEntries
    private(set) var flags: IndexFlags = []
    /// The key of the record behind its documents; nil when there is none.
    private(set) var next: [UInt8]?
    private var records: [(key: [UInt8], entries: Range<Int>)] = []
    /// In the order of their records.
    private let entries: [IndexEntry]
    private let since: RecentRecords.Mark

    var documentCount: Int { records.count }

    /// It ends before a document that has many entries or cannot be indexed, and is nil if that is the first.
    ///
    /// - Precondition: the view has the index, and all that was written up to `since`.
    init?(
        _ asked: BuildIndexBody, of index: IndexState, in collection: CollectionState, _ view: ReadView,
        since: RecentRecords.Mark, _ options: GroupDatabaseOptions
    ) throws {
        let entriesMax = options.entriesOfDocumentAtOnce
        var (changes, bytes) = (IndexChanges(), 0)
        let cursor = try IndexBuildStep.records(of: collection, asked, in: view)
        while try cursor.next() {
            let (key, document, first) = (Array(cursor.key), Document(trusted: cursor.value), changes.written.count)
            guard records.count < asked.documentsMax ?? entriesMax, first < entriesMax,
                bytes < Self.bytesMax, changes.byteCount < IndexBuildStep.bytesMax,
                !EntryEstimate.isMore(than: entriesMax, of: document, in: [index])
            else {
                next = key
                break
            }
            var own = IndexChanges()
            guard let made = try? own.add(index, record: key, old: nil, new: document, options),
                own.byteCount < IndexBuildStep.bytesMax
            else {
                next = key
                break
            }
            changes.add(own)
            flags.formUnion(made)
            records.append((key, first..<changes.written.count))
            bytes += document.byteCount
        }
        guard !records.isEmpty else { return nil }
        let entries = changes.written
        // Places are sorted, since to move an entry counts references.
        let order = entries.indices.sorted { ByteOrder.compare(entries[$0].key, entries[$1].key[...]) < 0 }
        changes.written = order.map { entries[$0] }
        (self.entries, self.since, bulk) = (entries, since, BulkEntries(changes))
    }

    /// Those of its records that were written since it was made, ascending, and its entries of them; nil when they are
    /// not known.
    func outdated(by recent: RecentRecords, in collection: CollectionID) -> (records: [[UInt8]], entries: [[UInt8]])? {
        let prefix = KeySpace.prefix(collection, .records)
        guard let changed = recent.changed(in: prefix, after: since, countMax: RecentRecords.changedMax) else {
            return nil
        }
        let places = changed.compactMap { key -> Int? in
            let place = records.partitioningIndex { ByteOrder.compare($0.key, key[...]) >= 0 }
            return place < records.count && records[place].key == key ? place : nil
        }.sorted()
        return (places.map { records[$0].key }, places.flatMap { entries[records[$0].entries].map(\.key) })
    }
}
