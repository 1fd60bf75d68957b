import CairnBSON

/// The matches of a pattern in a text, one after the other, as the regular expression operators give them.
struct RegexMatches {
    private let program: RegexProgram
    private let bytes: ArraySlice<UInt8>
    /// Where the next search begins.
    private var position: Int
    /// Of the match at hand; see ``RegexProgram/firstMatch(in:from:)``.
    private var bounds: [Int] = []
    /// The code points before a place.
    private var counted: (scalars: Int, end: Int)

    init(of program: RegexProgram, in text: BSONString) {
        self.program = program
        bytes = text.utf8
        position = bytes.startIndex
        counted = (0, bytes.startIndex)
    }

    /// Moves to the next match; false when there is none.
    mutating func advance() throws(QueryError) -> Bool {
        // Behind the last character nothing is looked for, unless there is no other place.
        guard position < bytes.endIndex || position == bytes.startIndex,
            let found = try program.firstMatch(in: bytes, from: position)
        else { return false }
        bounds = found
        position = found[1] > found[0] ? found[1] : found[1] + 1
        while position < bytes.endIndex && bytes[position] & 0xC0 == 0x80 { position += 1 }
        return true
    }

    /// The next match as a document. Each of its captures may be as long as the text.
    ///
    /// - Parameter resultBytes: what the operator's result has so far.
    mutating func next(_ growth: inout Growth, behind resultBytes: Int) throws(QueryError) -> Document? {
        guard try advance() else { return nil }
        while counted.end < bounds[0] {
            if bytes[counted.end] & 0xC0 != 0x80 { counted.scalars += 1 }
            counted.end += 1
        }
        var builder = DocumentBuilder()
        builder.append("match", .string(BSONString(utf8: bytes[bounds[0]..<bounds[1]])))
        builder.append("idx", Int32(clamping: counted.scalars))
        try growth.reach(resultBytes + builder.byteCount)
        try builder.appendArray("captures") { (captures) throws(QueryError) in
            for group in stride(from: 2, to: bounds.count, by: 2) {
                let (start, end) = (bounds[group], bounds[group + 1])
                captures.append(start >= 0 && end >= start ? .string(BSONString(utf8: bytes[start..<end])) : .null)
                try growth.reach(resultBytes + captures.byteCount)
            }
        }
        return builder.finish()
    }
}
