import CairnBSON
import CairnBase
import CairnProtocol
import CairnQuery
import CairnStorage
import Synchronization

/// A query that was not read to its end, at the version at which it began. Its next documents may be read on any thread.
///
/// While it waits for its client it holds little memory: some of all cursors may keep what they have
/// (``MemoryAccount/mayRest(_:)``), the others put it on the disk.
final class OpenCursor: Sendable {
    let collection: CollectionID
    let version: Version
    /// Bytes of documents in one batch, unless it is a single one.
    let bytesMax: Int
    /// Ends a read that is under way, and with it the cursor.
    let interruption: Interruption
    /// What its reads take large values from.
    let memory: MemoryAccount?
    /// Whether the query needed long for its first batch.
    var isLong: Bool { hasBeenLong.load(ordering: .relaxed) }
    private let hasBeenLong: Atomic<Bool>
    /// Bytes of the largest document that it may give.
    private let documentBytesMax: Int
    private let spill: (any SpillStore)?
    private let reading: Mutex<Reading>

    private struct Reading {
        /// Nil once it has ended. Freeing the keys of a long `$in` takes a tenth of a second, so the thread that has
        /// read it does that, and not the loop that forgets the cursor.
        var stream: (any DocumentStream)?
        /// Read already, to know that the cursor is not at its end.
        var pending: Document?
        /// The same, outside of memory.
        var laidDown: LaidDownDocuments?
        /// What it keeps in memory while it rests.
        var restingBytes = 0
        /// About what its parsed query takes; 0 for a short one, and once it is freed.
        var queryBytes: Int

        mutating func next() throws -> Document? {
            if let laidDown {
                self.laidDown = nil
                return try laidDown.takePiece().first
            }
            defer { pending = nil }
            if let document = try pending ?? stream?.next() { return document }
            stream = nil
            return nil
        }

        /// Gets rid of a long query by putting its results on the disk. It is tried once, for a price in proportion.
        mutating func readAhead(into spill: any SpillStore) throws {
            guard queryBytes > 0, !(stream is ResultsAhead), let source = stream, let run = try? spill.makeRun() else {
                return
            }
            let ahead = ResultsAhead(of: source, in: run)
            stream = ahead
            let bytesMax = min(queryBytes * OpenCursor.bytesAheadPerByte, OpenCursor.bytesAheadMax)
            try ahead.fill(bytesMax: bytesMax, stepsMax: queryBytes * OpenCursor.stepsAheadPerByte)
            if ahead.isComplete { queryBytes = 0 }
        }
    }

    /// - Parameter queryLength: bytes of the request that `stream` was parsed from.
    init(
        collection: CollectionID, version: Version, bytesMax: Int, isLong: Bool = false, queryLength: Int = 0,
        interruption: Interruption = Interruption(), memory: MemoryAccount? = nil, spill: (any SpillStore)? = nil,
        documentBytesMax: Int = Pipeline.answerBytesMax, stream: sending any DocumentStream
    ) {
        self.collection = collection
        self.version = version
        self.bytesMax = bytesMax
        self.interruption = interruption
        self.memory = memory
        hasBeenLong = Atomic(isLong)
        self.spill = spill
        self.documentBytesMax = documentBytesMax
        let queryBytes = queryLength > Self.unnoticedQueryLength ? queryLength * Self.parsedBytesPerByte : 0
        reading = Mutex(Reading(stream: stream, queryBytes: queryBytes))
    }

    deinit { reading.withLock { memory?.endRest($0.restingBytes) } }

    /// A cursor may rest with so much, whatever others do: most have only the document that they know of.
    private static let unnoticedBytes = 16 << 10

    /// A longer query counts for what a cursor holds: its filter and the bounds of its plan take about so many times
    /// its length.
    private static let unnoticedQueryLength = 4 << 10
    private static let parsedBytesPerByte = 16
    /// What it may cost to free a byte of those.
    private static let bytesAheadPerByte = 16
    private static let stepsAheadPerByte = 4
    private static let bytesAheadMax = 256 << 20

    /// So many documents have room from the start.
    private static let usualCount = 16

    /// Reads up to `count` documents.
    ///
    /// - Throws: what the stream throws; what was read before is lost then, so that the cursor cannot go on.
    func batch(count: Int) throws -> (documents: [Document], isExhausted: Bool) {
        guard count > 0 else { return ([], false) }
        defer { if WorkMeter.current?.hasOverrun == true { hasBeenLong.store(true, ordering: .relaxed) } }
        return try reading.withLock { reading in
            memory?.endRest(reading.restingBytes)
            reading.restingBytes = 0
            var documents: [Document] = []
            documents.reserveCapacity(min(count, Self.usualCount))
            var bytes = 0
            while let document = try reading.next() {
                if !documents.isEmpty, bytes + document.byteCount > bytesMax {
                    reading.pending = document
                    return (documents, false)
                }
                try check(document)
                documents.append(document)
                bytes += document.byteCount
                if documents.count >= count {
                    reading.pending = try reading.next()
                    return (documents, reading.pending == nil)
                }
            }
            return (documents, true)
        }
    }

    private func check(_ document: Document) throws(QueryError) {
        guard document.byteCount > documentBytesMax else { return }
        try Pipeline.checkAnswer(document)
        throw QueryError(
            .bsonObjectTooLarge,
            "a document of \(document.byteCount) bytes is too large for what is sent between nodes")
    }

