import CairnBSON
import CairnDefects
import CairnQuery

/// What a change of one document does to the index entries of its collection, worked out before anything is written.
struct IndexChanges {
    /// Entries that are new, or have another value than before.
    var written: [IndexEntry] = []
    var removed: [[UInt8]] = []
    /// What indexes become with this change.
    var newFlags: [(index: IndexID, flags: IndexFlags)] = []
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
        let bytesMax = options.indexEntryBytesMax
        for index in collection.indexes {
            if let touched, !index.extractor.mayChange(with: touched) { continue }
            guard index.isMaintained else {
                if new != nil { try requireUniqueness(of: index, in: collection) }
                if !index.flags.contains(.abandoned) { changes.newFlags.append((index.id, .abandoned)) }
                continue
            }
            let (first, removedBefore) = (changes.written.count, changes.removed.count)
            let before = try old.map { try index.entries(of: $0, record: record, bytesMax: bytesMax).entries } ?? []
            if let new {
                let isMultikey = try index.appendEntries(
                    of: new, record: record, bytesMax: bytesMax, to: &changes.written)
                if isMultikey, !index.isMultikey { changes.newFlags.append((index.id, .multikey)) }
            }
            if !before.isEmpty { keepDifference(from: before, since: first, in: &changes) }
            guard index.descriptor.isUnique else { continue }
            if hasTransactions {
                // A value that is given up is not free before the commit.
                for entry in changes.written[first...].map(\.key) + changes.removed[removedBefore...] {
                    try lock(Array(index.uniquePart(of: entry, record: record)), in: collection)
                }
            }
            guard let new else { continue }
            for entry in changes.written[first...] where try isTaken(index, entry.key, record: record, for: statement) {
                throw index.duplicate(entry.key, of: new, namespace: collection.descriptor.namespace)
            }
        }
        return changes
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

    /// Takes out of the entries from `first` on those that are `before` already, and notes which of these have to go. The keys of both are
    /// sorted and free of repetitions.
    private func keepDifference(from before: [IndexEntry], since first: Int, in changes: inout IndexChanges) {
        let after = Array(changes.written[first...])
        changes.written.removeSubrange(first...)
        var old = before.startIndex
        var new = after.startIndex
        while old < before.count || new < after.count {
            let order =
                old == before.count
                ? 1 : new == after.count ? -1 : ByteOrder.compare(before[old].key, after[new].key[...])
            if order < 0 {
                changes.removed.append(before[old].key)
                old += 1
                continue
            }
            // A key may stay where a type changes, as from 1 to 1.0.
            if order > 0 || before[old].value != after[new].value { changes.written.append(after[new]) }
            if order == 0 { old += 1 }
            new += 1
        }
    }

    /// Writes a document with the changes of its index entries; nil deletes it.
    func write(
        _ collection: CollectionState, record: [UInt8], document: Document?, _ changes: IndexChanges
    ) throws {
        for (id, new) in changes.newFlags {
            let flags = catalog.flags(of: collection.id, id).union(new)
            try putSystem(.indexFlags(collection.id, id), [flags.rawValue])
        }
        if !options.defects.contains(.leaveOldIndexEntries) { for entry in changes.removed { delete(entry) } }
        for entry in changes.written { put(entry.key, entry.value[...]) }
        if let document { put(record, document.bytes) } else { delete(record) }
    }
}
