import CairnSimulator
import Testing

@testable import CairnStorage

/// Tables that pass the system's page cache leave what they are made of in the block cache, as far as it was in memory before.
@Suite struct WrittenBlocksTests {
    private static let count = 400

    private func options(passingPageCache: Bool = true) -> EngineOptions {
        var options = EngineOptions()
        options.blockBytes = 256
        options.blockCache = BlockCache(capacityBytes: 1 << 20)
        options.tablesPassPageCache = passingPageCache
        options.disablesAutomaticCompaction = true
        return options
    }

    /// How many keys can be read without the disk, once the table is open.
    private func inMemory(_ engine: Engine) throws -> Int {
        #expect(try engine.get(Array("key-1 is not among them".utf8)) == nil)
        return try (1...Self.count).count { number in
            if case .value(let value) = try engine.getCached(EngineFaultTests.key(number)) {
                value != nil
            } else {
                false
            }
        }
    }

    @Test func aFlushLeavesWhatItWroteInMemory() throws {
        let engine = try EngineFaultTests.filled(SimulatedFileSystem(seed: 1), options(), count: Self.count)
        #expect(try inMemory(engine) == Self.count)
        try engine.close()
    }

    @Test func blocksThatThePageCacheHasAreReadFromThere() throws {
        let engine = try EngineFaultTests.filled(
            SimulatedFileSystem(seed: 1), options(passingPageCache: false), count: Self.count)
        #expect(try inMemory(engine) == 0)
        try engine.close()
    }

    @Test func aCompactionLeavesInMemoryWhatWasThereBefore() throws {
        let disk = SimulatedFileSystem(seed: 1)
        let warm = try EngineFaultTests.filled(disk, options(), count: Self.count)
        try warm.compactRange()
        #expect(try inMemory(warm) == Self.count)
        #expect(warm.statistics.levels[0].tables == 0)
        try warm.close()

        // After a restart nothing is, and a merge of what nobody reads throws nobody's blocks out.
        let cold = try Engine.open(
            directory: "/e", fileSystem: disk, options: options(), background: ManualBackgroundExecutor())
        var batch = WriteBatch()
        batch.put(EngineFaultTests.key(1), [1])
        try cold.apply(batch, at: Version(1_000), mark: 1_000)
        try cold.flush()
        try cold.compactRange()
        // The one that is new, and what stands in a block with it.
        #expect((1...40).contains(try inMemory(cold)))
        try cold.close()
    }

    @Test func tablesThatWereInMemoryAreThereAsOneWhenTheyAreMerged() throws {
        let engine = try Engine.open(
            directory: "/e", fileSystem: SimulatedFileSystem(seed: 1), options: options(),
            background: ManualBackgroundExecutor())
        for part in 1...8 as ClosedRange<UInt64> {
            var batch = WriteBatch()
            for number in stride(from: Int(part), through: Self.count, by: 8) {
                batch.put(EngineFaultTests.key(number), Array(repeating: 7, count: 40))
            }
            try engine.apply(batch, at: Version(part), mark: part)
            try engine.flush()
        }
        try engine.compactRange()
        #expect(try inMemory(engine) == Self.count)
        try engine.close()
    }

    @Test func F12_theCacheGrowsWithTheDataAndNotWithItsRewriting() throws {
        let engine = try EngineFaultTests.filled(SimulatedFileSystem(seed: 1), options(), count: Self.count)
        let once = engine.statistics.cacheBytes
        for round in 1_000..<1_020 as Range<UInt64> {
            var batch = WriteBatch()
            batch.put(EngineFaultTests.key(1), [1])
            try engine.apply(batch, at: Version(round), mark: round)
            try engine.compactRange()
            engine.janitor.sweep()
        }
        #expect(engine.statistics.cacheBytes < 4 * once)
        #expect(try inMemory(engine) == Self.count)
        try engine.close()
    }

    @Test func aScrubReadsTheDiskWhateverIsInMemory() throws {
        let disk = SimulatedFileSystem(seed: 1)
        let engine = try EngineFaultTests.filled(disk, options(), count: Self.count)
        #expect(try inMemory(engine) == Self.count)
        try engine.verify()
        try disk.overwrite([0xFF, 0xFF, 0xFF], at: 100, in: try #require(EngineFaultTests.files(disk, ".sst").first))
        #expect { try engine.verify() } throws: { ($0 as? StorageError)?.code == .corruption }
        try engine.close()
    }

    @Test func aScrubReadsWhatAnOpenTableHasInMemory() throws {
        let disk = SimulatedFileSystem(seed: 1)
        let engine = try EngineFaultTests.filled(disk, options(), count: Self.count)
        try engine.verify()
        let table = try #require(EngineFaultTests.files(disk, ".sst").first)
        try disk.flipBit(0, ofByte: Int(try disk.size(of: table)) - 20, in: table)
        #expect { try engine.verify() } throws: { ($0 as? StorageError)?.code == .corruption }
        try engine.close()
    }

    @Test func aValueOfMegabytesComesToTheCacheWhenItIsRead() throws {
        var options = options()
        let cache = BlockCache(capacityBytes: 256 << 20)
        options.blockCache = cache
        let engine = try Engine.open(
            directory: "/e", fileSystem: SimulatedFileSystem(seed: 1), options: options,
            background: ManualBackgroundExecutor())
        let size = 2 << 20
        var batch = WriteBatch()
        batch.put(EngineFaultTests.key(1), Array(repeating: 7, count: size))
        try engine.apply(batch, at: Version(1), mark: 1)
        try engine.flush()
        #expect(cache.usedBytes < size)
        #expect(try engine.get(EngineFaultTests.key(1))?.count == size)
        #expect(cache.usedBytes > size)
        try engine.close()
    }

    /// Each former version of a large document has a block of its own. They would fill the cache, and a walk would read
    /// them all.
    @Test func ofALargeValueThatChangesOnlyTheNewestIsKeptInMemoryAndRead() throws {
        var options = options()
        let cache = BlockCache(capacityBytes: 64 << 20)
        options.blockCache = cache
        let engine = try Engine.open(
            directory: "/e", fileSystem: SimulatedFileSystem(seed: 1), options: options,
            background: ManualBackgroundExecutor())
        let size = 300 << 10
        for version in 1...40 as ClosedRange<UInt64> {
            var batch = WriteBatch()
            batch.put(EngineFaultTests.key(1), Array(repeating: UInt8(version), count: size))
            if version == 1 { batch.put(EngineFaultTests.key(2), [2]) }
            try engine.apply(batch, at: Version(version), mark: version)
        }
        try engine.flush()
        #expect(cache.usedBytes < 2 * size)
        let misses = cache.misses
        let iterator = try engine.makeIterator()
        try iterator.seekToFirst()
        #expect(iterator.value.first == 40)
        try iterator.next()
        #expect(iterator.value == [2])
        // What is behind the former versions can only be found at the end of the last of them.
        #expect(cache.misses - misses <= 4)
        #expect(cache.usedBytes < 4 * size)
        #expect(try engine.get(EngineFaultTests.key(1)[...], at: Version(20))?.first == 20)
        try engine.close()
    }
}
