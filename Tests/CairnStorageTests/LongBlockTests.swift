import CairnFiles
import CairnSimulator
import CairnTestSupport
import Testing

@testable import CairnStorage

/// How a compaction reads and writes a block of megabytes.
struct LongBlockTests {
    private let disk = SimulatedFileSystem(seed: 1)
    private let value: [UInt8]
    private let table: TableDescription

    init() throws {
        var random = SeededGenerator(seed: 2)
        let value = random.bytes(2 * TableBuilder.pieceBytes + 77)
        try disk.createDirectory("/d")
        var builder = try TableBuilder(
            number: 1, level: 0, directory: "/d", path: "/d/table", fileSystem: disk, options: EngineOptions())
        _ = try value.withBorrowedBytes { try builder.add($0.prefix(8), 1, .put, $0, isSuperseded: false) }
        table = try builder.finish(tombstones: .empty, mark: 1)
        self.value = value
    }

    private func merged() throws -> [UInt8] {
        let reader = try TableReader(
            table, path: "/d/table", fileSystem: disk, cache: BlockCache(capacityBytes: 1 << 20))
        let iterator = reader.makeIterator(.merging(MergedBlocks()))
        try iterator.seekToFirst()
        return Array(iterator.value())
    }

    @Test func aBlockThatWasWrittenInPiecesIsReadWhole() throws {
        let isWhole = try merged() == value
        #expect(isWhole)
    }

    @Test func damageInALaterPieceIsFound() throws {
        try disk.openForWriting("/d/table").write([UInt8](repeating: 0, count: 16), at: 1_500_000)
        let error = #expect(throws: StorageError.self) { try merged().count }
        #expect(error?.code == .corruption)
    }
}
