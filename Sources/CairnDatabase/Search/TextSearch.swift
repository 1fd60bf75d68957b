import CairnBSON
import CairnQuery
import HeapModule

/// `$text` by its index. Scores come from the entries, so only the documents that are given out are looked up.
struct TextSearch: IndexSearch {
    /// More hits than this are not held at once; a longer page is sorted as other documents are.
    static let heldMax = 1 << 16

    let index: IndexState
    let residual: Filter?
    /// One for each term, in the order in which their scores are added.
    let ranges: [KeyRange]
    private let query: TextQuery
    /// How many of the best are wanted; nil for all, in the order of their records.
    private let topCount: Int?

    /// - Parameter prefix: the values of the fields before the text.
    init(_ query: TextQuery, in index: IndexState, behind prefix: [Value], residual: Filter?, topCount: Int?) {
        (self.query, self.index, self.residual, self.topCount) = (query, index, residual, topCount)
        ranges = query.terms.map { term in
            let key = index.prefix + index.encode(prefix + [.string(BSONString(utf8: term[...]))])
            return KeyRange(lower: key, upper: ByteOrder.successor(ofPrefix: key) ?? key)
        }
    }

    var order: SearchOrder { topCount == nil ? .byRecord : .highestFirst }

    var stage: (name: String, fields: [(String, Value)]) {
        let version = index.descriptor.options["textIndexVersion"] ?? 3
        return ("TEXT_MATCH", [("parsedTextQuery", .document(query.parsed)), ("textIndexVersion", version)])
    }

    func open(in view: ReadView) -> any SearchCursor {
        guard let topCount else { return PostingsMerge(self, in: view) }
        return BestPostings(count: topCount) { PostingsMerge(self, in: view) }
    }
}

/// The entries of all terms, merged in the order of their records. It holds one cursor a term, and nothing else.
private final class PostingsMerge: SearchCursor {
    /// The entry at which the cursor of a term stands.
    private struct Head: Comparable {
        let record: ArraySlice<UInt8>
        let term: Int

        static func < (left: Head, right: Head) -> Bool {
            let order = ByteOrder.compare(left.record, right.record)
            return order == 0 ? left.term < right.term : order < 0
        }
    }

    private let search: TextSearch
    private let view: ReadView
    private var cursors: [RangeCursor] = []
    private var heads = Heap<Head>()
    private(set) var keysExamined = 0

    init(_ search: TextSearch, in view: ReadView) { (self.search, self.view) = (search, view) }

    /// A cursor keeps about a data block of each table.
    var heldBytes: Int { cursors.count << 14 }

    func allowDisk() { for cursor in cursors { cursor.allowDisk() } }

    func next() throws -> SearchHit? {
        for range in search.ranges.dropFirst(cursors.count) {
            try WorkMeter.pass(64)
            cursors.append(try view.range(lower: range.lower[...], upper: range.upper[...]))
            if let head = try advance(cursors.count - 1) { heads.insert(head) }
        }
        guard let record = heads.min?.record else { return nil }
        var score = 0.0
        while let head = heads.min, ByteOrder.compare(head.record, record) == 0 {
            guard let own = TextIndex.score(in: cursors[head.term].value) else { throw search.index.undecodable }
            score += own
            if let next = try advance(head.term) { heads.replaceMin(with: next) } else { _ = heads.popMin() }
        }
        return SearchHit(record: record, measure: score)
    }

    private func advance(_ term: Int) throws -> Head? {
        let cursor = cursors[term]
        guard try cursor.next() else { return nil }
        keysExamined += 1
        try view.limit?.count()
        return Head(record: cursor.key.dropFirst(search.ranges[term].lower.count), term: term)
    }
}

/// The hits of a merge, the best first. One pass over the entries finds as many as are wanted. Where the filter then
/// rejects too many of them, another pass finds eight times as many of the next best.
private final class BestPostings: SearchCursor {
    private struct Ranked: Comparable {
        let hit: SearchHit

        static func < (left: Ranked, right: Ranked) -> Bool {
            if left.hit.measure != right.hit.measure { return left.hit.measure > right.hit.measure }
            return ByteOrder.compare(left.hit.record, right.hit.record) < 0
        }

        static func == (left: Ranked, right: Ranked) -> Bool { !(left < right || right < left) }
    }

    private let openMerge: () -> PostingsMerge
    private var count: Int
    private var best = Heap<Ranked>()
    private var lastGiven: Ranked?
    private var hasMore = true
    private(set) var keysExamined = 0

    init(count: Int, openMerge: @escaping () -> PostingsMerge) {
        // Some to spare cost nothing, and spare a second pass.
        (self.count, self.openMerge) = (2 * count + 32, openMerge)
    }

    var heldBytes: Int { best.count * 128 }

    func allowDisk() {}

    func next() throws -> SearchHit? {
        if best.isEmpty, hasMore { try pass() }
        guard let ranked = best.popMin() else { return nil }
        lastGiven = ranked
        return ranked.hit
    }

    private func pass() throws {
        let merge = openMerge()
        defer { keysExamined += merge.keysExamined }
        hasMore = false
        while let ranked = try merge.next().map(Ranked.init) {
            if let lastGiven, !(lastGiven < ranked) { continue }
            guard best.count == count, let worst = best.max else {
                best.insert(ranked)
                continue
            }
            hasMore = true
            if ranked < worst { best.replaceMax(with: ranked) }
        }
        count = min(8 * count, 4 * TextSearch.heldMax)
    }
}
