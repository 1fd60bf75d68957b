import CairnBSON
import CairnQuery
import CairnStorage

/// Brings the documents that an access path leads to, one at a time.
///
/// Documents in slots that the group does not own (what a move has not deleted yet) are passed over.
final class RecordSource {
    let view: ReadView
    let collection: CollectionState
    private let way: Way
    private let ownsEverything: Bool

    /// The document that ``next()`` has come to.
    private(set) var document = Document()
    /// Where its record key is, which is only taken when somebody asks.
    private var keyPlace = KeyPlace.cursor
    /// The place of ``document`` in the order of a capped collection that is read in it.
    private(set) var sequence: UInt64 = 0
    /// Index entries and documents that were read, for `explain`.
    private(set) var keysExamined = 0
    private(set) var documentsExamined = 0

    private var position = 0
    /// Through the records themselves.
    private var cursor: RangeCursor?
    private var scanFilter: ScanFilter?
    /// The next records that an index or their keys lead to.
    private var ahead = RecordsAhead()
    /// How many of them were looked for at once last.
    private var aheadCount = 2
    private static let aheadMax = 256
    /// How many more documents will be asked for, when that is known.
    private var expected: Int?
    /// Keys that were read, for which nobody may have asked yet.
    private var keysRead = 0
    /// Records that were given out already, where an access path can meet one twice.
    private var seen: Set<[UInt8]> = []

    private enum KeyPlace {
        case cursor
        case ahead
        case own([UInt8])
        /// Where one of several groups or branches has it.
        case merged(RecordSource)
    }

    /// An access path in a form whose use for one document copies nothing but a reference.
    private enum Way {
        case nothing
        case records([[UInt8]])
        case index(IndexWalk)
        case collection(descending: Bool)
        case tail(after: UInt64)
        case union(UnionSources)
        case search(SearchWalk)
        case merged(MergedSources)
    }

    /// What each group has, when it is about several.
    let parts: [CollectionPart]
    /// The stretch of the records that is read; nil for all.
    private var stretch: KeyRange?
    /// Chooses among the records of a scan instead of the filter, for as long as it can. Set before the first is read.
    var columns: ColumnScan?

    /// - Parameters:
    ///   - covering: nil when whole documents are wanted.
    ///   - runs: nil when every entry of an index is wanted.
    ///   - parts: what each group has of the collection, when it is read in several; see ``MergedSources``.
    ///   - stretch: the records that are read where the access is to all, and not to those of a capped collection; nil for all.
    init(
        view: ReadView, collection: CollectionState, access: Access, covering: Covering? = nil,
        runs: SkipScan.Runs? = nil, parts: [CollectionPart] = [], sortedFields: Int = 0, stretch: KeyRange? = nil
    ) {
        self.stretch = stretch
        self.view = view
        self.collection = collection
        self.parts = parts
        ownsEverything = collection.owned.isAll
        way =
            switch access {
            case .nothing: .nothing
            // Each branch is merged for itself.
            case .union(let union):
                .union(
                    UnionSources(union) {
                        RecordSource(
                            view: view, collection: collection, access: $0.access, parts: parts,
                            sortedFields: $0.sortedFields)
                    })
            case _ where !parts.isEmpty:
                .merged(
                    MergedSources(parts, access: access, covering: covering, runs: runs, sortedFields: sortedFields))
            case .records(let keys): .records(keys)
            case .index(let index, let bounds, let descending):
                .index(IndexWalk(index, bounds, descending: descending, covering: covering, runs: runs))
            case .collection(let descending): .collection(descending: descending)
            case .tail(let sequence): .tail(after: sequence)
            case .search(let search): .search(SearchWalk(search, in: view, of: collection))
            }
    }

    /// The record key of ``document``.
    var key: [UInt8] {
        switch keyPlace {
        case .cursor: openCursor.map { Array($0.key) } ?? []
        case .ahead: Array(ahead.key)
        case .own(let key): key
        case .merged(let source): source.key
        }
    }

    /// As ``key``, lent until the next document.
    var recordKey: ArraySlice<UInt8> {
        if case .cursor = keyPlace { return openCursor?.key ?? [] }
        if case .ahead = keyPlace { return ahead.key }
        return key[...]
    }

    /// Of an index, the entry that led to ``document``.
    var entry: ArraySlice<UInt8> { ahead.entry }

