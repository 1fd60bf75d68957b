/// Puts, deletions and range deletions that take effect together or not at all.
///
/// A batch is one piece of bytes from the moment it is built: those bytes are replicated, logged and applied as they are.
/// Operations take effect in their order, so the last one on a key wins. The layout is on <doc:Formats>.
public struct WriteBatch: Sendable, Hashable {
    /// One operation, its keys and values sharing the batch's bytes.
    public enum Operation: Hashable, Sendable {
        case put(key: ArraySlice<UInt8>, value: ArraySlice<UInt8>)
        case delete(key: ArraySlice<UInt8>)
        /// Deletes every key from `from` up to, not including, `to`.
        case deleteRange(from: ArraySlice<UInt8>, to: ArraySlice<UInt8>)
    }

    /// The longest key, in bytes.
    public static let keyBytesMax = 1 << 20
    /// The longest value, in bytes.
    public static let valueBytesMax = 1 << 28

    /// A value of this length takes about a millisecond to copy into new pages.
    package static let longValueBytes = 1 << 20

    @usableFromInline static let formatVersion: UInt8 = 1
    @usableFromInline static let headerBytes = 5

    /// Where operations are appended. Empty while the batch is as it was decoded.
    @usableFromInline var bytes: [UInt8]
    /// The bytes that the batch was decoded from, until something is added: appending to a slice costs several times as much.
    @usableFromInline var decoded: ArraySlice<UInt8>?
    /// The number of operations.
    public private(set) var count: Int
    /// The number of range deletions among them.
    @usableFromInline var rangeDeletions: Int

    /// An empty batch.
    public init() {
        bytes = [Self.formatVersion, 0, 0, 0, 0]
        count = 0
        rangeDeletions = 0
    }

    /// The batch that `bytes` encode, sharing them.
    ///
    /// Every length is checked here, once, so that applying it later cannot fail on its form.
    /// - Throws: ``StorageError`` with code `invalidArgument` and the offset of the first bad byte.
    public init(decoding encoded: ArraySlice<UInt8>) throws(StorageError) {
        let (count, ranges) = try encoded.withBorrowedBytes { view throws(StorageError) in try Self.validate(view) }
        bytes = []
        decoded = encoded
        self.count = count
        rangeDeletions = ranges
    }

    /// Of bytes that were put together from other batches.
    init(trusted encoded: ArraySlice<UInt8>, count: Int, rangeDeletions: Int) {
        bytes = []
        decoded = encoded
        self.count = count
        self.rangeDeletions = rangeDeletions
    }

    public var isEmpty: Bool { count == 0 }

    /// The size of ``encoded``.
    public var byteCount: Int { decoded?.count ?? bytes.count }

    /// The bytes that ``init(decoding:)`` takes.
    public var encoded: [UInt8] { decoded.map { Array($0) } ?? bytes }

    /// The bytes that ``init(decoding:)`` takes, not copied.
    public var encodedSlice: ArraySlice<UInt8> { decoded ?? bytes[...] }

    public static func == (left: WriteBatch, right: WriteBatch) -> Bool { left.encodedSlice == right.encodedSlice }

    public func hash(into hasher: inout Hasher) { hasher.combine(encodedSlice) }

    /// Whether a memtable had better keep the batch's bytes than copy them.
    var isMostlyLongValues: Bool {
        guard byteCount > Self.longValueBytes else { return false }
        var long = 0
        forEachBorrowed { _, _, _, value in if value.count >= Self.longValueBytes { long += value.count } }
        return long >= byteCount / 2
    }

    /// Makes room for `count` more bytes of operations.
    public mutating func reserveCapacity(_ count: Int) {
        own()
        bytes.reserveCapacity(bytes.count + count)
    }

    /// Sets `key` to `value`.
    @inlinable
    public mutating func put(_ key: some Collection<UInt8>, _ value: some Collection<UInt8>) {
        begin(.put, key.count)
        bytes.append(contentsOf: key)
        precondition(value.count <= Self.valueBytesMax, "a value of \(value.count) bytes is too long")
        appendVarint(value.count)
        bytes.append(contentsOf: value)
    }

    /// Deletes `key`, whether it exists or not.
    @inlinable
    public mutating func delete(_ key: some Collection<UInt8>) {
        begin(.delete, key.count)
        bytes.append(contentsOf: key)
    }

    /// Deletes every key from `from` up to, not including, `to`. An empty range adds nothing. O(1) however much it covers.
    @inlinable
    public mutating func deleteRange(from: some Collection<UInt8>, to: some Collection<UInt8>) {
        guard from.lexicographicallyPrecedes(to) else { return }
        begin(.deleteRange, from.count)
        bytes.append(contentsOf: from)
        precondition(to.count <= Self.keyBytesMax, "a key of \(to.count) bytes is too long")
        appendVarint(to.count)
        bytes.append(contentsOf: to)
        rangeDeletions += 1
    }

    /// Appends the operations of another batch after this one's.
    public mutating func append(contentsOf other: WriteBatch) {
        own()
        bytes.append(contentsOf: other.encodedSlice.dropFirst(Self.headerBytes))
        rangeDeletions += other.rangeDeletions
        setCount(count + other.count)
    }

