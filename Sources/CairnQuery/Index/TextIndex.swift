import CairnBSON

/// The index that `$text` searches: an entry for each term of a document, with the term's score as its value.
///
/// A key is the values of the fields before the text, and the term. So the entries of a term are in the order of their
/// records, and those of several terms can be merged as they are read.
///
/// What MongoDB allows once in a unique one is a term with its score and the fields behind the text, so only there are
/// those in the key too.
package struct TextIndex: IndexKind {
    package static let traits = IndexTraits(
        name: "text", options: ["weights", "default_language", "language_override", "textIndexVersion"],
        refusedOptions: ["collation": .cannotCreateIndex], rules: "text-1", dependsOnUnicode: true, bytesOfEntry: 8,
        hasOtherKeysIfUnique: true)

    package let fields: [KeyField]
    package let sourcePaths: [FieldPath]
    /// The fields before the text, of which a query has to name the values.
    package let prefix: [FieldPath]
    private let suffix: [FieldPath]
    let strings: IndexedStrings
    /// 2 or 3. The older one knows the letters and the punctuation of ASCII only.
    package let version: Int
    private let isUnique: Bool

    package init(pattern: Document, options: Document, isSparse _: Bool) throws(QueryError) {
        let (paths, fields) = try IndexKinds.fields(of: pattern, naming: ("text", .term))
        let place = fields.prefix { $0.content != .term }.count
        (prefix, suffix) = (Array(paths[..<place]), Array(paths.dropFirst(place + 2)))
        isUnique = options["unique"] == true
        self.fields = isUnique ? fields : Array(fields.prefix(place + 1))
        strings = try IndexedStrings(options)
        version = options["textIndexVersion"]?.intExactly ?? 3
        sourcePaths = prefix + suffix + strings.paths
    }

    /// - Throws: code 201 for an array beside the text, 17261 and 17262 for a document's language that is none.
    package func extract(from document: Document) throws(QueryError) -> IndexKeyExtractor.Extraction {
        let values = try (prefix + suffix).map { (path) throws(QueryError) -> Value in
            switch path.plainValue(in: document) {
            case .value(let value, _): return value
            case .missing: return .null
            case .array:
                throw QueryError(.cannotBuildIndexKeys, "Field '\(path)' of text index contains an array in document")
            }
        }
        let entries = try scores(of: document).map { term, score in
            var key = Array(values.prefix(prefix.count)) + [.string(BSONString(utf8: term[...]))]
            if isUnique { key += [.double(score)] + values.dropFirst(prefix.count) }
            return (key: key, value: score.storedBytes)
        }
        return entries.isEmpty ? .none : .annotated(entries, arrays: 1 << prefix.count)
    }

    // MARK: - Scores

    /// What each term of the document adds to the score of a query that has it, by MongoDB's formula. Within a string,
    /// each repetition counts half as much as the one before, and a term counts more the more of the string it is.
    func scores(of document: Document) throws(QueryError) -> [[UInt8]: Double] {
        var scores: [[UInt8]: Double] = [:]
        let analyzer = TextAnalyzer(version: version)
        try strings.forEach(in: document) { (text, language, weight) throws(QueryError) in
            var (counts, total) = ([[UInt8]: Int](), 0)
            try analyzer.forEachTerm(in: text, language) { term in
                counts[term, default: 0] += 1
                total += 1
            }
            for (term, count) in counts {
                let frequency = 2 - Double(sign: .plus, exponent: 1 - count, significand: 1)
                let share = 0.5 * Double(count) / Double(total) + 0.5
                let isWhole = text.utf8.count == term.count && text.utf8.lazy.map(\.asciiLowercased).elementsEqual(term)
                scores[term, default: 0] += weight * frequency * share * (isWhole ? 1.1 : 1)
            }
        }
        return scores
    }

    /// The score in the value of an entry; nil when it is damaged.
    package static func score(in value: RawSpan) -> Double? {
        guard value.byteCount == 8 else { return nil }
        // Safety: any eight bytes are a number.
        return Double(bitPattern: UInt64(bigEndian: unsafe value.unsafeLoadUnaligned(as: UInt64.self)))
    }

    // MARK: - The specification

    /// The text fields of a pattern become `_fts` and `_ftsx`, and their names go into `weights`.
    package static func canonical(
        _ pattern: Document, _ specification: Document
    ) throws(QueryError) -> (Document, Document) {
        var key = Document()
        var weights: [BSONString: Value] = [:]
        var wasText = false
        for element in pattern {
            let isText = element.value == "text" || element.name == "_ftsx" && wasText
            defer { wasText = isText }
            guard isText else {
                guard element.name != "_fts", element.name != "_ftsx" else {
                    throw QueryError(.cannotCreateIndex, "Index key contains an illegal field name: '\(element.name)'")
                }
                key.append(element.name.string, element.value)
                continue
            }
            guard wasText || !key.contains("_fts") else {
                throw QueryError(.cannotCreateIndex, "'text' fields in index must all be adjacent")
            }
            if !wasText { key = key.appending("_fts", "text").appending("_ftsx", 1) }
            if element.name != "_fts", element.name != "_ftsx" { weights[element.name] = 1 }
        }
        for given in try givenWeights(specification["weights"]) {
            guard let weight = given.value.numericDouble, weight >= 1, weight < 100_000 else {
                throw QueryError(
                    .cannotCreateIndex,
                    "text index weight must be in the exclusive interval (0,100000) but found: \(brief: given.value)")
            }
            weights[given.name] = .int32(Int32(weight))
        }
        let version = try IndexKinds.number("textIndexVersion", in: specification) ?? 3
        guard version == 2 || version == 3 else {
            throw QueryError(.cannotCreateIndex, "textIndexVersion must be 2 or 3: leave it out to get the newest")
        }
        let options: Document = [
            "weights": .document(Document(weights.sorted { $0.key < $1.key }.map { ($0.key.string, $0.value) })),
            "default_language": specification["default_language"] ?? "english",
            "language_override": specification["language_override"] ?? "language",
            "textIndexVersion": .int32(Int32(version)),
        ]
        return (key, options)
    }

    private static func givenWeights(_ value: Value?) throws(QueryError) -> Document {
        switch value {
        case nil: return Document()
        case .document(let weights)?: return weights
        case .string("$**")?: return ["$**": 1]
        case let value?:
            throw QueryError(
                value.asString == nil ? .typeMismatch : .cannotCreateIndex,
                "text index option 'weights' must be an object")
        }
    }
}

extension Double {
    /// Its eight bytes, the highest first. Those of numbers that are not negative sort as the numbers do.
    package var storedBytes: [UInt8] { (0..<8).map { UInt8(truncatingIfNeeded: bitPattern >> (56 - 8 * $0)) } }

    /// Reads ``storedBytes``; nil for another number of bytes.
    package init?(stored bytes: ArraySlice<UInt8>) {
        guard bytes.count == 8 else { return nil }
        self.init(bitPattern: bytes.reduce(0) { $0 << 8 | UInt64($1) })
    }
}
