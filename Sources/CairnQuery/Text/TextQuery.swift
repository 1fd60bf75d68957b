import CairnBSON

/// The operand of `$text`: words of which a document needs one, phrases of which it needs all, and those of both that
/// it must not have.
package struct TextQuery: Sendable {
    /// Each takes a cursor while the index is read.
    private static let termsMax = 4_096

    /// The collection's. Without one the query is only checked, and asking it is an error.
    private let index: TextIndex?
    private let sensitivity: TextAnalyzer.Sensitivity
    private var language = TextLanguage.none
    /// The terms as the index has them, ascending.
    package private(set) var terms: [[UInt8]] = []
    /// The terms with the differences that count for this query.
    private var wanted: Set<[UInt8]> = []
    private var negated: Set<[UInt8]> = []
    private let syntax: SearchSyntax
    /// Whether the document is known to have one of ``terms``.
    private var isFoundByIndex = false

    init(parsing value: Value, index: TextIndex?) throws(QueryError) {
        guard let given = value.asDocument else { throw QueryError(.badValue, "$text expects an object") }
        let types: [BSONString: BSONType] = [
            "$search": .string, "$language": .string, "$caseSensitive": .bool, "$diacriticSensitive": .bool,
        ]
        guard given.contains("$search") else { throw QueryError(.noSuchKey, "Missing expected field \"$search\"") }
        for element in given {
            guard let type = types[element.name] else { throw QueryError(.badValue, "extra fields in $text") }
            guard element.type == type else {
                throw QueryError(
                    .typeMismatch,
                    "\"\(element.name)\" had the wrong type. Expected \(type.alias), found \(element.type.alias)")
            }
        }
        self.index = index
        sensitivity = .init(
            toCase: given["$caseSensitive"]?.asBool ?? false,
            toDiacritics: given["$diacriticSensitive"]?.asBool ?? false)
        syntax = try SearchSyntax(given["$search"]?.asString ?? "")
        if let name = given["$language"]?.asString, !name.isEmpty {
            guard let named = TextLanguage.named(name) else {
                throw QueryError(.badValue, "unsupported language: \(brief: Value.string(name))")
            }
            language = named
        } else if let index {
            language = index.strings.language
        }
        if let index { try analyze(version: index.version) }
    }

    private mutating func analyze(version: Int) throws(QueryError) {
        func terms(of words: [UInt8], _ sensitivity: TextAnalyzer.Sensitivity) throws(QueryError) -> Set<[UInt8]> {
            var found: Set<[UInt8]> = []
            try TextAnalyzer(version: version, sensitivity)
                .forEachTerm(in: BSONString(utf8: words[...]), language) { found.insert($0) }
            return found
        }
        let indexed = try terms(of: syntax.words, .init())
        guard indexed.count <= Self.termsMax else {
            throw QueryError(.badValue, "$text may search for \(Self.termsMax) different words, not \(indexed.count)")
        }
        let (wanted, negated) = (
            sensitivity == .init() ? indexed : try terms(of: syntax.words, sensitivity),
            try terms(of: syntax.negatedWords, sensitivity)
        )
        (self.terms, self.wanted, self.negated) = (indexed.sorted { $0.lexicographicallyPrecedes($1) }, wanted, negated)
    }

    package static var noIndex: QueryError { QueryError(.indexNotFound, "text index required for $text query") }

    /// What is left to ask of a document that the index has under one of ``terms``; nil for nothing.
    var residual: TextQuery? {
        if sensitivity == .init(), negated.isEmpty, syntax.phrases.isEmpty { return nil }
        var rest = self
        rest.isFoundByIndex = true
        return rest
    }

    func matches(_ document: Document) throws(QueryError) -> Bool {
        guard let index else { throw Self.noIndex }
        // Stems of a word that keeps its capitals may be others, and then the index does not lead to it.
        if !isFoundByIndex, sensitivity != .init(), try score(of: document) == nil { return false }
        let analyzer = TextAnalyzer(version: index.version, sensitivity)
        var (hasWanted, hasNegated) = (isFoundByIndex && sensitivity == .init(), false)
        var unseen = try syntax.phrases.map { (phrase) throws(QueryError) in
            (text: try analyzer.normalized(phrase.text, language), isNegated: phrase.isNegated)
        }
        try index.strings.forEach(in: document) { (text, own, _) throws(QueryError) in
            if !hasNegated, !hasWanted || !negated.isEmpty {
                try analyzer.forEachTerm(in: text, own, keepsStopWords: isFoundByIndex || sensitivity != .init()) {
                    hasWanted = hasWanted || wanted.contains($0)
                    hasNegated = hasNegated || negated.contains($0)
                }
            }
            guard !hasNegated, !unseen.isEmpty else { return }
            let whole = try analyzer.normalized(text, own)
            try WorkMeter.count(unseen.count * (1 + whole.count >> 5))
            unseen.removeAll { phrase in
                var search = SequenceSearch(for: phrase.text)
                guard search.firstIndex(in: whole[...], from: 0, to: whole.count) != nil else { return false }
                hasNegated = hasNegated || phrase.isNegated
                return true
            }
        }
        return hasWanted && !hasNegated && unseen.allSatisfy(\.isNegated)
    }

    /// The sum that the index's entries give; nil for a document that has none of the terms.
    func score(of document: Document) throws(QueryError) -> Double? {
        guard let index else { throw Self.noIndex }
        let scores = try index.scores(of: document)
        try WorkMeter.count(terms.count)
        let found = terms.compactMap { scores[$0] }
        return found.isEmpty ? nil : found.reduce(0, +)
    }

    /// As `explain` shows it.
    package var parsed: Document {
        func list(_ texts: some Sequence<BSONString>) -> Value { .array(BSONArray(texts.map(Value.string))) }
        func list(_ terms: Set<[UInt8]>) -> Value { list(terms.map { BSONString(utf8: $0[...]) }.sorted()) }
        return [
            "terms": list(wanted), "negatedTerms": list(negated),
            "phrases": list(syntax.phrases.filter { !$0.isNegated }.map(\.text)),
            "negatedPhrases": list(syntax.phrases.filter(\.isNegated).map(\.text)),
        ]
    }
}

/// The text of `$search`, taken apart. Quotes make a phrase, whose words are searched for too. A hyphen behind white
/// space negates all up to the next white space outside of quotes.
private struct SearchSyntax: Sendable {
    private(set) var words: [UInt8] = []
    private(set) var negatedWords: [UInt8] = []
    private(set) var phrases: [(text: BSONString, isNegated: Bool)] = []

    init(_ text: BSONString) throws(QueryError) {
        let bytes = text.utf8
        try WorkMeter.pass(parsing: bytes.count)
        var (isNegated, isBehindSpace) = (false, true)
        var phraseStart: Int?
        for (place, byte) in zip(bytes.indices, bytes) {
            let isSpace = byte == 0x20 || (0x09...0x0D).contains(byte)
            if isBehindSpace, !isSpace, phraseStart == nil { isNegated = byte == UInt8(ascii: "-") }
            isBehindSpace = isSpace
            if byte == UInt8(ascii: "\"") {
                if let phraseStart { phrases.append((BSONString(utf8: bytes[phraseStart..<place]), isNegated)) }
                phraseStart = phraseStart == nil ? place + 1 : nil
            }
            // The quotes and hyphens that go along end words, as all punctuation does.
            if !isNegated { words.append(byte) } else { negatedWords.append(phraseStart == nil ? byte : 0x20) }
        }
    }
}
