import CairnBSON
import CairnProtocol
import CairnQuery
import HeapModule

/// `$near` by an index of places.
struct NearSearch: IndexSearch {
    let query: NearQuery
    let index: IndexState
    /// The field of the index that has the cells.
    let field: Int
    let grid: Grid
    let residual: Filter?
    /// What the filter leaves of the fields before that one.
    let bounds: IndexBounds
    /// What its queue is held of; nil for a write's search.
    let memory: MemoryAccount?

    var order: SearchOrder { .lowestFirst }
    var ranges: [KeyRange] { bounds.ranges }

    /// Whether each range is of one value of those fields, so that its cells lie in order.
    var reachesCells: Bool { bounds.pointFields == field }

    var stage: (name: String, fields: [(String, Value)]) { (grid == .sphere ? "GEO_NEAR_2DSPHERE" : "GEO_NEAR_2D", []) }

    func open(in view: ReadView, of _: CollectionState) -> any SearchCursor { NearestFirst(self, in: view) }
}

/// A best-first search of the quadtree (Hjaltason and Samet, "Distance browsing in spatial databases").
///
/// Cells and documents wait in one queue, by their least distance. A cell whose turn it is gives its documents if they
/// are few, and else its four children. So it reads little more than it gives, however dense or sparse the places are.
private final class NearestFirst: SearchCursor {
    private struct Waiting: Comparable {
        enum Subject {
            /// Behind the values that the range of that number has.
            case cell(Cell, range: Int)
            case record(ArraySlice<UInt8>)
        }

        let distance: Double
        let subject: Subject

        /// A cell comes before the documents that are as far, since it may have more of them.
        static func < (left: Waiting, right: Waiting) -> Bool {
            if left.distance != right.distance { return left.distance < right.distance }
            switch (left.subject, right.subject) {
            case (.record(let first), .record(let second)): return ByteOrder.compare(first, second) < 0
            case (.cell, .record): return true
            case (_, .cell): return false
            }
        }

        static func == (left: Waiting, right: Waiting) -> Bool { !(left < right || right < left) }
    }

    private typealias Entry = (key: ArraySlice<UInt8>, value: ArraySlice<UInt8>)

    /// A cell with more entries is divided. To read so many takes as long as the four searches for its children.
    private static let entriesOfCellMax = 48
    /// What such a search takes, with the cell's distance.
    private static let stepsOfCell = 64

    private let search: NearSearch
    private let view: ReadView
    private let memory: MemoryShare
    private let records: [UInt8]
    /// Whether the positions in entries are those of the field that is asked about.
    private let entriesTellPositions: Bool
    private var queue = Heap<Waiting>()
    private var isStarted = false
    /// The records that were met, where one may have several entries.
    private var seen: Set<ArraySlice<UInt8>> = []
    private(set) var keysExamined = 0

    init(_ search: NearSearch, in view: ReadView) {
        (self.search, self.view, memory) = (search, view, MemoryShare(search.memory))
        records = KeySpace.prefix(KeySpace.collection(startingKey: search.index.prefix), .records)
        entriesTellPositions = (0..<search.field).allSatisfy(search.index.extractor.holdsValue)
    }

    var heldBytes: Int { (queue.count + seen.count) * 128 }

    func allowDisk() {}

    func next() throws -> SearchHit? {
        if !isStarted { try start() }
        while let waiting = queue.popMin() {
            switch waiting.subject {
            case .record(let record): return SearchHit(record: record, measure: waiting.distance)
            case .cell(let cell, let range): try visit(cell, in: range)
            }
        }
        return nil
    }

    private func start() throws {
        isStarted = true
        for (number, range) in search.ranges.enumerated() {
            if search.reachesCells { try offer(search.grid.roots, in: number) } else { try offer(range) }
        }
    }

    private func visit(_ cell: Cell, in number: Int) throws {
        let whole = range(cell.keys, in: number)
        if cell.isLeaf { return try offer(whole) }
        // The tables' block indexes tell of a crowded cell for less than a read does.
        let estimate = try? view.engine.estimateEntries(from: whole.lower[...], to: whole.upper[...], mode: .cacheOnly)
        if estimate ?? 0 < 8 * Self.entriesOfCellMax {
            var few: [Entry] = []
            try read(whole) { entry in
                few.append(entry)
                return few.count <= Self.entriesOfCellMax
            }
            if few.count <= Self.entriesOfCellMax { return try few.forEach(offer) }
        }
        // A shape is stored under cells of any level.
        if search.index.flags.hasArrays(inField: search.field) {
            try offer(range(ValueInterval(point: cell.key), in: number))
        }
        try offer(cell.children, in: number)
    }

    private func offer(_ cells: [Cell], in range: Int) throws {
        try WorkMeter.pass(Self.stepsOfCell * cells.count)
        for cell in cells {
            guard let distance = search.query.leastDistance(to: cell, of: search.grid) else { continue }
            queue.insert(Waiting(distance: distance, subject: .cell(cell, range: range)))
        }
    }

    private func offer(_ range: KeyRange) throws {
        try read(range) { entry in
            try offer(entry)
            return true
        }
    }

    private func offer(_ entry: Entry) throws {
        let index = search.index
        guard let record = KeySpace.recordPart(ofEntry: entry.key, descending: index.descending) else {
            throw index.undecodable
        }
        try memory.hold(heldBytes)
        if index.isMultikey, !seen.insert(record).inserted { return }
        let distance: Double?
        if entriesTellPositions, let position = Position(stored: entry.value) {
            distance = search.query.distance(to: position)
        } else {
            guard let bytes = try view.get((records + record)[...]) else { throw index.dangling }
            distance = try search.query.nearest(in: Document(trusted: bytes))?.distance
        }
        guard let distance, search.query.allows(distance) else { return }
        queue.insert(Waiting(distance: distance, subject: .record(record)))
    }

    /// - Parameter take: returns whether it wants more.
    private func read(_ range: KeyRange, _ take: (Entry) throws -> Bool) throws {
        let cursor = try view.range(lower: range.lower[...], upper: range.upper[...])
        while try cursor.next() {
            keysExamined += 1
            try view.limit?.count()
            guard try take((cursor.key, cursor.value)) else { return }
        }
    }

    private func range(_ cells: ValueInterval, in number: Int) -> KeyRange {
        var (lower, upper) = (search.ranges[number].lower, search.ranges[number].lower)
        KeyEncoding.append(cells.lower, to: &lower)
        KeyEncoding.append(cells.upper, to: &upper)
        return KeyRange(lower: lower, upper: ByteOrder.successor(ofPrefix: upper) ?? upper)
    }
}