    /// Calls `body` for every operation in order.
    public func forEach<Failure: Error>(_ body: (Operation) throws(Failure) -> Void) throws(Failure) {
        let storage = encodedSlice
        var offset = storage.startIndex + Self.headerBytes
        func length() -> Int {
            var result = 0
            var shift = 0
            while storage[offset] >= 0x80 {
                result |= Int(storage[offset] & 0x7F) << shift
                shift += 7
                offset += 1
            }
            result |= Int(storage[offset]) << shift
            offset += 1
            return result
        }
        func bytes() -> ArraySlice<UInt8> {
            let count = length()
            defer { offset += count }
            return storage[offset..<offset + count]
        }
        for _ in 0..<count {
            let kind = EntryKind(rawValue: storage[offset])!
            offset += 1
            switch kind {
            case .put:
                let key = bytes()
                try body(.put(key: key, value: bytes()))
            case .delete: try body(.delete(key: bytes()))
            case .deleteRange:
                let from = bytes()
                try body(.deleteRange(from: from, to: bytes()))
            }
        }
    }

    /// The puts and deletions that are wanted by the first four bytes of their keys, as a big-endian number. It passes
    /// over the others far sooner than ``forEach(_:)``.
    package func writes(whereKeysBegin isWanted: (UInt32) -> Bool) -> WriteBatch {
        var wanted = WriteBatch()
        forEachBorrowed { _, kind, key, value in
            guard kind != .deleteRange, isWanted(UInt32(key.prefix64(at: 0) >> 32)) else { return }
            if kind == .put { wanted.put(key.copied(), value.copied()) } else { wanted.delete(key.copied()) }
        }
        return wanted
    }

    // MARK: - Encoding

    @usableFromInline
    mutating func begin(_ kind: EntryKind, _ keyBytes: Int) {
        precondition(keyBytes <= Self.keyBytesMax, "a key of \(keyBytes) bytes is too long")
        own()
        setCount(count + 1)
        bytes.append(kind.rawValue)
        appendVarint(keyBytes)
    }

    @usableFromInline
    mutating func appendVarint(_ value: Int) {
        var rest = UInt(value)
        while rest >= 0x80 {
            bytes.append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        bytes.append(UInt8(truncatingIfNeeded: rest))
    }

    /// - Parameter place: of a whole put in the encoding.
    mutating func removePut(at place: Range<Int>) {
        own()
        precondition(bytes[place.lowerBound] == EntryKind.put.rawValue, "no put begins at \(place.lowerBound)")
        bytes.removeSubrange(place)
        setCount(count - 1)
    }

    /// Copies what was decoded, so that something can be added to it.
    @inline(__always)
    private mutating func own() {
        guard let decoded else { return }
        // With room for a few keys, or a long batch would be copied once more for them.
        bytes.reserveCapacity(decoded.count + 256)
        bytes.append(contentsOf: decoded)
        self.decoded = nil
    }

    private mutating func setCount(_ value: Int) {
        count = value
        for byte in 0..<4 { bytes[1 + byte] = UInt8(truncatingIfNeeded: value >> (8 * byte)) }
    }

    private static func validate(_ view: BorrowedBytes) throws(StorageError) -> (count: Int, ranges: Int) {
        func malformed(_ what: String, _ offset: Int) -> StorageError {
            StorageError(.invalidArgument, "write batch: \(what)", offset: UInt64(offset))
        }
        var reader = BorrowedReader(view)
        guard let format = try? reader.integer(UInt8.self) else { throw malformed("no format version", 0) }
        guard format == formatVersion else {
            throw StorageError(.unsupportedFormat, "write batch of format \(format)", offset: 0)
        }
        guard let count = try? reader.integer(UInt32.self) else { throw malformed("no count", 1) }
        var ranges = 0
        for _ in 0..<count {
            let start = reader.offset
            guard let byte = try? reader.integer(UInt8.self), let kind = EntryKind(rawValue: byte) else {
                throw malformed("unknown operation", start)
            }
            guard let keyBytes = try? reader.length(), keyBytes <= keyBytesMax,
                let key = try? reader.slice(count: keyBytes)
            else {
                throw malformed("key length", start)
            }
            switch kind {
            case .delete: break
            case .put:
                guard let valueBytes = try? reader.length(), valueBytes <= valueBytesMax,
                    (try? reader.slice(count: valueBytes)) != nil
                else { throw malformed("value length", start) }
            case .deleteRange:
                guard let endBytes = try? reader.length(), endBytes <= keyBytesMax,
                    let end = try? reader.slice(count: endBytes)
                else {
                    throw malformed("end key length", start)
                }
                guard key.compare(end) < 0 else { throw malformed("empty range", start) }
                ranges += 1
            }
        }
        guard reader.remaining == 0 else { throw malformed("bytes after the last operation", reader.offset) }
        return (Int(count), ranges)
    }

    /// Calls `body` with the place, the key and the value (or end of range) of every operation, borrowed.
    ///
    /// The batch was validated when it was made, so a failure to decode here is a bug and traps.
    func forEachBorrowed(_ body: (Int, EntryKind, BorrowedBytes, BorrowedBytes) -> Void) {
        encodedSlice.withBorrowedBytes { view in
            var reader = BorrowedReader(view, from: Self.headerBytes)
            for position in 0..<count {
                let kind = EntryKind(rawValue: try! reader.integer())!
                let key = try! reader.slice(count: reader.length())
                let value = kind == .delete ? .empty : try! reader.slice(count: reader.length())
                body(position, kind, key, value)
            }
        }
    }
}

/// What an entry of the tree, or an operation of a batch, does to its key. The numbers are on the disk.
@usableFromInline
enum EntryKind: UInt8, Sendable {
    case delete = 1
    case put = 2
    case deleteRange = 3
}
