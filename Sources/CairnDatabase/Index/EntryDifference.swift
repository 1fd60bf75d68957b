import CairnBSON
import CairnStorage

/// What the change of one document does to one index, as another thread hands it back.
struct EntryDifference: Sendable {
    var changes = IndexChanges()
    let isMultikey: Bool

    /// - Parameter bulkAbove: more entries than this come as ``BulkEntries``.
    init(
        in index: IndexState, record: [UInt8], old: Document?, new: Document?, bulkAbove: Int,
        _ options: GroupDatabaseOptions
    ) throws {
        isMultikey = try changes.add(index, record: record, old: old, new: new, options)
        guard changes.written.count + changes.removed.count > bulkAbove else { return }
        changes = IndexChanges(bulks: [BulkEntries(changes)], byteCount: changes.byteCount)
    }
}

/// Entries that go into the open batch and the tip in one step, however many they are. They have no positions there,
/// which only checks of unique values ask for.
///
/// Safety (`@unchecked Sendable`): the table is sorted before it leaves its thread, and only read afterwards.
struct BulkEntries: @unchecked Sendable {
    let batch: WriteBatch
    let table = TipTable()

    init(_ changes: IndexChanges) {
        batch = changes.batch
        for key in changes.removed { table.set(key, nil) }
        for entry in changes.written { table.set(entry.key, entry.value[...]) }
        table.sortIn()
    }
}
