import CairnFiles
import CairnSimulator
import CairnTestSupport
import Testing

@testable import CairnStorage

/// Writes that take effect at older versions, as those of staged transactions do, beside the reference model.
@Suite struct LateWritesTests {
    private struct Entry {
        let batch: WriteBatch
        let version: UInt64
        let late: [(batch: WriteBatch, version: Version)]
    }

    /// As a replica's log: each key of a late write has no newer version.
    private func log(seed: UInt64) -> (entries: [Entry], model: ReferenceModel) {
        var random = SeededGenerator(seed: seed)
        var work = Workload(random: random.split())
        var model = ReferenceModel()
        let entries = (1...200).map { mark -> Entry in
            let version = UInt64(mark) * 3
            let past = version - UInt64.random(in: 1..<min(version, 90), using: &random)
            var (late, batch) = (WriteBatch(), WriteBatch())
            for key in (0..<4).map({ _ in work.key() }) where model.history[key]?.last?.version ?? 0 < past {
                if random.oneIn(4) { late.delete(key) } else { late.put(key, work.value()) }
            }
            for _ in 0..<2 {
                if random.oneIn(4) { batch.delete(work.key()) } else { batch.put(work.key(), work.value()) }
            }
            model.apply(late, version: past, mark: UInt64(mark))
            model.apply(batch, version: version, mark: UInt64(mark))
            return Entry(batch: batch, version: version, late: late.isEmpty ? [] : [(late, Version(past))])
        }
        return (entries, model)
    }

    @Test func C16_theyAreReadAtTheirVersionsAfterFlushesCompactionsAndPowerCuts() throws {
        try SeededRuns("LateWritesTests", count: 30).forEach { seed in
            var random = SeededGenerator(seed: seed ^ 1)
            let (entries, model) = log(seed: seed)
            let (disk, background) = (SimulatedFileSystem(seed: seed), ManualBackgroundExecutor())
            var options = EngineSoak.options(&random)
            options.history = .fromHorizon
            func open() throws -> Engine {
                try Engine.open(directory: "/t", fileSystem: disk, options: options, background: background)
            }
            var engine = try open()
            for cuts in (0...4).reversed() {
                disk.cutPower(afterOperations: cuts > 0 ? Int.random(in: 1...150, using: &random) : 1 << 40)
                // What is behind the mark is applied again, also where its late writes have survived.
                for (place, entry) in entries.enumerated().dropFirst(Int(engine.mark)) where !disk.isPowerOff {
                    do {
                        try engine.apply(
                            entry.batch, at: Version(entry.version), mark: UInt64(place + 1), late: entry.late,
                            durability: random.oneIn(10) ? .synced : .buffered)
                    } catch { try #require(disk.isPowerOff, "\(error)") }
                    if random.oneIn(3) { background.runAll() }
                }
                guard cuts > 0 else { break }
                background.discardAll()
                disk.cutPower()
                disk.restart()
                disk.cutPower(afterOperations: 1 << 40)
                engine = try open()
            }
            try compare(engine, with: model, &random)
            try engine.compactRange(from: nil, to: nil)
            try compare(engine, with: model, &random)
            try engine.verify()
        }
    }

    private func compare(_ engine: Engine, with model: ReferenceModel, _ random: inout SeededGenerator) throws {
        #expect(engine.lastVersion == Version(model.lastVersion))
        for version in [model.lastVersion] + (0..<6).map({ _ in .random(in: 1...model.lastVersion, using: &random) }) {
            #expect(try difference(engine.makeIterator(at: Version(version)), model.contents(at: version)) == nil)
            let changed = try EngineChangesTests.Shown(engine.makeChangeIterator(since: Version(version))).keys
            // The deletion of what never was may be gone.
            let written = model.history.filter { $0.value.last!.version > version }
            let missed = written.filter { $0.value.contains { $0.value != nil } }.keys.filter { key in
                !changed.contains { $0.key == key }
            }
            #expect(missed.isEmpty && changed.allSatisfy { written[$0.key] != nil })
            for key in model.history.keys {
                #expect(try engine.get(key, at: Version(version)).map(Array.init) == model.value(key, at: version))
            }
        }
    }
}
