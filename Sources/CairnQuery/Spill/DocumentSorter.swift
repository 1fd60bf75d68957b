import CairnBSON

/// Sorts documents within a bound of memory; with a limit it keeps no more than twice that many. What does not fit goes to a
/// ``SpillStore``, in runs that are in order and are merged at the end.
///
/// Documents that are equal to the order come by their `_id` or rank (``SortSpecification/totalKey(of:)``), and else in
/// the order of their coming.
public struct DocumentSorter {
    private struct Entry {
        /// Bytes that order as the documents do.
        let key: [UInt8]
        /// Where the rank begins, with which the key ends.
        let rankStart: Int
        /// Keeps documents with equal keys in the order of their coming.
        let sequence: Int
        let document: Document
        /// The first bytes of the key as a number, which settles most comparisons.
        let head: UInt64

        init(_ document: Document, key: [UInt8], rankStart: Int, sequence: Int) {
            self.rankStart = rankStart
            self.key = key
            self.sequence = sequence
            self.document = document
            var head: UInt64 = 0
            for index in 0..<8 { head = head << 8 | (index < key.count ? UInt64(key[index]) : 0) }
            self.head = head
        }

        func precedes(_ other: Entry) -> Bool {
            if head != other.head { return head < other.head }
            if key == other.key { return sequence < other.sequence }
            return key.lexicographicallyPrecedes(other.key)
        }
    }

    private let order: SortSpecification
    private let limit: Int?
    private let bytesMax: Int
    private let spill: (any SpillStore)?
    /// What is sorted, for messages.
    private let name: String
    private let share: MemoryShare
    private var entries: [Entry] = []
    private var sequence = 0
    private var bytes = 0
    /// The key of the last document that is still wanted, once there are `limit` of them.
    private var worst: [UInt8]?
    private var runs: SpilledRuns<[UInt8]>?
    private var merge: RunMerge<[UInt8]>?
    /// What is left of the documents, once they were in order and nobody asked for them for a while.
    private var laidDown: (any SpillRun)?
    private var given = 0
    /// Of the document that ``next()`` has given last.
    public private(set) var rank: ArraySlice<UInt8> = []

    /// Times that documents went out of memory.
    public var spillCount: Int { runs?.count ?? 0 }

    /// - Parameters:
    ///   - limit: how many documents are wanted from the front; nil for all.
    ///   - spill: where documents go that do not fit; nil makes that an error.
    public init(
        _ order: SortSpecification, limit: Int?, bytesMax: Int, spill: (any SpillStore)? = nil,
        memory: MemoryAccount? = nil, name: String = "Sort"
    ) {
        self.order = order
        self.limit = limit
        self.bytesMax = bytesMax
        self.spill = spill
        self.name = name
        share = MemoryShare(memory)
    }

    /// - Parameter rank: counts if the order ``SortSpecification/ranksTies``.
    /// - Throws: code 292 when the documents do not fit and there is nowhere else to put them.
    public mutating func add(_ document: Document, rank: @autoclosure () -> [UInt8] = []) throws(QueryError) {
        var key = try order.ranksTies ? order.sortKey(of: document) : order.totalKey(of: document)
        sequence += 1
        if let worst, !key.lexicographicallyPrecedes(worst) { return }
        let rankStart = key.count
        if order.ranksTies {
            key += rank()
            if let worst, !key.lexicographicallyPrecedes(worst) { return }
        }
        if document.byteCount > 1 << 10 { try WorkMeter.pass(document.byteCount >> 6) }
        // A copy, because a slice would keep the whole block alive that it was read from.
        entries.append(Entry(document.compacted(), key: key, rankStart: rankStart, sequence: sequence))
        bytes += document.byteCount + key.count + 96
        if let limit, entries.count / 2 >= max(limit, 32) { try cut(limit) }
        guard bytes <= bytesMax else { return try spillEntries() }
        do throws(QueryError) { try share.hold(bytes) } catch {
            // Others hold what this one may not.
            guard spill != nil, bytes > Self.spilledBytesMin else { throw error }
            try spillEntries()
        }
    }

    /// What is worth a file, where memory is short.
    static let spilledBytesMin = 64 << 10

    /// To be called once, after the last document and before the first ``next()``.
    public mutating func finish() throws(QueryError) {
        if runs == nil {
            try sort()
            if let limit, entries.count > limit { entries.removeSubrange(limit...) }
            return
        }
        if !entries.isEmpty { try spillEntries() }
        merge = try runs?.merged()
    }

    /// The documents in order.
    public mutating func next() throws(QueryError) -> Document? {
        if merge != nil {
            guard given < limit ?? .max, let document = try merge?.next() else { return nil }
            given += 1
            return restore(document)
        }
        if let laidDown { return try laidDown.next().map { restore($0) } }
        guard given < entries.count else {
            letGo()
            return nil
        }
        given += 1
        rank = entries[given - 1].key[entries[given - 1].rankStart...]
        return entries[given - 1].document
    }

    /// What is written of an entry when it leaves memory.
    private func stored(_ entry: Entry) -> Document {
        guard order.ranksTies else { return entry.document }
        return RankedDocument(entry.document, rank: Array(entry.key[entry.rankStart...])).encoded
    }

    private mutating func restore(_ stored: Document) -> Document {
        guard order.ranksTies else { return stored }
        let ranked = RankedDocument(encoded: stored)
        rank = ranked.rank[...]
        return ranked.document
    }

    /// Puts what was not given out yet where it takes no memory, until it is asked for.
    ///
    /// - Parameter store: where documents go that are in memory; nil leaves them there.
    /// - Throws: only where nothing more can come of it. Documents that find no room on the disk stay in memory.
    public mutating func rest(in store: (any SpillStore)?) throws(QueryError) {
        if merge != nil { return try merge!.rest() }
        if let laidDown {
            _ = try? laidDown.rest(repeatsLast: false)
            return
        }
        guard let store, given < entries.count else { return }
        do throws(QueryError) {
            let run = try store.makeRun()
            for entry in entries[given...] { try run.append(stored(entry)) }
            _ = try run.rest(repeatsLast: false)
            laidDown = run
        } catch { return }
        letGo()
    }

    /// Gives the memory back of what nobody will ask for.
    mutating func letGo() {
        entries = []
        given = 0
        share.letGo()
    }

    private mutating func spillEntries() throws(QueryError) {
        guard let spill else {
            throw QueryError(
                .queryExceededMemoryLimitNoDiskUseAllowed,
                "\(name) exceeded memory limit of \(bytesMax) bytes, but did not opt in to external sorting.")
        }
        try sort()
        if let limit, entries.count > limit { entries.removeSubrange(limit...) }
        let run = try spill.makeRun()
        for entry in entries { try run.append(stored(entry)) }
        entries = []
        bytes = 0
        share.letGo()
        let order = order
        if runs == nil {
            runs = SpilledRuns(in: spill, by: { $0.lexicographicallyPrecedes($1) }) { (document) throws(QueryError) in
                try order.totalKey(of: document)
            }
        }
        try runs?.add(run)
    }

    private mutating func cut(_ limit: Int) throws(QueryError) {
        try sort()
        entries.removeSubrange(limit...)
        if let last = entries.last { worst = last.key }
        bytes = entries.reduce(0) { $0 + $1.document.byteCount + $1.key.count + 96 }
    }

    private mutating func sort() throws(QueryError) {
        try entries.meteredSort(steps: 1) { $0.precedes($1) }
    }
}