    /// Bytes that rise from one document to the next, and would if one group had all that several have; see
    /// ``RankedDocument``.
    var rank: [UInt8] {
        switch way {
        case .nothing: []
        case .collection(let descending): rankOfRecord(descending: descending)
        case .tail: rankOfRecord(descending: false)
        case .records, .search: Self.rank(of: order(of: entry), descending: false)
        case .index(let walk): Self.rank(of: order(of: entry), descending: walk.isDescending)
        case .union(let sources): sources.rank
        case .merged: if case .merged(let source) = keyPlace { source.rank } else { [] }
        }
    }

    /// As ``rank`` for a scan in that direction, whatever has led to the document.
    func rankOfRecord(descending: Bool) -> [UInt8] {
        Self.rank(of: recordKey.dropFirst(KeySpace.prefixBytes), descending: descending)
    }

    /// The bytes of one of its entries by which that has its place among the others.
    func order(of entry: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        switch way {
        case .index(let walk): walk.order(of: entry)
        case .search(let walk): walk.order(of: entry)
        default: entry.dropFirst(KeySpace.prefixBytes)
        }
    }

    /// The `Measure` of ``document``, where one search has told it.
    var measure: Double? {
        switch (way, keyPlace) {
        case (.search(let walk), _): walk.measure(of: entry)
        case (_, .merged(let source)): source.measure
        default: nil
        }
    }

    /// What it keeps in memory beyond a cursor.
    var heldBytes: Int {
        switch way {
        case .index(let walk): walk.merge?.heldBytes ?? 0
        case .union(let sources): sources.heldBytes
        case .search(let walk): walk.cursor.heldBytes
        default: 0
        }
    }

    /// Of a union, the source that has led to ``document``.
    var branch: RecordSource? { if case .union(let sources) = way { sources.current?.source } else { nil } }

    /// No key begins with another, so their complements are in the reverse order.
    private static func rank(of key: ArraySlice<UInt8>, descending: Bool) -> [UInt8] {
        descending ? key.map { ~$0 } : Array(key)
    }

    private var openCursor: RangeCursor? {
        if case .index(let way) = way { return way.cursor }
        return cursor
    }

    /// The index that leads to the documents, if one does.
    var index: IndexState? {
        if case .index(let way) = way { return way.index }
        return nil
    }

    /// Whether the documents are those of certain `_id`s.
    var looksUpRecords: Bool {
        if case .records = way { return true }
        return false
    }

    /// Moves to the next document; false when there is none.
    func next() throws -> Bool {
        switch way {
        case .nothing: return false
        case .records(let keys): return try nextRecord(keys)
        case .index(let index): return try nextEntry(index)
        case .search(let walk): return try nextHit(walk)
        case .collection(let descending):
            guard collection.cappedLimits == nil else { return try nextInOrder(descending, after: nil) }
            return try nextScanned(cursor ?? openRecords(descending)) { Document(trusted: $0.value) }
        case .tail(let sequence): return try nextInOrder(false, after: sequence)
        case .union(let sources): return take(try sources.next(), (sources.keysExamined, sources.documentsExamined))
        case .merged(let sources): return take(try sources.next(), (sources.keysExamined, sources.documentsExamined))
        }
    }

    /// Moves to the next document that matches; false when there is none.
    ///
    /// - Parameter filter: the one that the access was planned for, so the same each time; nil when all match.
    func next(matching filter: @autoclosure () -> Filter?) throws -> Bool {
        if let columns, try nextSelected(columns) { return true }
        if let scanFilter, let cursor { return try nextScanned(cursor) { try scanFilter.match(at: $0) } }
        var filter = filter()
        if case .collection(let descending) = way, collection.cappedLimits == nil {
            guard let filter = filter.map(ScanFilter.init) else { return try next() }
            scanFilter = filter
            return try nextScanned(cursor ?? openRecords(descending)) { try filter.match(at: $0) }
        }
        // The branch that a document was found by holds already.
        if filter != nil, case .union(let sources) = way { filter = sources.union.rest }
        while try next() {
            if try filter?.matches(document) ?? true { return true }
        }
        return false
    }

    /// The next documents that match, where ``columns`` gives batches. After nil, any others come one by one.
    func nextBatch() throws -> ColumnBatch? {
        guard let columns, columns.givesBatches else { return nil }
        if let batch = try columns.nextBatch() { return batch }
        leave(columns)
        return nil
    }

    private func nextSelected(_ columns: ColumnScan) throws -> Bool {
        guard let cursor = try columns.nextRecord() else {
            leave(columns)
            return false
        }
        (keyPlace, document) = (.own(Array(cursor.key)), Document(trusted: cursor.value))
        return true
    }

