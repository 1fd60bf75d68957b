import CairnBSON
import CairnDefects
import CairnQuery
import CairnStorage

/// What a change of one document does to the index entries of its collection, worked out before anything is written.
struct IndexChanges {
    /// Entries that are new, or have another value than before.
    var written: [IndexEntry] = []
    var removed: [[UInt8]] = []
    /// What indexes become with this change.
    var newFlags: [(index: IndexID, flags: IndexFlags)] = []
    var bulks: [BulkEntries] = []
    /// What all of them take of a batch at most.
    var byteCount = 0

    /// Of an operation's kind and lengths.
    static let framingBytes = 7

    /// Entries that are in no bulk.
    var singleCount: Int { written.count + removed.count }

    /// The same entries as one bulk.
    var inBulk: IndexChanges { IndexChanges(bulks: [BulkEntries(self)], byteCount: byteCount) }

    /// Sorts a bulk that will be a memtable of its own, while the group's other writes do not wait for that yet.
    ///
    /// - Returns: whether there is one.
    @discardableResult
    mutating func presort(_ options: GroupDatabaseOptions) -> Bool {
        guard let place = bulks.firstIndex(where: { $0.count > options.writesAppliedAtOnce }) else { return false }
        bulks[place].sorted = PresortedWrites(bulks[place].batch)
        return true
    }

    /// Without the bulks.
    var batch: WriteBatch {
        var batch = WriteBatch()
        batch.reserveCapacity(byteCount)
        for key in removed { batch.delete(key) }
        for entry in written { batch.put(entry.key, entry.value) }
        return batch
    }

    /// - Returns: whether `new` makes the index multikey.
    @inline(__always)
    mutating func add(
        _ index: IndexState, record: [UInt8], old: Document?, new: Document?, _ options: GroupDatabaseOptions
    ) throws -> Bool {
        let (first, firstRemoved, bytesMax) = (written.count, removed.count, options.indexEntryBytesMax)
        let before = try old.map { try index.entries(of: $0, record: record, bytesMax: bytesMax).entries } ?? []
        let isMultikey =
            try new.map { try index.appendEntries(of: $0, record: record, bytesMax: bytesMax, to: &written) } ?? false
        if !before.isEmpty { keepDifference(from: before, since: first) }
        for place in first..<written.count {
            byteCount += written[place].key.count + written[place].value.count + Self.framingBytes
        }
        for place in firstRemoved..<removed.count { byteCount += removed[place].count + Self.framingBytes }
        guard byteCount <= options.changeBytesMax else { throw index.entriesTooLarge }
        return isMultikey
    }

    /// The same by another thread's result.
    mutating func add(_ difference: EntryDifference) -> Bool {
        add(difference.changes)
        return difference.isMultikey
    }

    /// Adds the entries of others.
    mutating func add(_ others: IndexChanges) {
        written += others.written
        removed += others.removed
        bulks += others.bulks
        byteCount += others.byteCount
    }

    /// Takes out of the entries from `first` on those that are `before` already, and notes which of these have to go.
    /// The keys of both are sorted and free of repetitions.
    private mutating func keepDifference(from before: [IndexEntry], since first: Int) {
        let after = Array(written[first...])
        written.removeSubrange(first...)
        var old = before.startIndex
        var new = after.startIndex
        while old < before.count || new < after.count {
            let order =
                old == before.count
                ? 1 : new == after.count ? -1 : ByteOrder.compare(before[old].key, after[new].key[...])
            if order < 0 {
                removed.append(before[old].key)
                old += 1
                continue
            }
            // A key may stay where a type changes, as from 1 to 1.0.
            if order > 0 || before[old].value != after[new].value { written.append(after[new]) }
            if order == 0 { old += 1 }
            new += 1
        }
    }
}

