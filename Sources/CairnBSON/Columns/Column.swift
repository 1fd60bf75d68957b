/// The names that lead to a column's values, from the top level on.
package struct ColumnPath: Hashable, Sendable {
    /// One at least.
    package let names: [BSONString]
    /// Whether the column has a row for each document that `$unwind` would make of the first name.
    package let isUnwound: Bool

    package init(_ names: [BSONString], isUnwound: Bool = false) {
        precondition(!names.isEmpty, "a column has a name")
        (self.names, self.isUnwound) = (names, isUnwound)
    }
}

/// What some documents, its *rows*, have at one path, dictionary-encoded.
///
/// An entry of the dictionary is a document with nothing but that path. So filters and expressions are asked about it
/// as about any document, once for all rows that have it. An array on the path is kept whole, unless
/// the path ``ColumnPath/isUnwound``.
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
    /// Of an unwound column, where the rows of each document begin, and where those of the last one end.
    package let offsets: [Int32]

    init(codes: [UInt16], frames: [UInt8], starts: [Int32], offsets: [Int32]) {
        (self.codes, self.frames, self.starts, self.offsets) = (codes, frames, starts, offsets)
    }

    /// A column of some of the rows, which may come several times. It shares the dictionary.
    package func gathering(_ rows: [Int32]) -> Column {
        let codes = codes
        return Column(codes: rows.map { codes[Int($0)] }, frames: frames, starts: starts, offsets: [])
    }

    package var entryCount: Int { starts.count - 1 }

    /// About what it takes of memory.
    package var byteCount: Int { 2 * codes.count + frames.count + 4 * (starts.count + offsets.count) + 256 }

    package func entry(ofRow row: Int) -> Document {
        let code = Int(codes[row])
        return Document(trusted: frames[Int(starts[code])..<Int(starts[code + 1])])
    }
}
