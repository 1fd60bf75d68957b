import CairnBSON

/// Sorts documents within a bound of memory; with a limit it keeps no more than twice that many. What does not fit goes to a
/// ``SpillStore``, in runs that are in order and are merged at the end.
///
/// Documents that are equal to the order come by their `_id` or rank (``SortSpecification/totalKey(of:)``), and else in
/// the order of their coming.
public struct DocumentSorter {
    private let order: SortSpecification
    private let limit: Int?
    private let bytesMax: Int
    private let spill: (any SpillStore)?
    /// What is sorted, for messages.
    private let name: String
    private let share: MemoryShare
    private var entries = SortBuffer()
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
        if let worst, !key.lexicographicallyPrecedes(worst) { return }
        let rankStart = key.count
        if order.ranksTies {
            key += rank()
            if let worst, !key.lexicographicallyPrecedes(worst) { return }
        }
        if document.byteCount > 1 << 10 { try WorkMeter.pass(document.byteCount >> 6) }
        // A copy, because a slice would keep the whole block alive that it was read from.
        entries.append(document.compacted(), key: key[...], rankCount: key.count - rankStart)
        if let limit, entries.count / 2 >= max(limit, 32) {
            try entries.sort(limit: limit)
            if limit > 0 { worst = Array(entries.key(at: limit - 1)) }
        }
        guard entries.bytes <= bytesMax else { return try spillEntries() }
        do throws(QueryError) { try share.hold(entries.bytes) } catch {
            // Others hold what this one may not.
            guard spill != nil, entries.bytes > Self.spilledBytesMin else { throw error }
            try spillEntries()
        }
    }

    /// What is worth a file, where memory is short.
    static let spilledBytesMin = 64 << 10

    /// To be called once, after the last document and before the first ``next()``.
    public mutating func finish() throws(QueryError) {
        if runs == nil { return try entries.sort(limit: limit) }
        if entries.count > 0 { try spillEntries() }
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
        rank = entries.rank(at: given - 1)
        return entries.document(at: given - 1)
    }

    /// What is written of an entry when it leaves memory.
    private func stored(at index: Int) -> Document {
        guard order.ranksTies else { return entries.document(at: index) }
        return RankedDocument(entries.document(at: index), rank: Array(entries.rank(at: index))).encoded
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
            for index in given..<entries.count { try run.append(stored(at: index)) }
            _ = try run.rest(repeatsLast: false)
            laidDown = run
        } catch { return }
        letGo()
    }

    /// Gives the memory back of what nobody will ask for.
    mutating func letGo() {
        // The rank is a slice of all keys.
        (entries, given, rank) = (SortBuffer(), 0, ArraySlice(rank.map(\.self)))
        share.letGo()
    }

    private mutating func spillEntries() throws(QueryError) {
        guard let spill else {
            throw QueryError(
                .queryExceededMemoryLimitNoDiskUseAllowed,
                "\(name) exceeded memory limit of \(bytesMax) bytes, but did not opt in to external sorting.")
        }
        try entries.sort(limit: limit)
        let run = try spill.makeRun()
        for index in 0..<entries.count { try run.append(stored(at: index)) }
        entries = SortBuffer()
        share.letGo()
        let order = order
        if runs == nil {
            runs = SpilledRuns(in: spill, by: { $0.lexicographicallyPrecedes($1) }) { (document) throws(QueryError) in
                try order.totalKey(of: document)
            }
        }
        try runs?.add(run)
    }
}
