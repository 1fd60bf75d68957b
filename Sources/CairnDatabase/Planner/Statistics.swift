import CairnProtocol
import CairnQuery
import CairnStorage

/// What the planner knows about a collection's data on this replica.
///
/// Nobody has to gather it. The block indexes of the engine's tables are an equi-depth histogram of each index, which
/// flushes and compactions keep up. They count old versions too, and know nothing below a data block.
struct Statistics {
    private let collection: CollectionID
    private let view: ReadView

    /// What an estimate may be off by, for each of the sources that an engine has: about a data block.
    static let blockEntries = 512.0
    /// Entries that are counted at most; as many as a data block or two have.
    static let countedMax = 256
    /// Ranges that are looked at to tell how large many of them are.
    private static let sampledRanges = 16
    private static let sampledDocuments = 8
    /// Documents from that size on take longer to walk over than to be made of index entries.
    private static let largeDocumentBytes = 1_024

    init(of collection: CollectionState, in view: ReadView) { (self.collection, self.view) = (collection.id, view) }

    /// The stored count, else an estimate; nil while neither is in memory.
    var documents: Double? {
        if let totals = try? CollectionTotals.of(collection, in: view, era: CollectionTotals.era(in: view)) {
            return Double(totals.documents)
        }
        return try? entries(in: KeySpace.records(of: collection), mode: .cacheOnly)
    }

    /// About how many documents or entries an access path leads through.
    ///
    /// - Throws: as a read does when the sizes are not in memory.
    func entries(of access: Access) throws -> Double {
        if case .union(let union) = access { return try union.reduce(0) { try $0 + entries(of: $1) } }
        if case .records(let keys) = access { return Double(keys.count) }
        let ranges = ranges(of: access)
        let mode: ReadMode = view.limit?.mayUseDisk ?? true ? .any : .cacheOnly
        var (sum, count) = (0.0, 0)
        for place in stride(from: 0, to: ranges.count, by: max(1, ranges.count / Self.sampledRanges)) {
            sum += try entries(in: ranges[place], mode: mode)
            count += 1
        }
        return sum * Double(ranges.count) / Double(max(count, 1))
    }

    /// As ``entries(of:)``, but counted where they are too few for the histogram.
    func closeEntries(of access: Access) throws -> Double {
        try corrected(entries(of: access), of: access, most: Self.countedMax).entries
    }

    /// An estimate after the entries were counted, if they may be few and one walk finds them.
    ///
    /// - Parameter most: where counting stops.
    func corrected(_ estimate: Double, of access: Access, most: Int) throws -> (entries: Double, counted: Int?) {
        let ranges = ranges(of: access)
        guard estimate <= 2 * Self.blockEntries, (1...Self.sampledRanges).contains(ranges.count) else {
            return (estimate, nil)
        }
        var count = 0
        for range in ranges {
            let cursor = try view.range(lower: range.lower[...], upper: range.upper[...])
            while try cursor.next() {
                count += 1
                if count == most { return (max(estimate, Double(most)), most) }
            }
        }
        return (Double(count), count)
    }

    /// The share of all documents that so many entries of an index stand for; 0 where that is not known.
    ///
    /// The engine estimates by bytes, so in a table that has documents too it takes entries for fewer than they are.
    /// The ratio of two estimates within one index is free of that.
    func selectivity(of count: Double, in index: IndexState) -> Double {
        guard !index.descriptor.isSparse, index.extractor.condition == nil, index.extractor.traits.hasEveryDocument,
            let end = ByteOrder.successor(ofPrefix: index.prefix),
            let all = try? entries(in: KeyRange(lower: index.prefix, upper: end), mode: .cacheOnly)
        else { return 0 }
        return count / max(count, all)
    }

    func hasLargeDocuments() throws -> Bool {
        let records = KeySpace.records(of: collection)
        let documents = try view.range(lower: records.lower[...], upper: records.upper[...])
        var (bytes, count) = (0, 0)
        while count < Self.sampledDocuments, try documents.next() {
            bytes += documents.value.count
            count += 1
        }
        return bytes > count * Self.largeDocumentBytes
    }

    /// The keys that one walk leads through; none for an access path that is no walk.
    private func ranges(of access: Access) -> [KeyRange] {
        switch access {
        case .index(_, let bounds, _): bounds.ranges
        case .search(let search): search.ranges
        case .collection, .tail: [KeySpace.records(of: collection)]
        case .nothing, .records, .union: []
        }
    }

    private func entries(in range: KeyRange, mode: ReadMode) throws -> Double {
        try Double(view.engine.estimateEntries(from: range.lower[...], to: range.upper[...], mode: mode))
    }
}
