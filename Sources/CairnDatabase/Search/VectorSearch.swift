import CairnBSON
import CairnProtocol
import CairnQuery
import HeapModule

/// `$vectorSearch` by its index.
///
/// A scan of the ``VectorBlock``s bounds the closeness of every vector. They are then compared in full in the order of
/// those bounds, until no bound is left that would be among the results. Entries of which the view has no block are
/// all compared in full, as those of an exact search are.
struct VectorSearch: IndexSearch {
    /// So many blocks take a thread some tenths of a millisecond.
    private static let blocksOfPart = 256
    private static let exactEntriesOfPart = 4_096
    /// How many a scan of codes passes in a step of the ``WorkMeter``.
    private static let dimensionsOfStep = 4_096
    /// What the heap of results takes for each.
    private static let bytesOfHit = 128

    static let undecodable = DatabaseError(.corruption, "an entry of a vector index does not decode")

    let index: IndexState
    let residual: Filter?
    let ranges: [KeyRange]
    private let query: VectorQuery
    private let field: VectorIndex.Field
    private let vector: Vector
    private let summarizer: SearchResources.Summarizer<VectorBlock>
    private let resources: SearchResources

    init(
        _ query: VectorQuery, in index: IndexState, _ kind: VectorIndex, residual: Filter?, _ resources: SearchResources
    ) throws {
        (self.query, self.index, self.residual, self.resources) = (query, index, residual, resources)
        (field, vector) = try query.bound(to: kind)
        ranges = [KeyRange(prefix: index.prefix + index.encode([Value(field.number)]))]
        summarizer = VectorBlock.summarizer(of: field, in: kind, prefixBytes: ranges[0].lower.count)
    }

    var order: SearchOrder { .highestFirst }

    var stage: (name: String, fields: [(String, Value)]) {
        let way: (String, Value) = query.candidates.map { ("numCandidates", Value($0)) } ?? ("exact", true)
        return (
            "VECTOR_SEARCH",
            [("limit", Value(query.limit)), way] + (query.filter.map { [("preFilter", .document($0.source))] } ?? [])
        )
    }

    func open(in view: ReadView, of collection: CollectionState) -> any SearchCursor {
        let memory = MemoryShare(resources.memory)
        return FoundHits(memory) {
            let nearest = try nearest(in: view, of: collection, memory)
            try memory.hold(nearest.best.count * Self.bytesOfHit)
            let hits = nearest.best.unordered.map {
                SearchHit(record: $0.record, measure: field.similarity.score(of: Float($0.measure)))
            }
            return (hits.sorted(), nearest.examined)
        }
    }

    /// The closest vectors so far, with their closeness as their measure.
    private struct Nearest: Sendable {
        let count: Int
        var best = Heap<SearchHit>()
        var examined = 0

        /// What another one has to reach.
        var threshold: Float { best.count < count ? -.infinity : Float(best.max?.measure ?? 0) }

        mutating func add(_ hit: SearchHit) {
            if best.count < count {
                best.insert(hit)
            } else if let worst = best.max, hit < worst {
                best.replaceMax(with: hit)
            }
        }
    }

    private func nearest(in view: ReadView, of collection: CollectionState, _ memory: MemoryShare) throws -> Nearest {
        var nearest = Nearest(count: query.limit)
        var (blocks, others) = ([VectorBlock](), ranges)
        if query.candidates != nil {
            (blocks, others) = try resources.summaries(of: ranges[0], in: view, by: summarizer)
        }
        let parts = try self.parts(of: others, in: view)
        try resources.forEach(of: parts.count, in: view) { part, view in
            try compareAll(in: parts[part], view, collection)
        } take: { _, found in
            for hit in found.best.unordered { nearest.add(hit) }
            nearest.examined += found.examined
            try memory.hold(nearest.best.count * Self.bytesOfHit)
            return true
        }
        guard let candidates = query.candidates, !blocks.isEmpty else { return nearest }
        let rows = blocks.reduce(0) { $0 + $1.vectors.count }
        try memory.hold(4 * rows + query.limit * Self.bytesOfHit)
        try WorkMeter.expect(rows * field.dimensions / Self.dimensionsOfStep)
        // Each group of a sharded collection has its share of the candidates.
        var least = candidates * collection.owned.count / HashSlot.count
        var filter = query.filter.flatMap { BlockFilter($0, candidates: candidates + 2 * query.limit, among: rows) }
        var queue = try CandidateQueue(bounds(of: blocks, filter, in: view))
        while let (block, row, bound) = queue.pop(), least > 0 || bound >= nearest.threshold {
            guard try filter?.admits(row, of: blocks[block], leaving: { queue.keep($0, of: block) }) != false else {
                continue
            }
            let key = ranges[0].lower + blocks[block].record(ofRow: row)
            try view.limit?.count()
            try WorkMeter.count(32)
            guard let value = try view.get(key[...]) else { throw index.dangling }
            let closeness = try unsafe closeness(of: value.span.bytes)
            if try take(key[...], value, closeness, collection, into: &nearest) { least -= 1 }
        }
        return nearest
    }

