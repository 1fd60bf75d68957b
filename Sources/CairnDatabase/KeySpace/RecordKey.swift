import CairnBSON
import CairnProtocol

/// How keys of a tablet are laid out; section 7 of the architecture, and <doc:KeySpace>.
///
/// ```
/// record       collection u32 BE ‖ 0 u16 ‖ slot u16 BE ‖ encoded _id                         → the document (BSON)
/// index entry  collection u32 BE ‖ index u16 BE ‖ encoded fields ‖ slot u16 BE ‖ encoded _id → EntryValue
/// ```
///
/// Encoded values end where they say, so a key can be taken apart again. What follows the fields of an index entry is
/// what follows the first six bytes of the record's key.
enum KeySpace {
    /// Bytes of collection and index number.
    static let prefixBytes = 6
    /// Where the encoded `_id` of a record key begins.
    static let recordIDOffset = prefixBytes + 2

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

    /// Whether a key is in the place of a collection's index, as the order of a capped one is, and not of its documents or of the group's own
    /// bookkeeping.
    @inline(__always)
    static func isIndexEntry(_ key: ArraySlice<UInt8>) -> Bool {
        guard key.count >= prefixBytes else { return false }
        let start = key.startIndex
        return key[start + 4] | key[start + 5] != 0
            && key[start] | key[start + 1] | key[start + 2] | key[start + 3] != 0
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

    /// Replaces the contents of `key` by the record key of `id` and returns its slot.
    ///
    /// - Parameter isClustered: see ``CollectionDescriptor/isClustered``.
    @inline(__always)
    @discardableResult
    static func makeRecordKey(
        _ collection: CollectionID, id: Value, isClustered: Bool = false, in key: inout [UInt8]
    ) -> UInt16 {
        key.removeAll(keepingCapacity: true)
        appendPrefix(collection, .records, to: &key)
        key.append(0)
        key.append(0)
        KeyEncoding.append(id, to: &key)
        StoredValue.shorten(&key, from: recordIDOffset)
        let slot = HashSlot.slot(ofEncodedKey: key[recordIDOffset...])
        if isClustered { return slot }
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

    static func recordKey(_ collection: CollectionID, id: Value, isClustered: Bool = false) -> [UInt8] {
        var key: [UInt8] = []
        key.reserveCapacity(48)
        makeRecordKey(collection, id: id, isClustered: isClustered, in: &key)
        return key
    }

    /// The slot of a record, from its key.
    @inline(__always)
    static func slot(ofRecord key: ArraySlice<UInt8>) -> UInt16 {
        let start = key.startIndex + prefixBytes
        return UInt16(key[start]) << 8 | UInt16(key[start + 1])
    }

    /// As ``slot(ofRecord:)`` for a key that is lent.
    @inline(__always)
    static func slot(ofRecord key: RawSpan) -> UInt16 {
        // Safety: the bounds are checked, and any two bytes are a number.
        unsafe UInt16(bigEndian: key.unsafeLoadUnaligned(fromByteOffset: prefixBytes, as: UInt16.self))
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

    /// Slot and encoded `_id` at the end of an index entry.
    static func recordPart(ofEntry entry: ArraySlice<UInt8>, descending: [Bool]) -> ArraySlice<UInt8>? {
        guard entry.count > prefixBytes else { return nil }
        guard let start = StoredValue.end(ofValuesIn: entry.dropFirst(prefixBytes), descending: descending),
            start <= entry.endIndex - 3
        else { return nil }
        return entry[start...]
    }
}
