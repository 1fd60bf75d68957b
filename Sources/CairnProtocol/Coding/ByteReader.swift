import CairnBSON

/// Reads what ``ByteWriter`` wrote, from a peer that may be broken: each length is compared with what is left before a
/// byte is touched or memory taken.
@usableFromInline
package struct ByteReader {
    @usableFromInline var rest: ArraySlice<UInt8>

    package init(_ bytes: ArraySlice<UInt8>) {
        rest = bytes
    }

    package var isAtEnd: Bool { rest.isEmpty }
    package var remaining: Int { rest.count }

    @inlinable @inline(__always)
    package mutating func integer<Number: FixedWidthInteger>(_: Number.Type) throws(ProtocolError) -> Number {
        let width = Number.bitWidth / 8
        guard rest.count >= width else { throw truncated(need: width) }
        var value: Number = 0
        var offset = rest.startIndex &+ width
        while offset > rest.startIndex {
            offset &-= 1
            value = (width == 1 ? 0 : value << 8) | Number(truncatingIfNeeded: rest[offset])
        }
        rest = rest[(rest.startIndex &+ width)...]
        return value
    }

    package mutating func slice(count: Int) throws(ProtocolError) -> ArraySlice<UInt8> {
        guard count >= 0, count <= rest.count else { throw truncated(need: count) }
        let taken = rest[rest.startIndex..<(rest.startIndex + count)]
        rest = rest[(rest.startIndex + count)...]
        return taken
    }

    package mutating func string() throws(ProtocolError) -> String {
        let count = Int(try integer(UInt32.self))
        return String(decoding: try slice(count: count), as: UTF8.self)
    }

    /// A BSON document, which carries its own length. With `validating` its whole structure is checked; without, its
    /// frame alone.
    package mutating func document(validating: Bool) throws(ProtocolError) -> Document {
        guard rest.count >= 5 else { throw truncated(need: 5) }
        var peek = self
        let length = Int(try peek.integer(Int32.self))
        guard length >= 5, length <= rest.count else { throw truncated(need: length) }
        let frame = try slice(count: length)
        guard frame[frame.endIndex - 1] == 0 else {
            throw ProtocolError("a document does not end with a zero byte")
        }
        guard validating else { return Document(trusted: frame) }
        do {
            return try Document(validating: frame)
        } catch {
            throw ProtocolError("a document is not BSON: \(error)")
        }
    }

    /// How many things follow, each at least `bytes` long, so that a count cannot ask for more memory than it brought.
    package mutating func count(ofAtLeast bytes: Int) throws(ProtocolError) -> Int {
        let count = Int(try integer(UInt32.self))
        guard count <= rest.count / max(bytes, 1) else { throw truncated(need: count) }
        return count
    }

    package func expectEnd() throws(ProtocolError) {
        guard rest.isEmpty else { throw ProtocolError("\(rest.count) bytes follow the message") }
    }

    @usableFromInline
    func truncated(need: Int) -> ProtocolError {
        ProtocolError("the message ends early: \(need) needed, \(rest.count) bytes left")
    }
}
