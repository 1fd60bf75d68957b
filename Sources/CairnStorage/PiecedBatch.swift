/// A ``WriteBatch`` in the making that leaves long values and whole batches where they are, so that another thread can
/// do the copying.
@usableFromInline
package struct PiecedBatch: Sendable {
    enum Part {
        case operations(WriteBatch)
        case put(key: [UInt8], sharing: ArraySlice<UInt8>)
    }

    /// The operations since the last piece. Others only append to it.
    @usableFromInline package var tail = WriteBatch()
    /// The bytes of those before. In the encoding they follow each other from ``firstPieceOffset`` on.
    package private(set) var pieces: [ArraySlice<UInt8>] = []
    /// The same as operations.
    private var partsInPieces: [Part] = []
    /// The first of them that came sorted.
    private(set) var presorted: (place: Int, writes: PresortedWrites)?
    @usableFromInline var countInPieces = 0
    @usableFromInline var bytesInPieces = 0
    /// The last puts of ``tail`` that a later one may replace, oldest first.
    private var replaceable: [(key: [UInt8], place: Range<Int>)] = []
    @usableFromInline var replacedCount = 0

    private static let replaceableMax = 8
    package static let firstPieceOffset = WriteBatch.headerBytes

    package init() {}

    /// Whether ``tail`` is all of it.
    @inlinable package var isWhole: Bool { countInPieces == 0 }
    @inlinable package var isEmpty: Bool { count == 0 }
    @inlinable package var count: Int { countInPieces &+ tail.count }
    /// Grows with each operation, also with one that replaces another.
    @inlinable package var addedCount: Int { count &+ replacedCount }
    @inlinable package var byteCount: Int { bytesInPieces &+ tail.byteCount }

    var parts: [Part] { partsInPieces + [.operations(tail)] }

    var rangeDeletions: Int {
        var count = 0
        for case .operations(let part) in parts { count += part.rangeDeletions }
        return count
    }

    package mutating func put(_ key: [UInt8], sharing value: ArraySlice<UInt8>) {
        precondition(value.count <= WriteBatch.valueBytesMax, "a value of \(value.count) bytes is too long")
        endTail()
        var head = WriteBatch()
        head.begin(.put, key.count)
        head.bytes.append(contentsOf: key)
        head.appendVarint(value.count)
        add(head, as: .put(key: key, sharing: value))
        pieces.append(value)
        bytesInPieces += value.count
    }

    /// Takes out what this has put under the same key a moment ago. A batch has one version, so nobody could see that.
    package mutating func replace(_ key: [UInt8], with value: ArraySlice<UInt8>) {
        if let index = replaceable.firstIndex(where: { $0.key == key }) {
            let gone = replaceable.remove(at: index).place
            tail.removePut(at: gone)
            replacedCount += 1
            for later in index..<replaceable.count {
                let place = replaceable[later].place
                replaceable[later].place = place.lowerBound - gone.count..<place.upperBound - gone.count
            }
        } else if replaceable.count == Self.replaceableMax {
            replaceable.removeFirst()
        }
        let start = tail.byteCount
        tail.put(key, value)
        replaceable.append((key, start..<tail.byteCount))
    }

    /// - Parameter sorted: made of `batch`.
    package mutating func append(sharing batch: WriteBatch, sorted: PresortedWrites? = nil) {
        endTail()
        if presorted == nil, let sorted { presorted = (partsInPieces.count, sorted) }
        add(batch, as: .operations(batch))
    }

    private mutating func endTail() {
        add(tail, as: .operations(tail))
        (tail, replaceable) = (WriteBatch(), [])
    }

    private mutating func add(_ batch: WriteBatch, as part: Part) {
        partsInPieces.append(part)
        pieces.append(batch.encodedSlice.dropFirst(WriteBatch.headerBytes))
        countInPieces += batch.count
        bytesInPieces += batch.byteCount - WriteBatch.headerBytes
    }

    /// Appends the batch's encoding to `bytes`, and returns the batch, which shares them.
    package func join(behind bytes: inout [UInt8]) -> WriteBatch {
        let start = bytes.count
        bytes.reserveCapacity(start + byteCount)
        bytes.append(WriteBatch.formatVersion)
        for byte in 0..<4 { bytes.append(UInt8(truncatingIfNeeded: count >> (8 * byte))) }
        for piece in pieces { bytes.append(contentsOf: piece) }
        bytes.append(contentsOf: tail.encodedSlice.dropFirst(WriteBatch.headerBytes))
        let joined = WriteBatch(trusted: bytes[start...], count: count, rangeDeletions: rangeDeletions)
        assert((try? WriteBatch(decoding: joined.encodedSlice)) != nil, "the pieces of a batch do not make one")
        return joined
    }
}
