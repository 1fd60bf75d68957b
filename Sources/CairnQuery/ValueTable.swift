import CairnBSON

/// Numbers the different ones among some values, in the order of their coming.
///
/// It is a hash table of normalised keys (``KeyEncoding``) with open addressing. The keys lie in one array, so a lookup
/// hashes and compares bytes and counts no reference, and the order of the keys is that of the values.
struct ValueTable: Sendable {
    private struct Slot {
        var hash: UInt32 = 0
        /// Negative in a free slot.
        var number: Int32 = -1
    }

    /// Values that it holds for equal have one number.
    private let collation: Collation?
    private var keys: [UInt8] = []
    /// Where each key begins, and where the last one ends.
    private var starts = [0]
    /// A power of two, and half of them free at least.
    private var slots = [Slot](repeating: Slot(), count: 8)
    /// The number that was given last. Neighbours are often equal, and to see that takes less than a hash.
    private var latest = 0

    init(_ collation: Collation?) { self.collation = collation }

    var count: Int { starts.count - 1 }

    /// Bytes of the keys.
    var byteCount: Int { keys.count }

    /// The number of a value. One that is new gets the next.
    mutating func insert(_ value: Value) -> (number: Int, isNew: Bool) {
        let start = keys.count
        KeyEncoding.append(collation?.folded(value) ?? value, to: &keys)
        let key = start..<keys.count
        if latest < count, compare(range(of: latest), key) == 0 {
            keys.removeLast(key.count)
            return (latest, false)
        }
        let hash = hash(of: key)
        var place = Int(hash) & (slots.count - 1)
        while slots[place].number >= 0 {
            let number = Int(slots[place].number)
            if slots[place].hash == hash, compare(range(of: number), key) == 0 {
                keys.removeLast(key.count)
                latest = number
                return (number, false)
            }
            place = (place + 1) & (slots.count - 1)
        }
        slots[place] = Slot(hash: hash, number: Int32(count))
        latest = count
        starts.append(keys.count)
        if 2 * count > slots.count { grow() }
        return (count - 1, true)
    }

    /// The numbers in the order of their values.
    func sortedNumbers() throws(QueryError) -> [Int] {
        var numbers = Array(0..<count)
        try numbers.meteredSort(steps: 1) { compare(range(of: $0), range(of: $1)) < 0 }
        return numbers
    }

    private func range(of number: Int) -> Range<Int> { starts[number]..<starts[number + 1] }

    /// By the standard library's keyed hash, since clients choose the values.
    private func hash(of key: Range<Int>) -> UInt32 {
        var hasher = Hasher()
        unsafe keys.withUnsafeBytes { unsafe hasher.combine(bytes: UnsafeRawBufferPointer(rebasing: $0[key])) }
        return UInt32(truncatingIfNeeded: hasher.finalize())
    }

    /// No key is the beginning of another, so two differ within the shorter one or not at all.
    private func compare(_ left: Range<Int>, _ right: Range<Int>) -> Int {
        let keys = keys.span
        for (own, other) in zip(left, right) where keys[own] != keys[other] { return keys[own] < keys[other] ? -1 : 1 }
        return 0
    }

    private mutating func grow() {
        var grown = [Slot](repeating: Slot(), count: 2 * slots.count)
        for slot in slots where slot.number >= 0 {
            var place = Int(slot.hash) & (grown.count - 1)
            while grown[place].number >= 0 { place = (place + 1) & (grown.count - 1) }
            grown[place] = slot
        }
        slots = grown
    }
}