    private func leave(_ columns: ColumnScan) {
        documentsExamined += columns.documentsExamined
        (stretch, keyPlace, self.columns) = (columns.rest, .cursor, nil)
    }

    /// Moves to the document of one of several sources; false for none.
    private func take(_ source: RecordSource?, _ examined: (keys: Int, documents: Int)) -> Bool {
        (keysExamined, documentsExamined) = examined
        guard let source else { return false }
        keyPlace = .merged(source)
        document = source.document
        return true
    }

    /// Says how many documents will be asked for, so that no more are looked up than that.
    func expect(_ count: Int) {
        expected = count
        if case .merged(let sources) = way { sources.expect(count) }
    }

    /// Says that all there are will be asked for, most likely: so many are looked up together from the first on.
    ///
    /// - Parameter inAnyOrder: whether those of several groups need not be merged.
    func expectAll(inAnyOrder: Bool = false) {
        aheadCount = Self.aheadMax
        if case .merged(let sources) = way { sources.expectAll(inAnyOrder: inAnyOrder) }
    }

    /// Goes on without the view's limit.
    func liftLimit() {
        view.limit?.lift()
        openCursor?.allowDisk()
        if case .index(let walk) = way { walk.allowDisk() }
        if case .search(let walk) = way { walk.cursor.allowDisk() }
        if case .union(let sources) = way { sources.liftLimit() }
        if case .merged(let sources) = way { sources.liftLimit() }
    }

    private func isOwned(_ key: ArraySlice<UInt8>) -> Bool {
        ownsEverything || collection.owns(key)
    }

    /// As ``isOwned(_:)`` for the record where the cursor stands, whose key is not copied for it.
    @inline(__always)
    private func isOwned(at cursor: RangeCursor) -> Bool {
        ownsEverything || cursor.withKey { collection.owns(record: $0) }
    }

    private func nextRecord(_ keys: [[UInt8]]) throws -> Bool {
        while true {
            if !ahead.next() {
                try lookAhead { count in
                    while position < keys.count, ahead.count < count {
                        let candidate = keys[position]
                        position += 1
                        keysRead += 1
                        try view.limit?.count()
                        guard isOwned(candidate[...]), let record = try view.recordKey(under: candidate) else {
                            continue
                        }
                        ahead.append(
                            record: record, entry: collection.hasBirths ? candidate : [], keysExamined: keysRead)
                    }
                }
                guard ahead.next() else { return false }
            }
            if try takeAhead() { return true }
        }
    }

    private func nextHit(_ walk: SearchWalk) throws -> Bool {
        if !ahead.next() {
            try lookAhead { count in
                while ahead.count < count, try takeHit(walk) {}
            }
            guard ahead.next() else { return false }
        }
        guard try takeAhead() else { throw walk.index.dangling }
        return true
    }

    private func takeHit(_ walk: SearchWalk) throws -> Bool {
        guard let (record, entry) = try nextOwnHit(walk) else { return false }
        ahead.append(record: record, entry: entry, keysExamined: keysRead)
        return true
    }

    private func nextOwnHit(_ walk: SearchWalk) throws -> (record: [UInt8], entry: [UInt8])? {
        defer { keysRead = walk.cursor.keysExamined }
        while let hit = try walk.next() {
            if isOwned(hit.record[...]) { return hit }
        }
        return nil
    }

    /// Has `fill` take in as many of the next records as are worth it, and looks them up.
    private func lookAhead(_ fill: (_ count: Int) throws -> Void) throws {
        ahead.removeAll()
        var count = 1
        // What writes change while they go on is looked up when it is its turn.
        if view.isFixed {
            aheadCount = min(aheadCount * 2, Self.aheadMax)
            count = max(
                1, min(expected.map { min($0, Self.aheadMax) } ?? aheadCount, view.limit?.documentsLeft ?? .max))
        }
        ahead.reserve(count)
        try fill(count)
        expected = expected.map { max(0, $0 - ahead.count) }
        keysExamined = keysRead
        try ahead.lookUp(in: view, count: ahead.count)
    }

    /// Moves on to documents that come one after the other without a look at anything else, and appends them: `count` at most, and
    /// fewer where they are large.
    func takeFound(_ count: Int, to documents: inout [Document]) throws {
        let before = documents.count
        switch way {
        case .merged(let sources): return try sources.takeFound(count, to: &documents)
        case .collection where cursor != nil && collection.cappedLimits == nil:
            try takeScanned(count, to: &documents)
        default:
            ahead.takeFound(count, to: &documents)
            if documents.count > before { keysExamined = ahead.keysExamined }
        }
        guard documents.count > before else { return }
        documentsExamined += documents.count - before
        document = documents[documents.count - 1]
    }

