import CairnBSON
import CairnProtocol

/// How keys of a tablet are laid out; see <doc:KeySpace>.
///
/// ```
/// record       collection u32 BE ‖ 0 u16 ‖ head ‖ encoded _id                         → the document (BSON)
/// index entry  collection u32 BE ‖ index u16 BE ‖ encoded fields ‖ head ‖ encoded _id → EntryValue
/// _id entry    collection u32 BE ‖ 0xFFFA u16 ‖ encoded _id                           → birth
/// ```
///
/// The collection's ``RecordLayout`` says what the head is: the document's `Birth`, or a u16 that is zero or its slot.
/// Only records by birth need `_id` entries. The *id key* of a document is the key that its `_id` alone leads to: that
/// entry's, or else its record's.
///
/// Encoded values end where they say, so a key can be taken apart again. What follows the fields of an index entry is
/// what follows the first six bytes of the record's key.
enum KeySpace {
    /// Bytes of collection and index number.
    static let prefixBytes = 6
    /// Bytes of a head that is no birth.
    static let slotBytes = 2

    static func prefix(_ collection: CollectionID, _ index: IndexID) -> [UInt8] {
        var key: [UInt8] = []
        key.reserveCapacity(48)
        appendPrefix(collection, index, to: &key)
        return key
    }

    @inline(__always)
    static func appendPrefix(_ collection: CollectionID, _ index: IndexID, to key: inout [UInt8]) {
        let number = collection.rawValue
        key.append(UInt8(truncatingIfNeeded: number >> 24))
        key.append(UInt8(truncatingIfNeeded: number >> 16))
        key.append(UInt8(truncatingIfNeeded: number >> 8))
        key.append(UInt8(truncatingIfNeeded: number))
        key.append(UInt8(truncatingIfNeeded: index.rawValue >> 8))
        key.append(UInt8(truncatingIfNeeded: index.rawValue))
    }

    /// Whether a key is in the place of a collection's index, as the order of a capped one is, and not of its
    /// documents, their `_id`s or the group's own bookkeeping.
    @inline(__always)
    static func isIndexEntry(_ key: ArraySlice<UInt8>) -> Bool {
        guard key.count >= prefixBytes else { return false }
        let start = key.startIndex
        return key[start + 4] | key[start + 5] != 0 && !isIDEntry(key)
            && key[start] | key[start + 1] | key[start + 2] | key[start + 3] != 0
    }

    @inline(__always)
    static func isIDEntry(_ key: ArraySlice<UInt8>) -> Bool {
        UInt16(key[key.startIndex + 4]) << 8 | UInt16(key[key.startIndex + 5]) == IndexID.ids.rawValue
    }

    static func collection(startingKey key: some Collection<UInt8>) -> CollectionID {
        CollectionID(key.prefix(4).reduce(0) { $0 << 8 | UInt32($1) })
    }

    /// Whether a key is that of a document.
    @inline(__always)
    static func isRecord(_ key: [UInt8]) -> Bool {
        key.count >= prefixBytes && key[4] | key[5] == 0 && key[0] | key[1] | key[2] | key[3] != 0
    }

    /// Where a collection's documents are.
    static func records(of collection: CollectionID) -> KeyRange {
        KeyRange(lower: prefix(collection, .records), upper: prefix(collection, IndexID(1)))
    }

    /// The first key after all of a collection's.
    static func end(of collection: CollectionID) -> [UInt8] {
        // The largest id is never given out, so the successor exists.
        prefix(CollectionID(collection.rawValue + 1), .records)
    }

    /// Replaces the contents of `key` by the id key of `id`, and returns its slot.
    @inline(__always)
    @discardableResult
    static func makeIDKey(_ collection: CollectionID, id: Value, layout: RecordLayout, in key: inout [UInt8]) -> UInt16
    {
        makeIDKey(collection, layout: layout, in: &key) { key in
            let start = key.count
            KeyEncoding.append(id, to: &key)
            StoredValue.shorten(&key, from: start)
        }
    }

    /// - Parameter appendID: appends the encoded `_id`.
    @inline(__always)
    @discardableResult
    static func makeIDKey(
        _ collection: CollectionID, layout: RecordLayout, in key: inout [UInt8], _ appendID: (inout [UInt8]) -> Void
    ) -> UInt16 {
        key.removeAll(keepingCapacity: true)
        appendPrefix(collection, layout == .byBirth ? .ids : .records, to: &key)
        if layout != .byBirth {
            key.append(0)
            key.append(0)
        }
        let start = key.count
        appendID(&key)
        let slot = HashSlot.slot(ofEncodedKey: key[start...])
        guard layout == .bySlot else { return slot }
        key[prefixBytes] = UInt8(truncatingIfNeeded: slot >> 8)
        key[prefixBytes + 1] = UInt8(truncatingIfNeeded: slot)
        return slot
    }

