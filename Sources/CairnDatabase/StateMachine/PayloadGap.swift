import CairnBase
import CairnProtocol
import CairnStorage

/// A value that all replicas have in pieces before the entry that writes it; see ``Shipment``.
struct ShippedValue: Sendable {
    let bytes: ArraySlice<UInt8>
    let shipment: Version
    /// Where it begins among the bytes of the shipment.
    let offset: UInt32

    /// A document is written as it is, and the image that a session remembers at the end of that one's record.
    func isEnd(of written: ArraySlice<UInt8>) -> Bool {
        let end = written.suffix(bytes.count)
        if end.span.isIdentical(to: bytes.span) { return true }
        return end.count == bytes.count && ByteOrder.compare(end, bytes) == 0
    }
}

/// Where a payload leaves a ``ShippedValue`` out of its batch.
///
/// ```
/// position u32 ‖ bytes u32 ‖ shipment u64 ‖ offset u32        (little-endian)
/// ```
struct PayloadGap {
    /// How many of the bytes that the payload has of its batch come before it.
    let position: Int
    let byteCount: Int
    let shipment: Version
    let offset: UInt32

    /// Appends the value of a gap to a batch in the making.
    typealias Filler = (PayloadGap, inout [UInt8]) throws(DatabaseError) -> Void

    /// Takes values out of a batch.
    ///
    /// - Parameter encoded: what `batch` was joined to.
    static func cut(
        _ values: [ShippedValue], outOf batch: PiecedBatch, encoded: ArraySlice<UInt8>
    ) -> (gaps: [PayloadGap], rest: [UInt8]) {
        var (gaps, rest) = ([PayloadGap](), [UInt8]())
        rest.reserveCapacity(max(0, values.reduce(encoded.count) { $0 - $1.bytes.count }))
        var (next, end) = (0, PiecedBatch.firstPieceOffset)
        for written in batch.pieces where gaps.count < UInt8.max {
            end += written.count
            guard let value = values.first(where: { $0.isEnd(of: written) }) else { continue }
            rest += encoded.prefix(end - value.bytes.count).dropFirst(next)
            next = end
            gaps.append(
                PayloadGap(
                    position: rest.count, byteCount: value.bytes.count, shipment: value.shipment, offset: value.offset))
        }
        rest += encoded.dropFirst(next)
        return (gaps, rest)
    }

    /// Undoes ``cut(_:outOf:encoded:)``.
    static func fill(
        _ gaps: [PayloadGap], in rest: ArraySlice<UInt8>, by filler: Filler
    ) throws(DatabaseError) -> ArraySlice<UInt8> {
        let byteCount = gaps.reduce(rest.count) { $0 + $1.byteCount }
        let positions = gaps.map(\.position) + [rest.count]
        guard byteCount <= ProposalPayload.batchBytesMax, positions == positions.sorted() else {
            throw DatabaseError(.corruption, "the gaps of a log entry do not fit its batch")
        }
        var (whole, next) = ([UInt8](), 0)
        whole.reserveCapacity(byteCount)
        for gap in gaps {
            whole += rest.prefix(gap.position).dropFirst(next)
            try filler(gap, &whole)
            next = gap.position
        }
        whole += rest.dropFirst(next)
        return whole[...]
    }

    static func append(_ gaps: [PayloadGap], to writer: inout ByteWriter) {
        writer.append(UInt8(gaps.count))
        for gap in gaps {
            writer.append(UInt32(gap.position))
            writer.append(UInt32(gap.byteCount))
            writer.append(gap.shipment.rawValue)
            writer.append(gap.offset)
        }
    }

    static func read(from reader: inout ByteReader) throws -> [PayloadGap] {
        try (0..<reader.integer(UInt8.self)).map { _ in
            PayloadGap(
                position: Int(try reader.integer(UInt32.self)), byteCount: Int(try reader.integer(UInt32.self)),
                shipment: Version(rawValue: try reader.integer(UInt64.self)), offset: try reader.integer(UInt32.self))
        }
    }
}

extension Engine {
    /// The ``PayloadGap/Filler`` of a tablet that has applied all entries before the one with the gap.
    func appendPieces(of gap: PayloadGap, to bytes: inout [UInt8]) throws(DatabaseError) {
        var done = 0
        while done < gap.byteCount {
            let key = SystemKey.piece(gap.shipment, offset: gap.offset &+ UInt32(done)).bytes
            let piece: ArraySlice<UInt8>?
            do { piece = try get(key) } catch { throw DatabaseError(error) }
            guard let piece, !piece.isEmpty, piece.count <= gap.byteCount - done else {
                // The entry has passed its checksum, so this is damage of the tablet, which a snapshot mends.
                let name = KeyDescription.text(of: key[...])
                throw DatabaseError(StorageError(.corruption, "the tablet lacks a piece of a log entry (\(name))"))
            }
            bytes += piece
            done += piece.count
        }
    }
}