    private func takeScanned(_ count: Int, to documents: inout [Document]) throws {
        guard let cursor else { return }
        let limit = view.limit
        var bytes = 0
        for _ in 0..<count where bytes < Self.scannedBytesMax {
            guard try cursor.next() else { return }
            try limit?.count()
            guard isOwned(at: cursor) else { continue }
            let found = Document(trusted: cursor.value)
            documents.append(found)
            bytes += found.byteCount
        }
    }

    /// Of documents that are taken together, each of which keeps its block in memory.
    private static let scannedBytesMax = 256 << 10

    /// Makes the record at hand the source's document; false when there is none under its key.
    private func takeAhead() throws -> Bool {
        keysExamined = ahead.keysExamined
        guard let value = try ahead.value(in: view) else { return false }
        documentsExamined += 1
        keyPlace = .ahead
        document = Document(trusted: value)
        return true
    }

    /// - Parameter take: the document where the cursor stands, if that is wanted.
    @inline(__always)
    private func nextScanned(_ cursor: RangeCursor, _ take: (RangeCursor) throws -> Document?) throws -> Bool {
        let limit = view.limit
        while try cursor.next() {
            documentsExamined += 1
            try limit?.count()
            guard isOwned(at: cursor), let found = try take(cursor) else { continue }
            document = found
            return true
        }
        return false
    }

    private func openRecords(_ descending: Bool) throws -> RangeCursor {
        let range = stretch ?? KeySpace.records(of: collection.id)
        let cursor = try view.range(lower: range.lower[...], upper: range.upper[...], descending: descending)
        self.cursor = cursor
        return cursor
    }

    /// The documents of a capped collection in the order of their insertion.
    private func nextInOrder(_ descending: Bool, after: UInt64?) throws -> Bool {
        let cursor: RangeCursor
        if let open = self.cursor {
            cursor = open
        } else {
            // What went before the first is not looked at: the engine may still have its deletions.
            let state = try view.cappedState(collection.id)
            let lower = CappedOrder.orderKey(collection.id, max(state.first, after.map { $0 + 1 } ?? 0))
            let upper = CappedOrder.orderKey(collection.id, max(state.next, after.map { $0 + 1 } ?? 0))
            cursor = try view.range(lower: lower[...], upper: upper[...], descending: descending)
            self.cursor = cursor
        }
        guard try cursor.next() else { return false }
        try view.limit?.count()
        let record = try CappedOrder.Entry(decoding: cursor.value).recordKey(collection.id)
        guard let value = try view.get(record[...]) else {
            throw DatabaseError(.corruption, "a place in the order of a capped collection has no document")
        }
        documentsExamined += 1
        sequence = CappedOrder.sequence(ofOrder: cursor.key)
        keyPlace = .own(record)
        document = Document(trusted: value)
        return true
    }

    private func nextEntry(_ way: IndexWalk) throws -> Bool {
        if way.index.isClustered {
            guard try nextOwnKey(way), let cursor = way.cursor else { return false }
            documentsExamined += 1
            keyPlace = .cursor
            document = Document(trusted: cursor.value)
            return true
        }
        if let covering = way.covering { return try nextCovered(way, covering) }
        if !ahead.next() {
            try lookAhead { count in
                while ahead.count < count, try nextOwnEntry(way) {
                    if way.mayRepeat {
                        if !seen.insert(Array(ahead.last)).inserted { ahead.removeLast() }
                    } else if ownsEverything, way.isOneRun {
                        try takeRun(way, upTo: count)
                    }
                }
            }
            guard ahead.next() else { return false }
        }
        guard try takeAhead() else { throw way.index.dangling }
        return true
    }

    /// As ``nextEntry(_:)`` where entries have what is wanted. One that was written before they did leads to its document.
    private func nextCovered(_ way: IndexWalk, _ covering: Covering) throws -> Bool {
        ahead.removeAll()
        defer { keysExamined = keysRead }
        guard try nextOwnEntry(way), let cursor = way.cursor, ahead.next() else { return false }
        guard let known = covering.document(key: cursor.key, value: cursor.value) else {
            guard try takeAhead() else { throw way.index.dangling }
            return true
        }
        keyPlace = .ahead
        document = known
        return true
    }

    // MARK: - Entries that are merged

    /// Whether its documents are looked up by index entries, so that ``MergedSources`` can merge those.
    var goesByEntries: Bool {
        switch way {
        case .index(let walk): !walk.index.isClustered && walk.covering == nil
        case .search: true
        default: false
        }
    }