    /// To be called when it has given a batch and has more: it waits for its client from now on.
    ///
    /// - Parameter mayWrite: whether it may use the disk, which takes as long as that does.
    /// - Returns: false where it would have to and may not. Then it holds what it held.
    /// - Throws: where nothing more can come of it.
    @discardableResult
    func rest(mayWrite: Bool = true) throws -> Bool {
        try reading.withLock { reading in
            let held = (reading.stream?.heldBytes ?? 0) + (reading.pending?.byteCount ?? 0) + reading.queryBytes
            guard let memory, held > Self.unnoticedBytes else { return true }
            if memory.mayRest(held) {
                reading.restingBytes = held
                return true
            }
            // Without a disk it keeps what it has.
            guard let spill else { return true }
            guard mayWrite else { return false }
            if let pending = reading.pending, let laidDown = LaidDownDocuments(CollectionOfOne(pending), in: spill) {
                reading.laidDown = laidDown
                reading.pending = nil
            }
            try reading.readAhead(into: spill)
            // Time for an answer is no matter here: there is one.
            try WorkMeter(memory: memory, interruption: interruption).run { () throws in
                try reading.stream?.rest(in: spill)
            }
            return true
        }
    }

    /// Lets the documents that follow cost what they cost.
    func liftLimit() {
        reading.withLock { $0.stream?.liftLimit() }
    }
}

/// The open cursors of one replica. Their number is bounded, and one that nobody asks for is closed after a while.
///
/// - Invariant: the engine retains the version of each cursor exactly as long as the cursor is here.
final class CursorTable {
    private let options: GroupDatabaseOptions
    private var cursors: [Int64: Entry] = [:]
    private var state: UInt64
    /// Those that may take long to free: long queries that were closed before their ends, and all that nobody closed.
    private var closed: [OpenCursor] = []
    /// When a full table may be searched again. A search looks at every cursor, and a refusal has to be cheap.
    private var nextSearch: UInt64 = 0

    private struct Entry {
        let cursor: OpenCursor
        var lastUsed: UInt64
    }

    init(options: GroupDatabaseOptions) {
        self.options = options
        state = options.cursorSeed
    }

    var count: Int { cursors.count }

    /// Takes a cursor in and returns its id.
    ///
    /// - Parameter now: milliseconds of the clock that never jumps.
    ///
    /// - Throws: ``QueryError`` when there are too many, ``StorageError`` when the version is no longer kept.
    func add(_ cursor: OpenCursor, now: UInt64, engine: Engine) throws -> Int64 {
        if cursors.count >= options.cursorsMax, now >= nextSearch {
            nextSearch = now + Self.millisecondsBetweenSearches
            closeIdle(now: now, engine: engine)
            if cursors.count >= options.cursorsMax { closeForgotten(now: now, engine: engine) }
        }
        guard cursors.count < options.cursorsMax else {
            throw QueryError(.exceededMemoryLimit, "too many open cursors in this group: \(cursors.count)")
        }
        try engine.retain(cursor.version)
        while true {
            let id = nextID()
            if id != 0, cursors[id] == nil {
                cursors[id] = Entry(cursor: cursor, lastUsed: now)
                return id
            }
        }
    }

    /// The cursor, for another batch.
    func use(_ id: Int64, now: UInt64) -> OpenCursor? {
        cursors[id]?.lastUsed = now
        return cursors[id]?.cursor
    }

    /// - Parameter isOneOfMany: whether thousands may be closed with it.
    /// - Returns: whether there was such a cursor.
    @discardableResult
    func remove(_ id: Int64, engine: Engine, isOneOfMany: Bool = false) -> Bool {
        guard let entry = cursors.removeValue(forKey: id) else { return false }
        engine.release(entry.cursor.version)
        if entry.cursor.isLong || isOneOfMany, closed.count < options.cursorsMax { closed.append(entry.cursor) }
        return true
    }

    /// What lets go of the closed ones on the thread that calls it; nil when there are none. It does not empty them: a
    /// batch that is still under way would take that for the end of the data.
    func takeFreeing() -> (@Sendable () -> Void)? {
        guard !closed.isEmpty else { return nil }
        let held = Mutex(exchange(&closed, with: []))
        return { held.withLock { $0 = [] } }
    }

    func removeAll(engine: Engine) {
        for entry in cursors.values { engine.release(entry.cursor.version) }
        cursors = [:]
    }

    func closeIdle(now: UInt64, engine: Engine) {
        for (id, entry) in cursors where entry.lastUsed + options.cursorIdleMillisecondsMax < now {
            remove(id, engine: engine, isOneOfMany: true)
        }
    }

    /// Closes those that have rested longest, so that cursors which nobody closes do not keep others from having any.
    private func closeForgotten(now: UInt64, engine: Engine) {
        let resting = cursors.filter { $0.value.lastUsed + Self.restMilliseconds <= now }
        let oldest = resting.sorted { $0.value.lastUsed < $1.value.lastUsed }
        for (id, _) in oldest.prefix(options.cursorsMax / 10 + 1) { remove(id, engine: engine, isOneOfMany: true) }
    }

    private static let restMilliseconds: UInt64 = 10_000
    private static let millisecondsBetweenSearches: UInt64 = 100

    /// SplitMix64 over a seed of the process, so that the ids of two replicas, or of two lives of one, do not meet.
    private func nextID() -> Int64 {
        state &+= 0x9E37_79B9_7F4A_7C15
        var mixed = state
        mixed = (mixed ^ (mixed >> 30)) &* 0xBF58_476D_1CE4_E5B9
        mixed = (mixed ^ (mixed >> 27)) &* 0x94D0_49BB_1331_11EB
        return Int64((mixed ^ (mixed >> 31)) >> 1)
    }
}
