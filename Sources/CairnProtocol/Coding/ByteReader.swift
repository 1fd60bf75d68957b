import CairnBSON
import CairnBase

/// Reads what `ByteWriter` wrote, from a peer that may be broken.
package typealias ByteReader = BasicByteReader<ArraySlice<UInt8>, ProtocolError>

extension ProtocolError: ByteReadingError {
    @usableFromInline
    package init(fault: ByteFault) { self.init(fault.description) }
}

extension ByteReader {
    /// A string: its length in UTF-8 bytes (u32), then those.
    package mutating func string() throws(ProtocolError) -> String {
        let count = Int(try integer(UInt32.self))
        return String(decoding: try slice(count: count), as: UTF8.self)
    }

    /// A BSON document, which carries its own length. With `validating` its whole structure is checked; without, its
    /// frame alone.
    package mutating func document(validating: Bool) throws(ProtocolError) -> Document {
        var peek = self
        let length = Int(try peek.integer(Int32.self))
        guard length >= 5 else { throw ProtocolError("a document of \(length) bytes") }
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
}
