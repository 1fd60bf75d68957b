import CairnBSON
import CairnStorage
import CairnTestSupport
import Testing

@testable import CairnDatabase

/// Documents that were deleted one by one, in a group that no write makes flush or compact afterwards.
@Suite struct DeletedDocumentsRoomTests {
    private let group: TestGroup
    private var random = SeededGenerator(seed: 1)

    init() throws {
        var options = EngineOptions()
        (options.memtableBytesMax, options.tableBytesMax, options.level1BytesMax) = (256 << 10, 128 << 10, 256 << 10)
        options.level0Trigger = 3
        group = try TestGroup(engineOptions: options)
        try group.start()
    }

    private var bytes: UInt64 { group.engine.statistics.levels.reduce(0) { $0 + $1.bytes } }

    private mutating func insert(_ ids: Range<Int>, bytes: Int) throws {
        for first in stride(from: ids.lowerBound, to: ids.upperBound, by: 20) {
            let documents = (first..<min(first + 20, ids.upperBound)).map { id -> Document in
                ["_id": Value(id), "data": .binary(Binary(random.bytes(bytes)))]
            }
            try group.run(group.request(.insert, [:], documents))
            group.background.runAll()
        }
    }

    private func flush() {
        group.engine.requestFlush()
        group.background.runAll()
    }

    private func wait(seconds: Int, eachSecond: (Int) throws -> Void = { _ in }) throws {
        for second in 0..<seconds {
            group.advance(1_000)
            try eachSecond(second)
            group.database.reclaimSpace(group.context)
            group.background.runAll()
        }
    }

    enum Meanwhile: CaseIterable { case nothing, fewWrites, flush, restart }

    /// The second has few deletions beside the entries that stay.
    @Test(arguments: [(800, 2_000), (20, 80_000)], Meanwhile.allCases)
    mutating func theirRoomComesBackOnceTheHistoryIsOver(deleted: (count: Int, bytes: Int), meanwhile: Meanwhile) throws
    {
        try insert(0..<deleted.count, bytes: deleted.bytes)
        flush()
        let filled = (bytes: bytes, version: group.engine.lastVersion)
        try group.delete([:])
        try insert(1_000..<1_300, bytes: 1)
        if meanwhile == .flush || meanwhile == .restart { flush() }
        if meanwhile == .restart {
            try group.reopen()
            try group.applyAll()
        }
        func write(_ id: Int) throws { if meanwhile == .fewWrites { try group.insert(["_id": Value(id)]) } }
        try wait(seconds: 70) { try write(2_000 + $0) }
        #expect(bytes >= filled.bytes && group.engine.historyHorizon < filled.version)
        try wait(seconds: 70) { try write(3_000 + $0) }
        #expect(bytes < filled.bytes / 10)
    }

    @Test mutating func aReaderKeepsThemAndCausesNoMerges() throws {
        try insert(0..<400, bytes: 2_000)
        flush()
        try wait(seconds: 100)
        let (filled, before) = (group.engine.lastVersion, group.engine.statistics)
        try group.engine.retain(filled)
        try group.delete([:])
        try wait(seconds: 200)
        #expect(group.engine.statistics.levels == before.levels)
        group.engine.release(filled)
        try wait(seconds: 60)
        #expect(bytes < 10_000)
    }

    @Test mutating func aFewOfManyAreWorthNoMerge() throws {
        try insert(0..<800, bytes: 2_000)
        try group.engine.compactRange()
        for id in stride(from: 0, to: 800, by: 10) { try group.delete(["_id": Value(id)], limit: 1) }
        try insert(1_000..<1_100, bytes: 1)
        let written = group.engine.statistics.compactionWrittenBytes
        try wait(seconds: 200)
        #expect(group.engine.statistics.compactionWrittenBytes - written < bytes / 20)
    }

    /// They are too short to pay for a merge by their room, and too scattered to make gaps.
    @Test(arguments: [false, true]) mutating func readsThatKeepPassingThemHaveThemDropped(reads: Bool) throws {
        try insert(0..<200, bytes: 1)
        try insert(200..<300, bytes: 2_000)
        flush()
        try group.delete(["_id": ["$lt": 200, "$not": ["$mod": [10, 0]]]])
        try wait(seconds: 130) { _ in if reads { _ = try group.find([:]) } }
        let records = KeySpace.records(of: TestGroup.collection)
        let entries = try group.engine.estimateEntries(from: records.lower[...], to: records.upper[...])
        #expect(reads ? entries < 250 : entries > 400, "\(entries) entries")
    }
}
