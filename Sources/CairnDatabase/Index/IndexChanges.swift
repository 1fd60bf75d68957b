import CairnBSON
import CairnProtocol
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

    /// - Returns: in which way `new` makes the index multikey.
    @inline(__always)
    mutating func add(
        _ index: IndexState, record: [UInt8], old: Document?, new: Document?, _ options: GroupDatabaseOptions
    ) throws -> IndexFlags {
        let (first, firstRemoved, bytesMax) = (written.count, removed.count, options.indexEntryBytesMax)
        let before = try old.map { try index.entries(of: $0, record: record, bytesMax: bytesMax).entries } ?? []
        let flags =
            try new.map { try index.appendEntries(of: $0, record: record, bytesMax: bytesMax, to: &written) } ?? []
        if !before.isEmpty { keepDifference(from: before, since: first) }
        for place in first..<written.count {
            byteCount += written[place].key.count + written[place].value.count + Self.framingBytes
        }
        for place in firstRemoved..<removed.count { byteCount += removed[place].count + Self.framingBytes }
        guard byteCount <= options.changeBytesMax else { throw index.entriesTooLarge }
        return flags
    }

    /// The same by another thread's result.
    mutating func add(_ difference: EntryDifference) -> IndexFlags {
        add(difference.changes)
        return difference.flags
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

extension IndexChanges {
    /// Compares the entries of a document before and after a change, and checks uniqueness against the tip.
    ///
    /// - Parameter touched: the paths that may differ, when that is known. Indexes on other paths are left out.
    /// - Throws: ``QueryError`` 11000 when a unique index has another document under one of the new entries.
    static func validate(
        _ change: DocumentChange, touched: [BSONString]?, _ write: inout WriteOperation
    ) throws -> WriteStep<IndexChanges> {
        let (collection, record, term) = (change.collection, change.key, write.term)
        var known: [IndexID: EntryDifference]?
        let many = try prepareMany(of: change, in: collection.indexes, touched: touched, &write)
        if let need = many.need(orUse: { known = $0 }) { return .needs(need) }
        var changes = IndexChanges()
        changes.written.reserveCapacity(change.new == nil ? 0 : collection.indexes.count)
        for index in collection.indexes {
            if let touched, !index.extractor.mayChange(with: touched) { continue }
            guard index.isMaintained else {
                if change.new != nil { try requireUniqueness(of: index, in: collection) }
                if !index.flags.contains(.abandoned) { changes.newFlags.append((index.id, .abandoned)) }
                continue
            }
            let (first, removedBefore) = (changes.written.count, changes.removed.count)
            let flags =
                if let difference = known?[index.id] {
                    changes.add(difference)
                } else {
                    try changes.add(index, record: record, old: change.old, new: change.new, term.options)
                }
            if !index.flags.covers(flags) { changes.newFlags.append((index.id, flags)) }
            guard collection.refusesDuplicates(in: index) else { continue }
            let values = UniqueValues(of: change)
            if term.hasTransactions || !term.journals.isEmpty {
                // A value that is given up is not free before the commit.
                for entry in changes.written[first...].map(\.key) + changes.removed[removedBefore...] {
                    let value = index.uniquePart(of: entry, record: record)
                    if let need = try values.claim(value, write) { return .needs(need) }
                }
            }
            for entry in changes.written[first...] {
                if let need = try values.validate(entry.key, in: index, isOneOfMany: known != nil, &write) {
                    return .needs(need)
                }
            }
        }
        if let known {
            let unique = collection.indexes.filter(collection.refusesDuplicates).flatMap { index in
                (known[index.id]?.changes.bulks ?? []).map { UniqueBulk($0, in: index, record: record) }
            }
            if let need = try UniqueValues(of: change).validate(unique, &write) { return .needs(need) }
        }
        return .ready(changes)
    }

    /// Has a worker compute the entries where they are many; nil where they are not.
    static func prepareMany(
        of change: DocumentChange, in indexes: [IndexState], touched: [BSONString]?, _ write: inout WriteOperation
    ) throws -> WriteStep<[IndexID: EntryDifference]?> {
        let few = write.term.options.entriesOfDocumentAtOnce
        guard max(change.old?.byteCount ?? 0, change.new?.byteCount ?? 0) > few, write.canOffload,
            change.statement != nil
        else { return .ready(nil) }
        let (record, old, new) = (change.key, change.old, change.new)
        let indexes = indexes.filter { $0.isMaintained && touched.map($0.extractor.mayChange(with:)) != false }
        guard [old, new].contains(where: { EntryEstimate.isMore(than: few, of: $0, in: indexes) }) else {
            return .ready(nil)
        }
        // Of many who change one document side by side, all but one would work in vain; and the entries of a small
        // document may be as large as the largest.
        if write.takesReservation, !write.hasWritten, let need = write.reserve() { return .needs(need) }
        let (document, isProposed, options) = (new ?? old ?? Document(), write.transaction == nil, write.term.options)
        let step = try write.prepare(\.entries, from: document, replacing: old, of: change.statement, isLong: true) {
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
        } holds: {
            $0.values.allSatisfy { $0.record == record }
        }
        return step.then { known in
            for bulk in known.values.flatMap(\.changes.bulks) { write.term.largeTables.keep(bulk.table) }
            return .ready(known)
        }
    }

    /// - Throws: code 117 when an index that is not maintained is unique, until its successor can see to that. One that
    ///   was never filled has promised nothing.
    private static func requireUniqueness(of index: IndexState, in collection: CollectionState) throws(QueryError) {
        guard index.descriptor.isUnique, index.isReady, index.descriptor.predecessor == nil,
            !collection.indexes.contains(where: {
                $0.descriptor.predecessor == index.id && $0.isReady && $0.isMaintained
            })
        else { return }
        throw QueryError(
            .conflictingOperationInProgress,
            "the unique index \(index.descriptor.name) was made by other collation rules and is rebuilt once all nodes "
                + "run the same build: try again then")
    }
}
