import CairnBSON
import CairnStorage

/// What the change of one document does to one index, as another thread hands it back.
struct EntryDifference: Sendable {
    var changes = IndexChanges()
    /// In which way the new entries make the index multikey.
    let flags: IndexFlags
    /// The key with which the entries end. An equal document may come again under another birth.
    let record: [UInt8]

    /// - Parameter bulkAbove: more entries than this come as ``BulkEntries``.
    init(
        in index: IndexState, record: [UInt8], old: Document?, new: Document?, bulkAbove: Int,
        _ options: GroupDatabaseOptions
    ) throws {
        self.record = record
        flags = try changes.add(index, record: record, old: old, new: new, options)
        if changes.singleCount > bulkAbove { changes = changes.inBulk }
    }
}

/// Entries that go into the open batch and the tip, or into a transaction, in one step, however many they are.
///
/// Safety (`@unchecked Sendable`): the table is sorted before it leaves its thread, and only read afterwards.
struct BulkEntries: @unchecked Sendable {
    let batch: WriteBatch
    let table = TipTable()
    /// Of keys and values.
    let byteCount: Int
    /// The batch as a tree, if it is to begin a memtable.
    var sorted: PresortedWrites?

    var count: Int { batch.count }

    init(_ changes: IndexChanges) {
        batch = changes.batch
        // Their position is not known yet. The tip has this table only for as long as they are not applied.
        for key in changes.removed { table.set(key, nil, position: .max) }
        for entry in changes.written { table.set(entry.key, entry.value[...], position: .max) }
        table.sortIn()
        byteCount = changes.byteCount - batch.count * IndexChanges.framingBytes
    }
}