extension Evaluator {
    /// Compares the entries of `old` and `new`, which have the same record key, and checks uniqueness against the tip.
    ///
    /// - Parameters:
    ///   - old: nil for an insertion.
    ///   - new: nil for a deletion.
    ///   - touched: the paths that may differ, when that is known; indexes that have nothing to do with them are left out.
    ///   - statement: its place in the request; nil when it cannot be put aside.
    /// - Throws: ``QueryError`` 11000 when a unique index has another document under one of the new entries;
    ///   ``Unprepared`` when another thread has to find that out.
    func indexChanges(
        _ collection: CollectionState, record: [UInt8], old: Document?, new: Document?, touched: [String]? = nil,
        of statement: Int? = nil
    ) throws -> IndexChanges {
        var changes = IndexChanges()
        changes.written.reserveCapacity(new == nil ? 0 : collection.indexes.count)
        let known = try longDifferences(collection.indexes, record: record, old: old, new: new, touched, of: statement)
        for index in collection.indexes {
            if let touched, !index.extractor.mayChange(with: touched) { continue }
            guard index.isMaintained else {
                if new != nil { try requireUniqueness(of: index, in: collection) }
                if !index.flags.contains(.abandoned) { changes.newFlags.append((index.id, .abandoned)) }
                continue
            }
            let (first, removedBefore) = (changes.written.count, changes.removed.count)
            let isMultikey =
                if let difference = known?[index.id] {
                    changes.add(difference)
                } else {
                    try changes.add(index, record: record, old: old, new: new, options)
                }
            if isMultikey, !index.isMultikey { changes.newFlags.append((index.id, .multikey)) }
            guard index.descriptor.isUnique else { continue }
            if hasTransactions || !journals.isEmpty {
                // A value that is given up is not free before the commit.
                for entry in changes.written[first...].map(\.key) + changes.removed[removedBefore...] {
                    try claim(index.uniquePart(of: entry, record: record), in: collection)
                }
            }
            guard let new else { continue }
            for entry in changes.written[first...] where try isTaken(index, entry.key, record: record, for: statement) {
                throw try duplicate(entry.key, in: index, collection, of: new, known == nil ? nil : statement)
            }
        }
        if let known, let statement {
            let unique = collection.indexes.filter(\.descriptor.isUnique).flatMap { index in
                (known[index.id]?.changes.bulks ?? []).map { UniqueBulk($0, in: index, record: record) }
            }
            try requireFree(unique, of: new ?? old ?? Document(), in: collection, statement)
        }
        return changes
    }

    /// Has another thread work the entries out where they are many; nil where they are not.
    func longDifferences(
        _ indexes: [IndexState], record: [UInt8], old: Document?, new: Document?, _ touched: [String]?,
        of statement: Int?
    ) throws -> [IndexID: EntryDifference]? {
        let few = options.entriesOfDocumentAtOnce
        guard max(old?.byteCount ?? 0, new?.byteCount ?? 0) > few, isBounded, statement != nil else { return nil }
        let indexes = indexes.filter { $0.isMaintained && touched.map($0.extractor.mayChange(with:)) != false }
        guard [old, new].contains(where: { EntryEstimate.isMore(than: few, of: $0, in: indexes) }) else { return nil }
        // Of many who change one document side by side, all but one would work in vain; and the entries of a small
        // document may be as large as the largest.
        if mayWaitForRoom, !hasWritten { try requireRoom() }
        let (document, isProposed) = (new ?? old ?? Document(), transaction == nil)
        let known = try work(.entries, on: document, replacing: old, of: statement, isLong: true) { [options] in
            var (differences, byteCount, singleCount) = ([IndexID: EntryDifference](), 0, 0)
            for index in indexes {
                let difference = try EntryDifference(
                    in: index, record: record, old: old, new: new, bulkAbove: few / 4 - singleCount, options)
                differences[index.id] = difference
                byteCount += difference.changes.byteCount
                singleCount += difference.changes.singleCount
                guard byteCount <= options.changeBytesMax else { throw index.entriesTooLarge }
            }
            // A memtable begins with one such bulk.
            for index in indexes where isProposed {
                if differences[index.id]?.changes.presort(options) == true { break }
            }
            return differences
        }
        for bulk in known.values.flatMap(\.changes.bulks) { largeTables.keep(bulk.table) }
        return known
    }

    /// - Throws: code 117 when an index that is not maintained is unique, until its successor can see to that.
    private func requireUniqueness(of index: IndexState, in collection: CollectionState) throws(QueryError) {
        guard index.descriptor.isUnique, index.descriptor.predecessor == nil,
            !collection.indexes.contains(where: {
                $0.descriptor.predecessor == index.id && $0.isReady && $0.isMaintained
            })
        else { return }
        throw QueryError(
            .conflictingOperationInProgress,
            "the unique index \(index.descriptor.name) was made by other collation rules and is rebuilt once all nodes "
                + "run the same build: try again then")
    }

    func write(_ changes: IndexChanges, in collection: CollectionState) throws {
        for (id, new) in changes.newFlags {
            let flags = catalog.flags(of: collection.id, id).union(new)
            try putSystem(.indexFlags(collection.id, id), [flags.rawValue])
        }
        if !options.defects.contains(.leaveOldIndexEntries) { for entry in changes.removed { delete(entry) } }
        for entry in changes.written { put(entry.key, entry.value[...]) }
        for bulk in changes.bulks { write(bulk) }
    }
}
