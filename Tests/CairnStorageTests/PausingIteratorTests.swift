import CairnSimulator
import CairnTestSupport
import Testing

@testable import CairnStorage

/// Walks that pause among the entries that they do not show.
@Suite struct PausingIteratorTests {
    private struct Walk: Equatable {
        var keys: [[UInt8]] = []
        var values: [[UInt8]] = []
    }

    private func walk(
        _ engine: Engine, at version: Version? = nil, forward: Bool, passedAtOnce: Int
    ) throws -> (shown: Walk, pauses: Int) {
        var options = IteratorOptions()
        options.passedAtOnce = passedAtOnce
        let iterator = try engine.makeIterator(at: version, options: options)
        var (shown, pauses) = (Walk(), 0)
        if forward { try iterator.seekToFirst() } else { try iterator.seekToLast() }
        while iterator.isValid || iterator.isPaused {
            guard !iterator.isPaused else {
                pauses += 1
                try iterator.resume()
                continue
            }
            shown.keys.append(Array(iterator.key))
            shown.values.append(Array(iterator.value))
            if forward { try iterator.next() } else { try iterator.previous() }
        }
        return (forward ? shown : Walk(keys: shown.keys.reversed(), values: shown.values.reversed()), pauses)
    }

    private func open() throws -> Engine {
        try Engine.open(
            directory: "/t", fileSystem: SimulatedFileSystem(seed: 1), options: EngineOptions(),
            background: ManualBackgroundExecutor())
    }

    @Test(arguments: 1...8, [true, false]) func pausesChangeNothingThatIsShown(seed: Int, forward: Bool) throws {
        let seed = UInt64(seed)
        let (engine, model) = try EngineLookupTests.mixed(SimulatedFileSystem(seed: seed), seed: seed, .tiny)
        let keys = model.contents(at: model.lastVersion).map(\.key)
        let whole = try walk(engine, forward: true, passedAtOnce: .max)
        #expect(whole.shown.keys == keys && whole.pauses == 0)
        for passedAtOnce in [1, 2, 7] {
            #expect(try walk(engine, forward: forward, passedAtOnce: passedAtOnce).shown == whole.shown)
        }
        try engine.close()
    }

    @Test(arguments: 1...8) func neitherDoThoseOfAWalkOverChanges(seed: Int) throws {
        let seed = UInt64(seed)
        let (engine, _) = try EngineLookupTests.mixed(SimulatedFileSystem(seed: seed), seed: seed, .tiny)
        func changes(passedAtOnce: Int) throws -> (shown: Walk, pauses: Int) {
            var options = IteratorOptions()
            options.passedAtOnce = passedAtOnce
            let iterator = try engine.makeChangeIterator(since: Version(100), at: Version(130), options: options)
            var (shown, pauses) = (Walk(), 0)
            try iterator.seekToFirst()
            while iterator.isValid || iterator.isPaused {
                guard !iterator.isPaused else {
                    pauses += 1
                    try iterator.resume()
                    continue
                }
                shown.keys.append(Array(iterator.key))
                shown.values.append(iterator.value.map { [1] + $0 } ?? [])
                try iterator.next()
            }
            return (shown, pauses)
        }
        let whole = try changes(passedAtOnce: .max)
        #expect(!whole.shown.keys.isEmpty && whole.pauses == 0)
        #expect(try changes(passedAtOnce: 1).pauses > 0)
        for passedAtOnce in [1, 2, 7, 20] { #expect(try changes(passedAtOnce: passedAtOnce).shown == whole.shown) }
        try engine.close()
    }

    @Test(arguments: [true, false]) func aMoveOverManyDeletionsPausesAgainAndAgain(forward: Bool) throws {
        let engine = try open()
        let keys = (0..<1_000).map { [UInt8($0 >> 8), UInt8($0 & 255)] }
        var (puts, deletions) = (WriteBatch(), WriteBatch())
        for key in keys { puts.put(key, [1]) }
        for key in keys where key != keys[500] { deletions.delete(key) }
        try engine.apply(puts, at: Version(1), mark: 1)
        try engine.apply(deletions, at: Version(2), mark: 2)
        let (shown, pauses) = try walk(engine, forward: forward, passedAtOnce: 100)
        #expect(shown.keys == [keys[500]] && (17...20).contains(pauses), "\(pauses) pauses")
        try engine.close()
    }

    /// A search gets past them, so nothing pauses; each version sees its own value.
    @Test(arguments: [true, false]) func aLongHistoryOfOneKeyIsNotWalkedThrough(forward: Bool) throws {
        let engine = try open()
        for number in 1...UInt64(250) {
            var batch = WriteBatch()
            if number == 1 { for key: UInt8 in [1, 3] { batch.put([key], [0]) } }
            if number > 20 { if number % 7 == 0 { batch.delete([2]) } else { batch.put([2], [UInt8(number)]) } }
            try engine.apply(batch, at: Version(number), mark: number)
            try engine.retain(Version(number))
        }
        for number in 1...UInt64(250) {
            let middle: [[UInt8]] = number > 20 && number % 7 != 0 ? [[UInt8(number)]] : []
            let (shown, pauses) = try walk(engine, at: Version(number), forward: forward, passedAtOnce: 40)
            #expect(shown.values == [[0]] + middle + [[0]] && pauses == 0, "at \(number)")
        }
        try engine.close()
    }
}
