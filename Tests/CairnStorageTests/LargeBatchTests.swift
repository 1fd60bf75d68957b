import CairnSimulator
import CairnTestSupport
import Testing

@testable import CairnStorage

/// Batches that are not copied where they are made or applied. `EngineSoak` has sorted ones among its faults.
@Suite struct LargeBatchTests {
    private let engine: Engine
    private let long = [UInt8](repeating: 7, count: WriteBatch.longValueBytes)

    init() throws {
        engine = try Engine.open(
            directory: "/t", fileSystem: SimulatedFileSystem(seed: 1), options: EngineOptions(),
            background: ManualBackgroundExecutor())
    }

    private func address(_ bytes: ArraySlice<UInt8>?) -> UInt? {
        bytes?.withBorrowedBytes { UInt(bitPattern: $0.base) }
    }

    @Test(arguments: 1...20 as ClosedRange<UInt64>) func piecesJoinToTheBatchOfTheSameOperations(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        var (pieced, whole) = (PiecedBatch(), WriteBatch())
        for key in 0..<UInt8(random.next() % 12) {
            let value = [UInt8](repeating: key, count: Int(random.next() % 300))
            var one = WriteBatch()
            one.put([key], value)
            switch random.next() % 3 {
            case 0: pieced.put([key], sharing: value[...])
            case 1: pieced.append(sharing: one)
            default:
                one.deleteRange(from: [key], to: [key, 1])
                pieced.tail.append(contentsOf: one)
            }
            whole.append(contentsOf: one)
        }
        var bytes: [UInt8] = [9, 9]
        let joined = pieced.join(behind: &bytes)
        #expect(joined == whole && joined.rangeDeletions == whole.rangeDeletions && bytes == [9, 9] + whole.encoded)
        #expect(pieced.count == whole.count && pieced.byteCount == whole.byteCount)
    }

    @Test func F02_aLongValueIsReadFromItsBatchAndCounts() throws {
        var batch = WriteBatch()
        batch.put([2], [5])
        batch.put([1], long)
        try engine.write(batch)
        #expect(try address(engine.get([1])) == address(batch.encodedSlice.suffix(long.count)))
        #expect(engine.statistics.memtableBytes > long.count)
        // Its owner may go on with it.
        batch.put([1], long + [8])
        try engine.write(batch)
        batch = WriteBatch()
        for _ in 0..<2 {
            #expect(try engine.get([1], at: Version(1)).map(Array.init) == long)
            #expect(try engine.get([1])?.suffix(2) == [7, 8] && engine.get([2]) == [5])
            try engine.flush()
        }
    }

    @Test func F10_aLongValueIsCompressedInLevel0Too() throws {
        var batch = WriteBatch()
        batch.put([1], long)
        try engine.write(batch)
        try engine.flush()
        #expect(engine.statistics.flushedBytes < long.count / 10)
    }

    @Test(arguments: 1...20 as ClosedRange<UInt64>) func runsOfKeysThatOverlapAreSorted(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        var (batch, model) = (WriteBatch(), [[UInt8]: ArraySlice<UInt8>?]())
        for run in 0..<30 as Range<UInt8> {
            let (start, step) = (Int(random.next() % 8_000) + 1_000, Int(random.next() % 6) - 1)
            for place in 0..<Int(random.next() % 1_000) {
                let number = start + step * place
                let key = [7, UInt8(number >> 8), UInt8(number & 255)] + repeatElement(0, count: Int(run % 2) * 30)
                let value: ArraySlice<UInt8>? = random.oneIn(5) ? nil : [run, UInt8(place & 255)]
                if let value { batch.put(key, value) } else { batch.delete(key) }
                model[key] = .some(value)
            }
        }
        let sorted = SortedBatch(batch, at: Version(1))
        sorted.memtable.checkInvariants()
        #expect(sorted.memtable.entryCount == model.count)
        try engine.apply(batch, sorted: sorted, at: Version(1), mark: 1)
        let wrong = try model.filter { try engine.get($0.key) != $0.value }
        #expect(wrong.isEmpty)
    }

