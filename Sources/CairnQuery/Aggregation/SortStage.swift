import CairnBSON

/// `$sort`, by a ``DocumentSorter``.
final class SortRunner: BlockingRunner {
    private var sorter: DocumentSorter
    /// Tells the rank of the document at hand, where this is the pipeline's ``Pipeline/rankedSort``.
    var rankOfInput: (() -> [UInt8])?

    /// Of the document that it has given last.
    var rank: [UInt8] { Array(sorter.rank) }

    init(_ order: SortSpecification, limit: Int?, _ upstream: StageRunner, _ context: QueryContext) {
        sorter = DocumentSorter(
            order, limit: limit, bytesMax: context.sortBytesMax, spill: context.spill, memory: context.memory)
        super.init(upstream)
    }

    override var spillCount: Int? { sorter.spillCount }

    override func take(_ document: Document) throws(QueryError) { try sorter.add(document, rank: rankOfInput?() ?? []) }

    override func finishInput() throws(QueryError) { try sorter.finish() }

    override func give() throws(QueryError) -> Document? { try sorter.next() }

    override func letGo() { sorter.letGo() }

    override func restItself(in store: any SpillStore) throws(QueryError) -> Bool {
        try sorter.rest(in: store)
        return true
    }
}

/// `$sample`: a reservoir (Vitter's algorithm R), from the query's own seed.
final class SampleRunner: BlockingRunner {
    private let size: Int
    private var random: SplitMix64
    private var chosen: [Document] = []
    private var seen = 0
    private var position = 0
    private var bytes = 0
    private let bytesMax: Int
    private let share: MemoryShare

    init(_ size: Int, seed: UInt64, _ upstream: StageRunner, _ context: QueryContext) {
        self.size = size
        random = SplitMix64(seed: seed)
        bytesMax = context.memoryBytesMax
        share = MemoryShare(context.memory)
        super.init(upstream)
    }

    override func take(_ document: Document) throws(QueryError) {
        seen += 1
        if chosen.count < size {
            chosen.append(document)
            bytes += document.byteCount + 64
        } else {
            let place = Int(random.next() % UInt64(seen))
            guard place < size else { return }
            bytes += document.byteCount - chosen[place].byteCount
            chosen[place] = document
        }
        if bytes > bytesMax { throw Self.memoryExceeded("$sample", bytesMax) }
        try share.hold(bytes)
    }

    override func finishInput() {
        for index in chosen.indices.dropFirst() { chosen.swapAt(index, Int(random.next() % UInt64(index + 1))) }
    }

    override func letGo() {
        chosen = []
        share.letGo()
    }

    override func give() -> Document? {
        guard position < chosen.count else { return nil }
        position += 1
        return chosen[position - 1]
    }
}
