import CairnBSON
import CairnProtocol
import CairnStorage

/// The records that the next index entries lead to, looked up together.
///
/// They lie all over the collection, so that one lookup after the other would mostly wait for memory
/// (``Engine/multiGetCached(_:at:expectsAll:)``). Only what is in memory is looked up ahead. What is not is read when
/// it is its turn: so no more of the disk is waited for, and held in memory, than is asked for.
struct RecordsAhead {
    private struct Item {
        /// Of the index entry that led to the record, in `bytes`; empty where none did.
        let entry: Range<Int>
        /// Of the record's key, in `bytes`.
        let record: Range<Int>
        /// How many keys had been looked at when it was found.
        let keysExamined: Int
    }

    private var bytes: [UInt8] = []
    private var items: [Item] = []
    private var found: [CachedRead] = []
    /// The place of the record at hand.
    private var position = -1

    var count: Int { items.count }

    // MARK: - Filling

    mutating func removeAll() {
        bytes.removeAll(keepingCapacity: true)
        items.removeAll(keepingCapacity: true)
        found = []
        position = -1
    }

    /// Makes room for so many records.
    mutating func reserve(_ count: Int) {
        items.reserveCapacity(count)
        bytes.reserveCapacity(count * Self.usualBytes)
    }

    /// Of an index entry and a record key, about.
    private static let usualBytes = 64

    /// Takes the record in that an index entry is about.
    ///
    /// - Parameter valuesEnd: how long the entry is up to the record, where that is known.
    /// - Returns: false when the entry does not decode.
    mutating func append(
        entryAt cursor: RangeCursor, of collection: CollectionID, descending: [Bool], valuesEnd: Int?, keysExamined: Int
    ) -> Bool {
        let start = bytes.count
        return cursor.withKey { key in
            // Safety: the bytes are copied and do not leave the closures.
            unsafe key.withUnsafeBytes { unsafe bytes.append(contentsOf: $0) }
            let end = bytes.count
            let known = valuesEnd.map { start + $0 }
            guard let part = known ?? KeySpace.recordPart(ofEntry: bytes[start...], descending: descending)?.startIndex,
                part < end
            else { return false }
            KeySpace.appendPrefix(collection, .records, to: &bytes)
            unsafe key.withUnsafeBytes { unsafe bytes.append(contentsOf: $0[(part - start)...]) }
            items.append(Item(entry: start..<end, record: end..<bytes.count, keysExamined: keysExamined))
            return true
        }
    }

    /// Takes the record in that an `_id` entry leads to.
    mutating func append(idEntryAt cursor: RangeCursor, of collection: CollectionID, keysExamined: Int) {
        let start = bytes.count
        // Safety: the bytes are copied and do not leave the closures.
        cursor.withKey { key in unsafe key.withUnsafeBytes { unsafe bytes.append(contentsOf: $0) } }
        let end = bytes.count
        KeySpace.appendPrefix(collection, .records, to: &bytes)
        cursor.withValue { birth in unsafe birth.withUnsafeBytes { unsafe bytes.append(contentsOf: $0) } }
        cursor.withKey { key in
            unsafe key.withUnsafeBytes { unsafe bytes.append(contentsOf: $0[KeySpace.prefixBytes...]) }
        }
        items.append(Item(entry: start..<end, record: end..<bytes.count, keysExamined: keysExamined))
    }

    /// Takes a record in by its key.
    ///
    /// - Parameter entry: the `_id` entry that has led to it, if one has.
    mutating func append(record: [UInt8], entry: [UInt8], keysExamined: Int) {
        let start = bytes.count
        bytes += entry
        let end = bytes.count
        bytes += record
        items.append(Item(entry: start..<end, record: end..<bytes.count, keysExamined: keysExamined))
    }

    /// The key of the record that was taken in last.
    var last: ArraySlice<UInt8> { bytes[items[items.count - 1].record] }

    /// The index entry that was taken in last.
    var lastEntry: ArraySlice<UInt8> { bytes[items[items.count - 1].entry] }

    mutating func removeLast() {
        let item = items.removeLast()
        bytes.removeLast(bytes.count - item.entry.lowerBound)
    }

    /// Forgets the records that it has moved to.
    mutating func removeTaken() {
        guard position + 1 < items.count else { return removeAll() }
        let start = items[position + 1].entry.lowerBound
        bytes.removeFirst(start)
        items = items[(position + 1)...].map { item in
            Item(
                entry: item.entry.lowerBound - start..<item.entry.upperBound - start,
                record: item.record.lowerBound - start..<item.record.upperBound - start,
                keysExamined: item.keysExamined)
        }
        found = []
        position = -1
    }

    /// Looks up what is in memory of the first `count` records.
    mutating func lookUp(in view: ReadView, count: Int) throws {
        // One by itself gains nothing.
        guard count > 1 else { return }
        found = try view.engine.multiGetCached(
            items.prefix(count).map { bytes[$0.record] }, at: view.version, expectsAll: !items[0].entry.isEmpty)
    }

    // MARK: - Taking

    /// Moves to the next record; false when there is none.
    mutating func next() -> Bool {
        guard position + 1 < items.count else { return false }
        position += 1
        return true
    }

    /// Moves on through records whose documents were found in memory, and appends these.
    mutating func takeFound(_ count: Int, to documents: inout [Document]) {
        var left = count
        while left > 0, position + 1 < found.count, case .value(let value?) = found[position + 1] {
            documents.append(Document(trusted: value))
            position += 1
            left -= 1
        }
    }

    /// The document of the record at hand; nil when it has none.
    func value(in view: ReadView) throws -> ArraySlice<UInt8>? {
        if position < found.count, case .value(let value) = found[position] { return value }
        return try view.get(key)
    }

    var key: ArraySlice<UInt8> { bytes[items[position].record] }
    var entry: ArraySlice<UInt8> { bytes[items[position].entry] }
    var keysExamined: Int { items[position].keysExamined }
}