    @Test func aBatchThatIsSortedInPiecesLeavesWhatItsJoinedOneWould() throws {
        var random = SeededGenerator(seed: 5)
        var expected: [UInt8: [UInt8]] = [:]
        var (batch, bytes) = (PiecedBatch(), [UInt8]())
        for _ in 0..<400 {
            let key = UInt8.random(in: 0..<100, using: &random)
            let value = random.bytes(random.oneIn(20) ? LentValues.byteCount : 30)
            expected[key] = value
            switch Int.random(in: 0..<4, using: &random) {
            case 0: batch.put([key], sharing: value[...])
            case 1: batch.tail.put([key], value)
            case 2: batch.replace([key], with: value[...])
            default:
                var deletion = WriteBatch()
                deletion.delete([key])
                batch.append(sharing: deletion)
                expected[key] = nil
            }
        }
        let sorted = try #require(SortedBatch(batch, at: Version(1)))
        sorted.memtable.checkInvariants()
        try engine.apply(batch.join(behind: &bytes), sorted: sorted, at: Version(1), mark: 1)
        batch.tail.deleteRange(from: [0], to: [1])
        #expect(SortedBatch(batch, at: Version(2)) == nil)
        let wrong = try (0..<100 as Range<UInt8>).filter { try engine.get([$0]) != expected[$0]?[...] }
        #expect(wrong.isEmpty)
    }

    /// With an overlap, a key of theirs was written before them, too.
    @Test(arguments: [false, true])
    func writesThatWereSortedAheadGetTheirVersionAndKeepTheirPlace(overlap: Bool) throws {
        func key(_ number: Int) -> [UInt8] { [1, UInt8(number >> 8), UInt8(number & 255)] }
        var (bulk, batch, bytes) = (WriteBatch(), PiecedBatch(), [UInt8]())
        // Twice, so that the tree's separators are entries that were replaced.
        for value in [[1], [2]] as [[UInt8]] { for number in 0..<10_000 { bulk.put(key(number), value) } }
        batch.tail.put(key(10_000), [0])
        if overlap { batch.put(key(5), sharing: [0]) }
        let ahead = PresortedWrites(bulk)
        batch.append(sharing: bulk, sorted: ahead)
        for number in stride(from: 0, to: 10_000, by: 2) { batch.tail.delete(key(number)) }
        let sorted = try #require(SortedBatch(batch, at: Version(7)))
        sorted.memtable.checkInvariants()
        #expect(sorted.memtable.entryCount == 10_001)
        // It is used up, and a second one is sorted anew.
        #expect(SortedBatch(batch, at: Version(8))?.memtable.entryCount == 10_001)
        try engine.apply(batch.join(behind: &bytes), sorted: sorted, at: Version(7), mark: 1)
        let wrong = try (0..<10_000).filter { try engine.get(key($0), at: Version(7)) != ($0 % 2 == 0 ? nil : [2]) }
        #expect(wrong.isEmpty)
        #expect(try engine.get(key(10_000)) == [0] && engine.get(key(5), at: Version(6)) == nil)
    }

    @Test func writesAreChosenByTheBeginningOfTheirKeys() {
        var wanted = WriteBatch()
        wanted.put([0, 0, 1, 2, 9], [5])
        wanted.delete([0, 0, 1, 2])
        var all = wanted
        all.put([2, 1, 0, 0], [6])
        all.delete([0])
        all.deleteRange(from: [0, 0, 1, 2], to: [1])
        #expect(all.writes { $0 == 0x102 } == wanted)
    }

    @Test func aSortedBatchComesWithTheKeysThatWereAddedToIt() throws {
        var (before, batch) = (WriteBatch(), WriteBatch())
        for key in 1...3 as ClosedRange<UInt8> { before.put([key], [0]) }
        try engine.write(before)
        batch.put([1], [1])
        let sorted = SortedBatch(batch, at: Version(2))
        batch.delete([2])
        try engine.apply(batch, sorted: sorted, at: Version(2), mark: 2)
        #expect(try [1, 2, 3].map { try engine.get([$0]) } == [[1], nil, [0]])
        #expect(try engine.get([1], at: Version(1)) == [0])
    }

    @Test func aBatchWhosePutsReplaceEachOtherLeavesWhatAllOfThemWould() throws {
        var random = SeededGenerator(seed: 4)
        var expected: [UInt8: [UInt8]] = [:]
        for version: UInt64 in 1...50 {
            var batch = PiecedBatch()
            for _ in 0..<200 {
                let key = UInt8.random(in: 0..<12, using: &random)
                let value = random.bytes(Int.random(in: 0..<200, using: &random))
                expected[key] = value
                switch Int.random(in: 0..<20, using: &random) {
                case 0: batch.put([key], sharing: value[...])
                case 1, 2: batch.tail.put([key], value)
                case 3, 4:
                    batch.tail.delete([key])
                    expected[key] = nil
                default: batch.replace([key], with: value[...])
                }
            }
            #expect(batch.addedCount == 200 && batch.count < 200)
            var bytes: [UInt8] = []
            try engine.apply(batch.join(behind: &bytes), at: Version(version), mark: version)
            for key: UInt8 in 0..<12 { #expect(try engine.get([key]).map { Array($0) } == expected[key]) }
        }
    }
}
