import CairnBSON

/// Documents in memory with their normalised keys, which are bytes that order as the documents do.
///
/// The keys lie in one array, and what a sort moves holds no reference: counting those would be most of its time.
struct SortBuffer {
    private struct Slot {
        /// The first bytes of the key as a number, which settles most comparisons.
        let head: UInt64
        let key: Range<Int>
        /// Where the rank begins, with which the key ends.
        let rankStart: Int
        /// The document's place, which keeps equal keys in the order of their coming.
        let number: Int
    }

    private var slots: [Slot] = []
    private var keys: [UInt8] = []
    private var documents: [Document] = []
    /// About what it takes of memory.
    private(set) var bytes = 0

    var count: Int { slots.count }

    func document(at index: Int) -> Document { documents[slots[index].number] }
    /// How many documents came before that one.
    func number(at index: Int) -> Int { slots[index].number }
    func key(at index: Int) -> ArraySlice<UInt8> { keys[slots[index].key] }
    func rank(at index: Int) -> ArraySlice<UInt8> { keys[slots[index].rankStart..<slots[index].key.upperBound] }

    /// - Parameter rankCount: how many bytes at the end of the key are the document's rank.
    mutating func append(_ document: Document, key: ArraySlice<UInt8>, rankCount: Int) {
        var head: UInt64 = 0
        for offset in 0..<8 { head = head << 8 | (offset < key.count ? UInt64(key[key.startIndex + offset]) : 0) }
        let start = keys.count
        keys += key
        slots.append(Slot(head: head, key: start..<keys.count, rankStart: keys.count - rankCount, number: count))
        documents.append(document)
        bytes += document.byteCount + key.count + 96
    }

    /// Puts the documents in order, and keeps the first `limit`.
    mutating func sort(limit: Int?) throws(QueryError) {
        let keys = keys
        try Self.sort(&slots, by: keys.span)
        guard let limit, limit < count else { return }
        var kept = SortBuffer()
        for index in 0..<limit {
            kept.append(document(at: index), key: key(at: index), rankCount: rank(at: index).count)
        }
        self = kept
    }

    private static func sort(_ slots: inout [Slot], by keys: Span<UInt8>) throws(QueryError) {
        try slots.meteredSort(steps: 1) { left, right in
            if left.head != right.head { return left.head < right.head }
            for (own, other) in zip(left.key, right.key).dropFirst(8) where keys[own] != keys[other] {
                return keys[own] < keys[other]
            }
            return (left.key.count, left.number) < (right.key.count, right.number)
        }
    }
}
