import CairnBSON

/// A regular expression of a query. PCRE2 runs it, as in MongoDB, unless it is plain text or plain text behind `^`.
struct RegexProgram: Sendable {
    let pattern: String
    let options: String
    private let literal: RegexLiteral
    private let code: RegexCode

    /// Text that every string that matches begins with: what an index scan can be bounded by.
    var literalPrefix: [UInt8] { literal.isAnchored ? literal.text : [] }
    /// Whether every string matches that begins with ``literalPrefix``.
    var isPrefixAlone: Bool { literal.isAnchored && literal.isWhole }

    /// - Parameter options: MongoDB's letters: `i`, `m`, `s`, `x`; `u` is accepted and means nothing.
    init(pattern: String, options: String) throws(QueryError) {
        if let letter = options.first(where: { !"imsxu".contains($0) }) {
            throw QueryError(ErrorCode(51108), "invalid flag in regex options: \(letter)")
        }
        let bytes = Array(pattern.utf8)
        if bytes.contains(0) { throw QueryError(.badValue, "Regular expression cannot contain an embedded null byte") }
        if bytes.count > 32_764 { throw RegexCode.invalid("regular expression is too large") }
        self.pattern = pattern
        self.options = options
        code = try RegexCode(bytes, options: options)
        literal = RegexLiteral(beginning: bytes, options: options)
    }

    /// Whether the pattern matches anywhere in `text`.
    ///
    /// - Throws: code 51156 when the search takes too many steps or too much memory, and what ends the query.
    func matches(_ text: ArraySlice<UInt8>) throws(QueryError) -> Bool {
        if literal.isAnchored, !text.starts(with: literal.text) { return false }
        guard literal.isWhole else { return try code.search(text, from: text.startIndex, wantsBounds: false) != nil }
        if literal.isAnchored { return true }
        try WorkMeter.count(bytes: text.count)
        var search = SequenceSearch(for: literal.text)
        return search.firstIndex(in: text, from: text.startIndex, to: text.endIndex) != nil
    }

    /// The first match at or after `start`: bounds of the whole, then of each group, -1 where a group took no part.
    /// Positions are indices of `text`.
    ///
    /// - Precondition: `start` is where a character begins, and the first search of a text is from its beginning.
    func firstMatch(in text: ArraySlice<UInt8>, from start: Int) throws(QueryError) -> [Int]? {
        try code.search(text, from: start, wantsBounds: true)
    }
}
