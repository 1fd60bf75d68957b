import CairnFiles
import CairnSimulator
import CairnTestSupport
import Testing

@testable import CairnStorage

/// How a compaction reads and writes a block of megabytes.
struct LongBlockTests {
    private let disk = SimulatedFileSystem(seed: 1)
    private let way = RightOfWay()
    private let value: [UInt8]
    private let table: TableDescription

    init() throws {
        var random = SeededGenerator(seed: 2)
        let value = random.bytes(2 * WritePace.pieceBytes + 77)
        try disk.createDirectory("/d")
        var builder = try TableBuilder(
            number: 1, level: 0, directory: "/d", path: "/d/table", fileSystem: disk, options: EngineOptions())
        _ = try value.withBorrowedBytes { try builder.add($0.prefix(8), 1, .put, $0, isSuperseded: false) }
        table = try builder.finish(tombstones: .empty, mark: 1)
        self.value = value
    }

    private func merged(
        urgency: Double = 0, pressure: Double = 0, use: (MergedBlocks) -> CacheUse = CacheUse.merging,
        rest: @escaping (Double) -> Void = { _ in }
    ) throws -> [UInt8] {
        let reader = try TableReader(
            table, path: "/d/table", fileSystem: disk, cache: BlockCache(capacityBytes: 1 << 20))
        let pace = WritePace(share: 0.1, rightOfWay: way, urgency: { urgency }, pressure: { pressure }, rest: rest)
        let iterator = reader.makeIterator(use(MergedBlocks(pace: pace)))
        try iterator.seekToFirst()
        return Array(iterator.value())
    }

    @Test func F02_eachPieceGivesWayToALongWriteButNotForEver() throws {
        way.take()
        var isWhole = false
        let waited = try ContinuousClock().measure { isWhole = try merged() == value }
        #expect(isWhole)
        #expect(waited >= .seconds(3 * RightOfWay.patienceSeconds * 0.9))
    }

    @Test(arguments: [(0.0, 3), (1.0, 0)])
    func aPauseFollowsEachPieceUnlessWritersWait(urgency: Double, expected: Int) throws {
        var pauses = 0
        let isWhole = try merged(urgency: urgency, rest: { _ in pauses += 1 }) == value
        #expect(isWhole && pauses == expected)
    }

    @Test func F02_thePlanOfAMergeReadsAtItsPace() throws {
        var pauses = 0
        let isWhole = try merged(use: CacheUse.planning, rest: { _ in pauses += 1 }) == value
        #expect(isWhole && pauses == 3)
    }

    @Test(arguments: [(3_600, 0.0, 9), (3_600, 0.4, 9), (3_600, 0.5, 0), (-1, 0.0, 0)])
    func F02_besideShortCommitsOnlyPressureEndsThePauses(commitIn seconds: Int, pressure: Double, expected: Int) throws
    {
        way.noteShortCommit(at: .now + .seconds(seconds))
        var pauses = 0
        let isWhole = try merged(urgency: 1, pressure: pressure, rest: { _ in pauses += 1 }) == value
        #expect(isWhole && pauses == expected)
    }

    @Test(arguments: [1_000, 100_000, 2 << 20])
    func F02_onlyLongValuesAreWrittenWithSuchPauses(length: Int) throws {
        way.noteShortCommit(at: .now + .seconds(3_600))
        var pauses = 0
        let pace = WritePace(share: 0.1, rightOfWay: way, urgency: { 1 }, pressure: { 0 }, rest: { _ in pauses += 1 })
        var builder = try TableBuilder(
            number: 2, level: 0, directory: "/d", path: "/d/next", fileSystem: disk, options: EngineOptions(),
            pace: pace)
        for number in 0..<value.count / length {
            let entry = [UInt8(number >> 8), UInt8(number & 255)] + value[(number * length)...].prefix(length)
            _ = try entry.withBorrowedBytes { try builder.add($0.prefix(2), 1, .put, $0, isSuperseded: false) }
        }
        _ = try builder.finish(tombstones: .empty, mark: 1)
        #expect((pauses > 0) == (length >= WritePace.longBlockBytes))
    }

    @Test func damageInALaterPieceIsFound() throws {
        try disk.openForWriting("/d/table").write([UInt8](repeating: 0, count: 16), at: 1_500_000)
        let error = #expect(throws: StorageError.self) { try merged().count }
        #expect(error?.code == .corruption)
    }
}
