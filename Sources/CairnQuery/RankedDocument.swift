import CairnBSON

/// A document with its rank: bytes that order it among the documents that are equal to a query's sort, or among all
/// where there is none. With them, results of several groups or threads are merged into the order that one would give.
///
/// It travels as the document with one more field at its end, `"": rank ‖ length of the rank u32 LE`. That is found
/// from the end and never by its name, so no field of a client's can be taken for it.
public struct RankedDocument {
    /// Type, empty name, length and subtype of the field.
    private static let headBytes = 7
    /// The rank's length, and the document's end.
    private static let tailBytes = 5

    public let document: Document
    public let rank: [UInt8]

    public init(_ document: Document, rank: [UInt8]) { (self.document, self.rank) = (document, rank) }

    /// Reads what ``encoded`` has made.
    public init(encoded: Document) {
        let rank = Self.rank(in: encoded)
        let fields = encoded.bytes.dropLast(Self.headBytes + rank.count + Self.tailBytes).dropFirst(4)
        var bytes: [UInt8] = []
        bytes.reserveCapacity(fields.count + 5)
        Self.append(fields.count + 5, to: &bytes)
        bytes += fields
        bytes.append(0)
        self.init(Document(trusted: bytes[...]), rank: Array(rank))
    }

    public var encoded: Document {
        let count = document.byteCount - 1 + Self.headBytes + rank.count + Self.tailBytes
        var bytes: [UInt8] = []
        bytes.reserveCapacity(count)
        Self.append(count, to: &bytes)
        bytes += document.elementBytes
        bytes.append(BSONType.binary.rawValue)
        bytes.append(0)
        Self.append(rank.count + 4, to: &bytes)
        bytes.append(0)
        bytes += rank
        Self.append(rank.count, to: &bytes)
        bytes.append(0)
        return Document(trusted: bytes[...])
    }

    /// The rank in what ``encoded`` has made.
    static func rank(in encoded: Document) -> ArraySlice<UInt8> {
        let length = encoded.bytes.suffix(tailBytes).dropLast().reversed().reduce(0) { $0 << 8 | Int($1) }
        return encoded.bytes.dropLast(tailBytes).suffix(length)
    }

    private static func append(_ length: Int, to bytes: inout [UInt8]) {
        for shift in stride(from: 0, to: 32, by: 8) { bytes.append(UInt8(truncatingIfNeeded: length >> shift)) }
    }
}