    /// Cuts long stretches into parts for several threads.
    private func parts(of stretches: [KeyRange], in view: ReadView) throws -> [KeyRange] {
        guard view.limit?.mayUseDisk != false else { return stretches }
        var steps = 0
        return try stretches.flatMap { range -> [KeyRange] in
            let entries = try view.engine.estimateEntries(from: range.lower[...], to: range.upper[...])
            steps += entries * (4 + field.dimensions / 32)
            try WorkMeter.expect(steps)
            guard entries > Self.exactEntriesOfPart else { return [range] }
            let inner = try view.engine.splitKeys(
                from: range.lower[...], to: range.upper[...], parts: 1 + entries / Self.exactEntriesOfPart)
            return zip([range.lower] + inner, inner + [range.upper]).map { KeyRange(lower: $0, upper: $1) }
        }
    }

    private func compareAll(in range: KeyRange, _ view: ReadView, _ collection: CollectionState) throws -> Nearest {
        var (nearest, threshold) = (Nearest(count: query.limit), -Float.infinity)
        let cursor = try view.range(lower: range.lower[...], upper: range.upper[...])
        while try cursor.next() {
            try view.limit?.count()
            try WorkMeter.count(field.dimensions / 32)
            let closeness = try cursor.withValue { value in Result { try self.closeness(of: value) } }.get()
            guard closeness >= threshold else {
                nearest.examined += 1
                continue
            }
            if try take(cursor.key, cursor.value, closeness, collection, into: &nearest) {
                threshold = nearest.threshold
            }
        }
        return nearest
    }

    private func closeness(of value: RawSpan) throws -> Float {
        guard value.byteCount > field.storedByteCount else { throw Self.undecodable }
        return field.similarity.closeness(of: vector, to: value)
    }

    /// - Returns: false for an entry that the filter rejects, or whose document the group does not own.
    private func take(
        _ key: ArraySlice<UInt8>, _ value: ArraySlice<UInt8>, _ closeness: Float, _ collection: CollectionState,
        into nearest: inout Nearest
    ) throws -> Bool {
        nearest.examined += 1
        let record = key.dropFirst(ranges[0].lower.count)
        guard collection.owned.isAll || collection.owns((KeySpace.prefix(collection.id, .records) + record)[...]),
            try query.filter?.matches(Document(trusted: value.dropFirst(field.storedByteCount))) != false
        else { return false }
        nearest.add(SearchHit(record: record, measure: Double(closeness)))
        return true
    }

    /// For each block and row; minus infinity for one that the filter is known to reject.
    private func bounds(of blocks: [VectorBlock], _ filter: BlockFilter?, in view: ReadView) throws -> [[Float]] {
        var all: [[Float]] = []
        try resources.forEach(of: (blocks.count - 1) / Self.blocksOfPart + 1, in: view) { part, _ in
            var filter = filter
            var quantized: QuantizedQuery?
            return try blocks.dropFirst(part * Self.blocksOfPart).prefix(Self.blocksOfPart).map { block -> [Float] in
                try WorkMeter.count(1 + block.vectors.count * field.dimensions / Self.dimensionsOfStep)
                let rows = try filter?.rowsBeforeScan(of: block)
                guard rows?.isEmpty != true else { return [] }
                if quantized?.quantizer !== block.vectors.quantizer {
                    quantized = QuantizedQuery(vector, by: block.vectors.quantizer)
                }
                let bounds = quantized?.bounds(of: block.vectors) ?? []
                return rows.map { CandidateQueue.keeping($0, of: bounds) } ?? bounds
            }
        } take: { _, bounds in
            all += bounds
            return true
        }
        return all
    }
}

/// Hits that are all found when the first is asked for.
private final class FoundHits: SearchCursor {
    private let memory: MemoryShare
    private let find: () throws -> (hits: [SearchHit], examined: Int)
    private var rest: ArraySlice<SearchHit>?
    private(set) var keysExamined = 0

    /// - Parameter memory: what they are held of.
    init(_ memory: MemoryShare, _ find: @escaping () throws -> (hits: [SearchHit], examined: Int)) {
        (self.memory, self.find) = (memory, find)
    }

    var heldBytes: Int { (rest?.count ?? 0) * 128 }

    func allowDisk() {}

    func next() throws -> SearchHit? {
        if rest == nil {
            let found = try find()
            (rest, keysExamined) = (found.hits[...], found.examined)
        }
        return rest?.popFirst()
    }
}
