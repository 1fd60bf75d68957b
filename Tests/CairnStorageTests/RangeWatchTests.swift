import CairnSimulator
import Testing

@testable import CairnStorage

@Suite struct RangeWatchTests {
    private let disk = SimulatedFileSystem(seed: 1)

    /// An engine with a few keys, of which 20 up to 30 are watched.
    private func watched() throws -> (Engine, RangeWatch) {
        let engine = try EngineIngestTests.open(disk)
        try engine.write(EngineIngestTests.batch([[10]: [1], [20]: [1], [25]: [1], [30]: [1]]))
        return (engine, engine.watch(from: [20], to: [30]))
    }

    @Test func holdsWhileOthersAreWritten() throws {
        let (engine, watch) = try watched()
        #expect(watch.since == engine.lastVersion)
        try engine.write(EngineIngestTests.batch([[19, 255]: [2], [30]: nil, [31]: [2]]))
        try engine.write(EngineIngestTests.batch([:], ranges: [([1], [20]), ([30], [99])]))
        try engine.write(WriteBatch())
        try engine.flush()
        #expect(watch.holds(in: engine))
        #expect(watch.since < engine.lastVersion)
    }

    @Test(
        arguments: [
            EngineIngestTests.batch([[20]: [2]]), EngineIngestTests.batch([[29, 255]: nil]),
            EngineIngestTests.batch([[10]: [2], [22]: [2], [40]: [2]]),
            EngineIngestTests.batch([:], ranges: [([1], [20, 0])]),
            EngineIngestTests.batch([:], ranges: [([29], [40])]),
        ])
    func endsWithTheFirstChange(batch: WriteBatch) throws {
        let (engine, watch) = try watched()
        let other = engine.watch(from: [50], to: [60])
        try engine.write(batch)
        #expect(!watch.holds(in: engine))
        #expect(other.holds(in: engine))
        #expect(engine.watch(from: [20], to: [30]).holds(in: engine), "the next one begins with the new state")
    }

    @Test func ofSeveralPartsTellsWhenEachHasChanged() throws {
        let (engine, _) = try watched()
        let watch = engine.watch(from: [20], to: [30], splitAt: [[23], [26]])
        let first = try engine.write(EngineIngestTests.batch([[23]: [2], [30]: [2]]))
        #expect((0..<3).map(watch.lastChange) == [watch.since, first, watch.since])
        // A late write counts from the version on with which it came.
        let second = Version(rawValue: first.rawValue + 5)
        let late = (EngineIngestTests.batch([[22, 255]: [3]]), Version(rawValue: first.rawValue + 1))
        try engine.apply(WriteBatch(), at: second, mark: engine.mark + 1, late: [late])
        #expect((0..<3).map(watch.lastChange) == [second, first, watch.since])
        // Readers cannot tell a second batch at one version from the first.
        try engine.apply(EngineIngestTests.batch([[27]: [4]]), at: second, mark: engine.mark + 1)
        #expect(watch.hasEnded && watch.lastChange(ofPart: 0) == nil)

        let next = engine.watch(from: [20], to: [30], splitAt: [[23]])
        try engine.write(EngineIngestTests.batch([:], ranges: [([21], [22])]))
        #expect(next.hasEnded)
    }

    @Test func endsWithAnIngestedTableAndWithTheEngine() throws {
        let (engine, watch) = try watched()
        try engine.ingest(EngineIngestTests.table(disk, "t", version: 50, [[90]: [1]]))
        #expect(!watch.holds(in: engine))

        let another = try Engine.open(
            directory: "/other", fileSystem: disk, options: EngineOptions(), background: ManualBackgroundExecutor())
        #expect(!another.watch(from: [1], to: [2]).holds(in: engine))
        try another.close()
        try engine.close()
    }

    @Test func isForgottenWhenNobodyHoldsIt() throws {
        let (engine, watch) = try watched()
        for key in UInt8(0)..<100 { _ = engine.watch(from: [key], to: [key, 1]) }
        try engine.write(EngineIngestTests.batch([[200]: [1]]))
        #expect(engine.writer.withLock { $0.watches.count } == 1)
        #expect(watch.holds(in: engine))
    }
}
