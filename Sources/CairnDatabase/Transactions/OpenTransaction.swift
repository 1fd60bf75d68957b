import Algorithms
import CairnBase
import CairnProtocol
import CairnStorage

/// What a leader holds of one transaction: its writes over its snapshot, and its locks.
///
/// Nothing of it is replicated before the commit, so it dies with the term.
final class OpenTransaction {
    let id: SessionStamp
    /// See ``TransactionMark/workspace``; 0 for one that a former leader has staged.
    let workspace: UInt64
    let snapshot: Version
    /// When it was opened here, or last made a step of its commit, by the monotonic clock.
    var since: UInt64
    /// When its router was last heard of.
    var heardAt: UInt64

    /// What the proposals say of it. From then on it takes no statement, and nobody here may abort it by themselves.
    var record: StagedRecord?
    /// The writes that are not staged yet.
    var unstaged: Writes?

    private var youngest = TipTable()
    private var frozen: [TipTable] = []
    /// Each search for the first match would pass all that the statements before it have deleted.
    private let gaps = KnownGaps()
    /// Whether no staged transaction can still add to the snapshot of the collection that the statement at hand is
    /// about. Otherwise what looks like a gap may be none.
    var isSnapshotWhole = false
    /// Counts what it has written.
    private(set) var position: TipPosition = 0
    private(set) var byteCount = 0
    /// Those of them that are records for change streams.
    var recordedByteCount = 0
    private(set) var recent = RecentRecords()
    private(set) var totals: [CollectionID: CollectionTotals] = [:]
    /// What its statements did, so that a request that comes twice acts once.
    private(set) var sessions: [SessionID: SessionRecord] = [:]
    /// Those that it has taken one by one, and how many more it has.
    var locks: [[UInt8]] = []
    var bulkLockCount = 0
    /// Those that it has locked or read something of.
    var collections: Set<CollectionID> = []
    /// Empty unless it is serializable.
    var reads = ReadSet()

    init(_ id: SessionStamp, workspace: UInt64, snapshot: Version, now: UInt64) {
        self.id = id
        self.workspace = workspace
        self.snapshot = snapshot
        (since, heardAt) = (now, now)
    }

    var isOpen: Bool { record == nil }
    var lockCount: Int { locks.count + bulkLockCount }
    var isInherited: Bool { workspace == 0 }
    var layers: Layers { Layers(youngest: youngest, frozen: frozen, gaps: isSnapshotWhole ? gaps.state : nil) }

    /// Whether it has written no more than so much. That somebody watches must not make it too large, so records have
    /// a bound of their own: an update's may have the document twice, and the difference.
    func fits(in bytesMax: Int) -> Bool {
        byteCount - recordedByteCount <= bytesMax && recordedByteCount <= 3 * bytesMax
    }

    func set(_ key: [UInt8], _ value: ArraySlice<UInt8>?) {
        position += 1
        byteCount += key.count + (value?.count ?? 0)
        if KeySpace.isRecord(key) { recent.note(key, at: position) }
        gaps.noteWrite(of: key, isPut: value != nil)
        youngest.set(key, value)
    }

    /// Lays index entries over all that was written so far.
    func add(_ bulk: BulkEntries) {
        position += TipPosition(bulk.count)
        byteCount += bulk.byteCount
        gaps.noteWriteAnywhere()
        youngest.sortIn()
        if !youngest.isEmpty { frozen.insert(exchange(&youngest, with: TipTable()), at: 0) }
        frozen.insert(bulk.table, at: 0)
    }

    func count(_ collection: CollectionID, documents: Int, bytes: Int) {
        let change = CollectionTotals(documents: Int64(documents), bytes: Int64(bytes))
        totals[collection] = totals[collection].map { $0 + change } ?? change
    }

    func store(_ record: SessionRecord, of session: SessionID) {
        position += 1
        sessions[session] = record
    }

    // MARK: - Lending

    /// What it sees now. That stays as it is, for any thread and for as long as a cursor holds it.
    func lend() -> Overlay {
        youngest.sortIn()
        return Overlay(snapshot: snapshot, layers: layers)
    }

    /// Begins a new table if somebody still reads the last one.
    func beginWriting() {
        guard !isKnownUniquelyReferenced(&youngest) else { return }
        var table = exchange(&youngest, with: TipTable())
        // As in a binary counter, so that there are few tables and each write is copied few times.
        while let older = frozen.first, older.generation <= min(2 * table.generation, Self.mergedWritesMax) {
            let merged = TipTable()
            for entry in Writes([table, frozen.removeFirst()]) { merged.set(entry.key, entry.value) }
            merged.sortIn()
            table = merged
        }
        frozen.insert(table, at: 0)
    }

    private static let mergedWritesMax = 2_048

    /// Each statement pays for the order of what it wrote, or the commit would for all of them at once.
    func endWriting() { youngest.sortIn() }

    /// The last write of each key in some tables, in the order of the keys. The tables must not change meanwhile.
    struct Writes: Sequence, IteratorProtocol {
        private typealias Head = (entry: TipTable.Entry, cursor: TipTable.Cursor, age: Int)

        /// What each table has next. The last has the least key, and of equal keys the youngest write.
        private var heads: [Head] = []

        /// - Parameter tables: youngest first.
        init(_ tables: [TipTable]) {
            for (age, table) in tables.enumerated() { insert(table.cursor(atOrAfter: []), age) }
        }

        mutating func next() -> TipTable.Entry? {
            guard let entry = heads.last?.entry else { return nil }
            repeat {
                var head = heads.removeLast()
                head.cursor.next()
                insert(head.cursor, head.age)
            } while heads.last?.entry.key == entry.key
            return entry
        }

        private mutating func insert(_ cursor: TipTable.Cursor, _ age: Int) {
            guard let entry = cursor.entry else { return }
            let place = heads.partitioningIndex {
                let order = ByteOrder.compare($0.entry.key, entry.key[...])
                return order < 0 || order == 0 && $0.age <= age
            }
            heads.insert((entry, cursor, age), at: place)
        }
    }
}

/// A transaction's writes over its snapshot, as they were at one moment.
///
/// Safety: any thread may read it. Its tables are sorted, and ``OpenTransaction/beginWriting()`` leaves lent ones
/// alone.
struct Overlay: @unchecked Sendable {
    let snapshot: Version
    let layers: Layers
}

/// What a serializable transaction has read: documents that it named by `_id`, and collections that it searched.
struct ReadSet {
    private(set) var records: Set<[UInt8]> = []
    private(set) var collections: Set<CollectionID> = []

    /// The commit looks at each, while others wait.
    private static let recordsMax = 500

    var isEmpty: Bool { records.isEmpty && collections.isEmpty }

    /// - Parameter named: nil for a search.
    mutating func add(_ named: [[UInt8]]?, of collection: CollectionID) {
        if let named, records.count + named.count <= Self.recordsMax {
            records.formUnion(named)
        } else {
            collections.insert(collection)
        }
    }
}
