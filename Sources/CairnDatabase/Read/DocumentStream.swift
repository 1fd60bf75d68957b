import CairnBSON
import CairnQuery

/// A source of documents that are asked for one by one.
protocol DocumentStream: AnyObject {
    /// The next document, or nil at the end.
    func next() throws -> Document?

    /// Appends documents that can be had at once, `count` at most. There may be more when it appends none.
    func takeFound(_ count: Int, to documents: inout [Document]) throws

    /// The next documents as columns, if somebody has arranged for that. After nil, any others come one by one.
    func nextBatch() throws -> ColumnBatch?

    /// Of the document that ``next()`` has given last; see ``RankedDocument``.
    ///
    /// - Parameter sort: the order whose ties it is to break, if the documents are still to be sorted.
    func rank(before sort: SortSpecification?) -> [UInt8]
    /// Goes on without the ``ReadLimit`` under which it began.
    func liftLimit()

    /// What it has gathered and not given out.
    var heldBytes: Int { get }

    /// Puts that where it takes no memory, until it is asked for more. What finds no room there stays in memory.
    ///
    /// - Throws: only where nothing more can come of it.
    func rest(in store: any SpillStore) throws
}

extension DocumentStream {
    func takeFound(_: Int, to _: inout [Document]) throws {}
    func nextBatch() throws -> ColumnBatch? { nil }
    func rank(before _: SortSpecification?) -> [UInt8] { [] }
    var heldBytes: Int { 0 }
    func rest(in _: any SpillStore) throws {}
}

/// The documents of another stream, each as an encoded ``RankedDocument``.
final class RankedStream: DocumentStream {
    private let source: any DocumentStream

    init(_ source: any DocumentStream) { self.source = source }

    func next() throws -> Document? {
        guard let document = try source.next() else { return nil }
        // Its rank makes a copy of it, and a batch of those may be too much for a loop.
        try WorkMeter.pass(document.byteCount >> 6)
        return RankedDocument(document, rank: source.rank(before: nil)).encoded
    }

    func liftLimit() { source.liftLimit() }
    var heldBytes: Int { source.heldBytes }
    func rest(in store: any SpillStore) throws { try source.rest(in: store) }
}

/// Documents that are there already.
final class GivenDocuments: DocumentStream {
    var rest: ArraySlice<Document>
    private let areRanked: Bool
    private var lastRank: [UInt8] = []

    /// - Parameter areRanked: whether each is an encoded ``RankedDocument``.
    init(_ documents: [Document], areRanked: Bool = false) { (rest, self.areRanked) = (documents[...], areRanked) }

    func next() -> Document? {
        guard areRanked else { return rest.popFirst() }
        guard let ranked = rest.popFirst().map(RankedDocument.init(encoded:)) else { return nil }
        lastRank = ranked.rank
        return ranked.document
    }

    func rank(before _: SortSpecification?) -> [UInt8] { lastRank }
    func liftLimit() {}
}
