import CairnBSON
import CairnProtocol
import CairnQuery

/// `$search` by its index: a tree of ``Scorer``s over postings, one document at a time.
struct RankedSearch: IndexSearch {
    /// The first pass of a search without a limit finds so many of the best.
    private static let firstCount = 512

    let index: IndexState
    let residual: Filter?
    let order: SearchOrder
    private let query: SearchQuery
    private let kind: SearchIndex
    private let limit: Int?
    private let resources: SearchResources

    /// - Parameter limit: how many of the best are wanted, if that is known.
    init(
        _ query: SearchQuery, in index: IndexState, _ kind: SearchIndex, residual: Filter?, isByScore: Bool,
        limit: Int?,
        _ resources: SearchResources
    ) {
        (self.query, self.index, self.kind, self.residual) = (query, index, kind, residual)
        (order, self.limit, self.resources) = (isByScore ? .highestFirst : .byRecord, limit, resources)
    }

    var ranges: [KeyRange] { [KeyRange(prefix: index.prefix)] }
    var stage: (name: String, fields: [(String, Value)]) { ("SEARCH", []) }

    func detail(of document: Document) throws -> Value? {
        try query.highlighter?.highlights(in: document, for: query.root, kind)
    }

    func open(in view: ReadView, of _: CollectionState) -> any SearchCursor {
        func matches() -> ScoredHits {
            let reader = PostingsReader(view, resources.memory)
            return ScoredHits(reader) {
                let lengths = index.prefix + index.encode(SearchIndex.lengthsKey)
                let statistics = try FieldStatistics.read(KeyRange(prefix: lengths), in: view, resources)
                let clause = try SearchClause(query.root, in: kind, having: statistics.fields)
                return try ScorerBuilder(index: index, reader: reader, statistics: statistics).scorer(of: clause)
            }
        }
        guard order == .highestFirst else { return matches() }
        return BestHits(count: min(limit ?? Self.firstCount, BestHits.wantedMax), open: matches)
    }
}

/// The documents of a scorer, which is made when the first is asked for.
private final class ScoredHits: SearchCursor {
    private let reader: PostingsReader
    private let build: () throws -> Scorer
    private var root: Scorer?

    init(_ reader: PostingsReader, _ build: @escaping () throws -> Scorer) {
        (self.reader, self.build) = (reader, build)
    }

    var keysExamined: Int { reader.keysExamined }
    var heldBytes: Int { reader.heldBytes }

    func allowDisk() { reader.allowDisk() }

    /// A little lower, since the scorers' sums and differences are rounded.
    func ignore(below measure: Double) { root?.ignore(below: measure * (1 - 1e-6)) }

    func next() throws -> SearchHit? {
        let root = try root ?? build()
        self.root = root
        try root.advance(to: root.record ?? [], isBehind: true)
        return root.record.map { SearchHit(record: $0, measure: root.score) }
    }
}

/// Finds the postings that the clauses of a search stand for.
private struct ScorerBuilder {
    let index: IndexState
    let reader: PostingsReader
    let statistics: FieldStatistics

    func scorer(of clause: SearchClause) throws -> Scorer {
        switch clause {
        case .term(let field, let pattern):
            let expansions = try expansions(of: pattern, in: field).map { try postings(of: $0) }
            // All share the frequency of the commonest, or a rare misspelling would beat the word itself.
            let frequency = try expansions.map { try $0.count() }.max() ?? 0
            let scorers = expansions.enumerated().map { edits, postings in
                TermScorer(
                    postings,
                    .words(statistics.formula(in: field, frequencies: [frequency], boost: 1 / Double(1 + edits))))
            }
            return scorers.count == 1 ? scorers[0] : CompoundScorer(Compound(should: scorers))
        case .phrase(let field, let patterns, let slop):
            let words = try patterns.map { (try postings(of: expansions(of: $0, in: field).flatMap(\.self)), $1) }
            let formula = statistics.formula(in: field, frequencies: try words.map { try $0.0.count() })
            return PhraseScorer(words, slop: slop, formula)
        case .values(let field, let intervals):
            let ranges = intervals.compactMap { range(of: $0, in: field) }
            return TermScorer(try postings(of: ranges), .constant { _ in true })
        case .exists(let path):
            return try documents { lengths in lengths.contains { SearchField(name: $0.name).isWithin(path) } }
        case .all: return try documents(where: nil)
        case .compound(let clauses): return CompoundScorer(try clauses.map(scorer))
        case .scored(let inner, let change): return ChangedScorer(try scorer(of: inner), change)
        }
    }

    private func documents(where passes: ((_ lengths: Document) -> Bool)?) throws -> Scorer {
        let all = try StoredPostings(of: index.prefix + index.encode(SearchIndex.lengthsKey), reader)
        // Safety: the bytes are copied and do not leave the closure.
        return TermScorer(
            all, .constant { passes?(Document(trusted: unsafe $0.withUnsafeBytes { unsafe Array($0) }[...])) ?? true })
    }

    private func key(_ field: SearchField, _ term: Value) -> [UInt8] {
        index.prefix + index.encode([.string(field.name), term])
    }

    /// The entries of all terms that begin so. The encoding of a string ends with two zeros.
    private func range(of field: SearchField, beginning prefix: ArraySlice<UInt8>) -> KeyRange {
        KeyRange(prefix: key(field, .string(BSONString(utf8: prefix))).dropLast(2))
    }

    private func range(of interval: ValueInterval, in field: SearchField) -> KeyRange? {
        let (lower, upper) = (
            KeyRange(prefix: key(field, interval.lower)), KeyRange(prefix: key(field, interval.upper))
        )
        let range = KeyRange(
            lower: interval.includesLower ? lower.lower : lower.upper,
            upper: interval.includesUpper ? upper.upper : upper.lower)
        return ByteOrder.compare(range.lower, range.upper[...]) < 0 ? range : nil
    }

    private func postings(of ranges: [KeyRange]) throws -> any Postings { try reader.postings(of: ranges, in: index) }

    /// The entries of a pattern's terms, by their numbers of edits.
    ///
    /// The walk seeks from term to term, and past all that begin with a dead end.
    private func expansions(of pattern: TermPattern, in field: SearchField) throws -> [[KeyRange]] {
        if pattern.isLiteral { return [[KeyRange(prefix: key(field, .string(BSONString(utf8: pattern.prefix[...]))))]] }
        let all = range(of: field, beginning: pattern.prefix[...])
        if pattern.isPrefix { return [[all]] }
        var found = [[KeyRange]](repeating: [], count: pattern.editsMax + 1)
        let (cursor, start) = (
            try reader.cursor(over: all), index.prefix.count + index.encode([.string(field.name)]).count
        )
        while try reader.step(cursor) {
            try WorkMeter.count(32)
            // A keyword so long that a digest ends it is found by itself only.
            guard let (value, length) = KeyEncoding.decode(cursor.key.dropFirst(start)), let term = value.asString
            else { continue }
            var passed = KeyRange(prefix: Array(cursor.key.prefix(start + length)))
            switch pattern.verdict(on: term.utf8) {
            case .match(let edits):
                try reader.hold(128 + 2 * passed.lower.count)
                found[edits].append(passed)
            case .miss: break
            case .deadEnd(let byteCount): passed = range(of: field, beginning: term.utf8.prefix(byteCount))
            }
            try cursor.skip(to: passed.upper[...])
        }
        var left = pattern.expansionsMax
        return found.map { ranges in
            defer { left = max(0, left - ranges.count) }
            return Array(ranges.prefix(left))
        }
    }
}