    /// Whether a filter that names this value for `_id` means the one document that has it, and its key is soon made.
    static func isPlainID(_ id: Value) -> Bool {
        switch id {
        case .objectID, .int32, .int64, .double, .date, .bool: true
        case .string(let text): text.utf8.count <= StoredValue.bytesMax
        case .binary(let binary): binary.data.count <= StoredValue.bytesMax
        default: false
        }
    }

    /// The plain `_id` that a filter asks for, if it asks for nothing else.
    static func soleID(in filter: Document) -> Value? {
        guard let condition = filter.first, condition.isNamed("_id"), condition.bytes.count + 5 == filter.byteCount,
            case let id = condition.value, isPlainID(id)
        else { return nil }
        return id
    }

    static func idKey(_ collection: CollectionID, id: Value, layout: RecordLayout = .bySlot) -> [UInt8] {
        var key: [UInt8] = []
        key.reserveCapacity(48)
        makeIDKey(collection, id: id, layout: layout, in: &key)
        return key
    }

    /// The id key of a document, from its record's key or from the id key itself.
    static func idKey(of key: [UInt8]) -> [UInt8] {
        birth(ofRecord: key[...]) == nil ? key : prefix(collection(startingKey: key), .ids) + id(in: key[...])
    }

    /// The key of the record that an `_id` entry leads to.
    @inline(__always)
    static func recordKey(ofIDEntry entry: ArraySlice<UInt8>, birth: Birth) -> [UInt8] {
        var key: [UInt8] = []
        key.reserveCapacity(entry.count + Birth.byteCount)
        appendPrefix(collection(startingKey: entry), .records, to: &key)
        birth.append(to: &key)
        key.append(contentsOf: entry.dropFirst(prefixBytes))
        return key
    }

    /// The length of the head that begins with this byte.
    @inline(__always)
    static func headBytes(beginningWith first: UInt8) -> Int { first & Birth.mark == 0 ? slotBytes : Birth.byteCount }

    /// Nil for a record that has none, and for an `_id` entry.
    @inline(__always)
    static func birth(ofRecord key: ArraySlice<UInt8>) -> Birth? {
        guard !isIDEntry(key), key[key.startIndex + prefixBytes] & Birth.mark != 0 else { return nil }
        return Birth(stored: key.dropFirst(prefixBytes))
    }

    /// The encoded `_id` in a record's key or an id key.
    @inline(__always)
    static func id(in key: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        key.dropFirst(prefixBytes + (isIDEntry(key) ? 0 : headBytes(beginningWith: key[key.startIndex + prefixBytes])))
    }

    /// What gives a record its place, in a collection that is not by slots: its birth, if any, and its `_id`.
    @inline(__always)
    static func order(ofRecord key: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        birth(ofRecord: key) == nil ? id(in: key) : key.dropFirst(prefixBytes)
    }

    /// The head of a record that has no birth.
    @inline(__always)
    static func slot(ofRecord key: ArraySlice<UInt8>) -> UInt16 {
        let start = key.startIndex + prefixBytes
        return UInt16(key[start]) << 8 | UInt16(key[start + 1])
    }

    /// The key of the record that an index entry of `fieldCount` fields points to.
    ///
    /// - Returns: nil when the entry does not decode, which is corruption.
    static func recordKey(
        ofEntry entry: ArraySlice<UInt8>, collection: CollectionID, descending: [Bool]
    ) -> [UInt8]? {
        guard let tail = recordPart(ofEntry: entry, descending: descending) else { return nil }
        var key: [UInt8] = []
        key.reserveCapacity(prefixBytes + tail.count)
        appendPrefix(collection, .records, to: &key)
        key.append(contentsOf: tail)
        return key
    }

    /// Head and encoded `_id` at the end of an index entry.
    static func recordPart(ofEntry entry: ArraySlice<UInt8>, descending: [Bool]) -> ArraySlice<UInt8>? {
        guard entry.count > prefixBytes else { return nil }
        guard let start = StoredValue.end(ofValuesIn: entry.dropFirst(prefixBytes), descending: descending),
            start <= entry.endIndex - 3
        else { return nil }
        return entry[start...]
    }
}