    /// Takes in the next entry of its index, without a look at its document; false when there is none.
    func takeEntry() throws -> Bool {
        if case .search(let walk) = way { return try takeHit(walk) }
        guard case .index(let way) = way else { return false }
        while try nextOwnEntry(way) {
            if !way.mayRepeat || seen.insert(Array(ahead.last)).inserted { return true }
            ahead.removeLast()
        }
        return false
    }

    /// The entry that was taken in last, and the key of its record.
    var lastEntry: ArraySlice<UInt8> { ahead.lastEntry }
    var lastRecord: ArraySlice<UInt8> { ahead.last }

    /// Looks up the documents of the first `count` entries.
    func lookUpEntries(_ count: Int) throws { try ahead.lookUp(in: view, count: count) }

    /// Moves to the document of the next entry.
    func moveToEntry() throws {
        if ahead.next(), try takeAhead() { return }
        if case .search(let walk) = way { throw walk.index.dangling }
        if let index { throw index.dangling }
    }

    /// Leaves those entries only that it has not moved to.
    func forgetEntries() { ahead.removeTaken() }

    /// Takes back the entry that was taken in last.
    func dropEntry() { ahead.removeLast() }

    // MARK: - Entries by themselves

    /// Whether ``skipEntries(_:)`` keeps the order.
    var canSkipEntries: Bool { if case .merged(let sources) = way { sources.isByEntries } else { true } }

    /// As ``countEntries(most:)``, before the documents that follow are asked for.
    func skipEntries(_ count: Int) throws -> Int {
        guard case .merged(let sources) = way else { return try countEntries(most: count) }
        defer { keysExamined = sources.keysExamined }
        return try sources.skipEntries(count)
    }

    /// Passes the first documents that an index leads to, `most` at most, without a look at them. Those of several
    /// groups are passed in no order.
    ///
    /// - Returns: how many there were.
    func countEntries(most: Int) throws -> Int {
        if case .merged(let sources) = way {
            defer { keysExamined = sources.keysExamined }
            return try sources.countEntries(most: most)
        }
        var count = 0
        defer { keysExamined = keysRead }
        if case .search(let walk) = way {
            while count < most, try nextOwnHit(walk) != nil { count += 1 }
            return count
        }
        guard case .index(let way) = way else { preconditionFailure("no index leads to the documents") }
        if way.index.isClustered {
            while count < most, try nextOwnKey(way) { count += 1 }
        } else if !way.mayRepeat {
            let limit = view.limit
            while count < most, let cursor = try way.next(in: view) {
                keysRead += 1
                try limit?.count()
                guard try way.admits(entryAt: cursor) else { continue }
                if try ownsEverything || collection.owned.contains(way.slot(ofEntryAt: cursor)) { count += 1 }
            }
        } else {
            while count < most, try takeEntry() {
                count += 1
                ahead.removeAll()
            }
        }
        return count
    }

    /// Moves to the next document of a clustered collection; false when there is none.
    private func nextOwnKey(_ way: IndexWalk) throws -> Bool {
        while let cursor = try way.next(in: view) {
            keysRead += 1
            keysExamined = keysRead
            try view.limit?.count()
            if isOwned(at: cursor) { return true }
        }
        return false
    }

    /// Takes in the record that the next entry of the index is about; false when there is none.
    private func nextOwnEntry(_ way: IndexWalk) throws -> Bool {
        while let cursor = try way.next(in: view) {
            keysRead += 1
            try view.limit?.count()
            guard try way.admits(entryAt: cursor) else { continue }
            try way.take(entryAt: cursor, into: &ahead, keysExamined: keysRead)
            if isOwned(ahead.last) {
                way.skipScan?.accept()
                return true
            }
            ahead.removeLast()
        }
        return false
    }

    /// As ``nextOwnEntry(_:)`` again and again, until there are `count`, where no entry needs a decision of its own.
    private func takeRun(_ way: IndexWalk, upTo count: Int) throws {
        guard let cursor = way.cursor else { return }
        // What is a local for as long as the run takes need not be fetched anew for each entry.
        var taken = RecordsAhead()
        swap(&taken, &ahead)
        defer { swap(&taken, &ahead) }
        var keys = keysRead
        defer { keysRead = keys }
        let limit = view.limit
        while taken.count < count {
            guard try cursor.next() else {
                way.endRange()
                return
            }
            keys += 1
            try limit?.count()
            try way.take(entryAt: cursor, into: &taken, keysExamined: keys)
        }
    }
}
