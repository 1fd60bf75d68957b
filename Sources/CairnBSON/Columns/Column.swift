/// The names that lead to a column's values, from the top level on.
package struct ColumnPath: Hashable, Sendable {
    /// One at least.
    package let names: [BSONString]

    package init(_ names: [BSONString]) {
        precondition(!names.isEmpty, "a column has a name")
        self.names = names
    }
}

/// What some documents, its *rows*, have at one path, dictionary-encoded.
///
/// An entry of the dictionary is a document with nothing but that path. So filters and expressions are asked about it
/// as about any document, once for all rows that have it. An array on the path is kept whole.
///
/// - Invariant: rows with one code have the same bytes at the path. Rows with the same bytes may have several codes.
package final class Column: Sendable {
    /// What a code and a row number can count, with room for half-empty hash tables of them.
    package static let rowsMax = 1 << 14

    /// The entry of each row.
    package let codes: [UInt16]
    private let frames: [UInt8]
    /// Where each entry begins in `frames`, and where the last one ends.
    private let starts: [Int32]

    init(codes: [UInt16], frames: [UInt8], starts: [Int32]) {
        // Copies, without the room that growing has left.
        self.codes = codes.map(\.self)
        self.frames = frames.map(\.self)
        self.starts = starts.map(\.self)
    }

    package var entryCount: Int { starts.count - 1 }

    /// About what it takes of memory.
    package var byteCount: Int { 2 * codes.count + frames.count + 4 * starts.count + 256 }

    package func entry(ofRow row: Int) -> Document {
        let code = Int(codes[row])
        return Document(trusted: frames[Int(starts[code])..<Int(starts[code + 1])])
    }
}
