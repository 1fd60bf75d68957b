import Algorithms

/// One generation of a tip: what proposals wrote, in key order, newest value a key.
///
/// Entries lie in leaves of at most ``leafEntriesMax``, and the leaves in one array: a search is two binary searches, an
/// insertion moves a few kilobytes. A table lives for the few milliseconds that its proposals take to be applied, so it
/// never shrinks; it is dropped whole.
///
/// Entries of indexes are put in their order when somebody looks there. Insertions do that for unique indexes and in capped
/// collections, whose order lies among the indexes.
///
/// - Invariant: leaves are not empty (except the only one of an empty table), and keys ascend over all leaves.
final class TipTable {
    struct Entry {
        let key: [UInt8]
        /// nil: deleted.
        var value: ArraySlice<UInt8>?
        /// Of the proposal that carries it.
        var position: TipPosition = 0
    }

    private final class Leaf {
        var entries: [Entry]
        init(_ entries: [Entry]) { self.entries = entries }

        @inline(__always)
        func begins(after key: ArraySlice<UInt8>) -> Bool { ByteOrder.compare(entries[0].key, key) > 0 }
    }

    private static let leafEntriesMax = 128

    private var leaves: [Leaf] = [Leaf([])]
    /// The leaf of the last insertion. The keys of a bulk write mostly follow each other.
    private var finger = 0
    /// Entries of indexes that are in no leaf yet, in the order in which they were written.
    private var unsorted: [Entry] = []
    /// Counts changes, so that a cursor that outlived one is caught.
    private(set) var generation = 0

    var isEmpty: Bool { unsorted.isEmpty && leaves[0].entries.isEmpty }

    /// The entry of `key`: `.some(nil)` is a deletion, nil means that this generation says nothing about the key.
    func lookup(_ key: ArraySlice<UInt8>) -> ArraySlice<UInt8>?? {
        if !unsorted.isEmpty, KeySpace.isIndexEntry(key) { sortIn() }
        let leaf = leaves[leafIndex(for: key)]
        let (index, found) = Self.position(of: key, in: leaf.entries)
        return found ? .some(leaf.entries[index].value) : nil
    }

    func set(_ key: [UInt8], _ value: ArraySlice<UInt8>?, position: TipPosition = 0) {
        generation &+= 1
        let entry = Entry(key: key, value: value, position: position)
        if KeySpace.isIndexEntry(key[...]) { unsorted.append(entry) } else { insert(entry) }
    }

    /// Afterwards nothing that reads the table changes it, until the next ``set(_:_:position:)``.
    func sortIn() {
        guard !unsorted.isEmpty else { return }
        let entries = unsorted
        unsorted = []
        for entry in entries { insert(entry) }
    }

    private func insert(_ entry: Entry) {
        let at = leafIndex(for: entry.key[...])
        finger = at
        let leaf = leaves[at]
        let (index, found) = Self.position(of: entry.key[...], in: leaf.entries)
        if found {
            leaf.entries[index] = entry
            return
        }
        leaf.entries.insert(entry, at: index)
        guard leaf.entries.count > Self.leafEntriesMax else { return }
        // Ascending keys are common (generated ids within a slot, index builds): leave the left half full then.
        let middle = index == leaf.entries.count - 1 ? index : leaf.entries.count / 2
        let right = Leaf(Array(leaf.entries[middle...]))
        leaf.entries.removeSubrange(middle...)
        leaf.entries.reserveCapacity(Self.leafEntriesMax + 1)
        leaves.insert(right, at: at + 1)
    }

    /// The last leaf whose first key is at or before `key`, or the first leaf.
    private func leafIndex(for key: ArraySlice<UInt8>) -> Int {
        var low = 0
        var high = leaves.count
        if finger > 0, leaves[finger].begins(after: key) {
            high = finger
        } else {
            if finger + 1 == high || leaves[finger + 1].begins(after: key) { return finger }
            low = finger + 1
        }
        while high - low > 1 {
            let middle = (low &+ high) >> 1
            if leaves[middle].begins(after: key) { high = middle } else { low = middle }
        }
        return low
    }

    /// The first entry at or after `key`, and whether it has that key.
    private static func position(of key: ArraySlice<UInt8>, in entries: [Entry]) -> (index: Int, found: Bool) {
        guard let last = entries.last, ByteOrder.compare(last.key, key) >= 0 else { return (entries.count, false) }
        let index = entries.partitioningIndex { ByteOrder.compare($0.key, key) >= 0 }
        return (index, ByteOrder.compare(entries[index].key, key) == 0)
    }

    /// A place in a table that moves both ways. The table must not change while one is used.
    struct Cursor {
        private let table: TipTable
        private let generation: Int
        private var leaf: Int
        private var index: Int

        fileprivate init(table: TipTable, leaf: Int, index: Int) {
            self.table = table
            self.generation = table.generation
            self.leaf = leaf
            self.index = index
        }

        var entry: Entry? {
            precondition(generation == table.generation, "the tip changed under a cursor")
            guard leaf >= 0, leaf < table.leaves.count, index >= 0, index < table.leaves[leaf].entries.count else {
                return nil
            }
            return table.leaves[leaf].entries[index]
        }

        mutating func next() {
            index += 1
            if index >= table.leaves[leaf].entries.count, leaf + 1 < table.leaves.count {
                leaf += 1
                index = 0
            }
        }

        mutating func previous() {
            index -= 1
            if index < 0, leaf > 0 {
                leaf -= 1
                index = table.leaves[leaf].entries.count - 1
            }
        }
    }

    /// A cursor at the first entry at or after `key`.
    func cursor(atOrAfter key: ArraySlice<UInt8>) -> Cursor {
        if !unsorted.isEmpty { sortIn() }
        let leaf = leafIndex(for: key)
        let index = Self.position(of: key, in: leaves[leaf].entries).index
        if index == leaves[leaf].entries.count, leaf + 1 < leaves.count {
            return Cursor(table: self, leaf: leaf + 1, index: 0)
        }
        return Cursor(table: self, leaf: leaf, index: index)
    }

    /// All entries, in order.
    var entries: some Sequence<Entry> {
        sortIn()
        return leaves.lazy.flatMap { $0.entries }
    }

    /// A cursor at the last entry before `key`.
    func cursor(before key: ArraySlice<UInt8>) -> Cursor {
        var cursor = cursor(atOrAfter: key)
        cursor.previous()
        return cursor
    }
}
