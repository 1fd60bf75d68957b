/// What a compaction has to read of the tables that it was chosen for, and what becomes of the others.
///
/// The choice goes by the tables' ranges, and within these there is often nothing to merge: level 0 has a new collection and a few
/// system keys, and between them lie the tables of all other collections. Those stay as they are. And what a range deletion covers as a
/// whole, a dropped collection for one, goes without having been read.
struct MergePlan {
    /// The tables whose entries are merged, each with its level, newest to oldest.
    private(set) var merged: [(level: Int, table: Table)] = []
    /// Tables of which nobody can see anything any more.
    private(set) var deleted: [Table] = []
    /// Tables of the output level that nothing from above falls into, in key order. No new table may reach over one of them.
    private(set) var spared: [Table] = []
    /// The range deletions of all inputs.
    private(set) var tombstones: [RangeTombstone] = []

    /// Reads at most one block of each upper table for each one of the output level.
    ///
    /// - Parameter sparedBytesMin: Smaller tables are merged in any case, so that no more than one small table is left between two
    ///   that were spared.
    init(_ compaction: Compaction, _ retained: RetainedVersions, sparedBytesMin: UInt64) throws(StorageError) {
        for (_, table) in compaction.inputs where table.description.rangeTombstones > 0 {
            tombstones += try table.reader().tombstones.tombstones
        }
        var upper: [TableIterator] = []
        for (level, table) in compaction.inputs {
            if Self.isForgotten(table.description, retained)
                || tombstones.contains(where: { Self.deletes($0, table.description, retained) })
            {
                deleted.append(table)
            } else if level < compaction.outputLevel {
                merged.append((level, table))
                upper.append(try table.reader().makeIterator(.passing))
            } else if !upper.isEmpty, table.description.byteCount >= sparedBytesMin, try isSpared(table, by: upper) {
                spared.append(table)
            } else {
                merged.append((level, table))
            }
        }
    }

    /// What is read, in bytes.
    var byteCount: UInt64 { merged.reduce(0) { $0 + $1.table.description.byteCount } }

    /// What the output replaces.
    var replaced: [Table] { merged.map(\.table) + deleted }

    /// Whether each entry of a table was superseded, by another one or by a range deletion, and no reader can look from before that.
    private static func isForgotten(_ table: TableDescription, _ retained: RetainedVersions) -> Bool {
        table.superseded == table.entries && retained.isSeenByAll(table.largestVersion)
    }

    /// Whether all of a table was deleted by one range deletion, and no reader can look from before that.
    private static func deletes(
        _ tombstone: RangeTombstone, _ table: TableDescription, _ retained: RetainedVersions
    ) -> Bool {
        let range = KeyRange(smallest: tombstone.from, largest: tombstone.to, largestIsExclusive: true)
        return table.largestVersion < tombstone.version && range.union(table.range) == range
            && !retained.isNeeded(table.smallestVersion, supersededAt: tombstone.version)
    }

    private func isSpared(_ table: Table, by upper: [TableIterator]) throws(StorageError) -> Bool {
        let range = table.range
        let isDeletedFrom = tombstones.contains {
            range.overlaps(KeyRange(smallest: $0.from, largest: $0.to, largestIsExclusive: true))
        }
        if isDeletedFrom { return false }
        for iterator in upper {
            try range.smallest.withBorrowedBytes { (key) throws(StorageError) in try iterator.seek(to: key, .max) }
            if iterator.isValid, !range.isBefore(iterator.key) { return false }
        }
        return true
    }
}
