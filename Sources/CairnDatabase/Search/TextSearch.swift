import CairnBSON
import CairnQuery
import HeapModule

/// `$text` by its index. Scores come from the entries, so only the documents that are given out are looked up.
struct TextSearch: IndexSearch {
    let index: IndexState
    let residual: Filter?
    /// One for each term, in the order in which their scores are added.
    let ranges: [KeyRange]
    private let query: TextQuery
    /// How many of the best are wanted; nil for all, in the order of their records.
    private let topCount: Int?
    private let memory: MemoryAccount?

    /// - Parameter prefix: the values of the fields before the text.
    init(
        _ query: TextQuery, in index: IndexState, behind prefix: [Value], residual: Filter?, topCount: Int?,
        memory: MemoryAccount?
    ) {
        (self.query, self.index, self.residual, self.topCount, self.memory) = (query, index, residual, topCount, memory)
        ranges = query.terms.map {
            KeyRange(prefix: index.prefix + index.encode(prefix + [.string(BSONString(utf8: $0[...]))]))
        }
    }

    var order: SearchOrder { topCount == nil ? .byRecord : .highestFirst }

    var stage: (name: String, fields: [(String, Value)]) {
        let version = index.descriptor.options["textIndexVersion"] ?? 3
        return ("TEXT_MATCH", [("parsedTextQuery", .document(query.parsed)), ("textIndexVersion", version)])
    }

    func open(in view: ReadView, of _: CollectionState) -> any SearchCursor {
        func matches() -> PostingsMerge { PostingsMerge(self, PostingsReader(view, memory)) }
        guard let topCount else { return matches() }
        return BestHits(count: topCount, open: matches)
    }
}

/// The entries of all terms, merged in the order of their records.
private final class PostingsMerge: SearchCursor {
    /// The entry at which the postings of a term stand.
    private struct Head: Comparable {
        let record: ArraySlice<UInt8>
        let term: Int

        static func < (left: Head, right: Head) -> Bool {
            let order = ByteOrder.compare(left.record, right.record)
            return order == 0 ? left.term < right.term : order < 0
        }
    }

    private let search: TextSearch
    private let reader: PostingsReader
    private var terms: [any Postings] = []
    private var heads = Heap<Head>()

    init(_ search: TextSearch, _ reader: PostingsReader) { (self.search, self.reader) = (search, reader) }

    var keysExamined: Int { reader.keysExamined }
    var heldBytes: Int { reader.heldBytes }

    func allowDisk() { reader.allowDisk() }

    func next() throws -> SearchHit? {
        for range in search.ranges.dropFirst(terms.count) {
            terms.append(try reader.postings(of: [range], in: search.index))
            if let head = try advance(terms.count - 1) { heads.insert(head) }
        }
        guard let record = heads.min?.record else { return nil }
        var score = 0.0
        while let head = heads.min, ByteOrder.compare(head.record, record) == 0 {
            guard let own = terms[head.term].withValue(TextIndex.score) else { throw search.index.undecodable }
            score += own
            if let next = try advance(head.term) { heads.replaceMin(with: next) } else { _ = heads.popMin() }
        }
        return SearchHit(record: record, measure: score)
    }

    private func advance(_ term: Int) throws -> Head? {
        let postings = terms[term]
        return try postings.next() ? postings.record.map { Head(record: $0, term: term) } : nil
    }
}
