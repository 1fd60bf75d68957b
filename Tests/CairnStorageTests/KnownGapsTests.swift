import CairnSimulator
import CairnTestSupport
import Testing

@testable import CairnStorage

/// Walks over deletions that the history still keeps.
@Suite struct KnownGapsTests {
    private let engine: Engine

    init() throws {
        engine = try Engine.open(
            directory: "/t", fileSystem: SimulatedFileSystem(seed: 1), options: EngineOptions(),
            background: ManualBackgroundExecutor())
    }

    private func key(_ number: Int) -> [UInt8] { [UInt8(number >> 16), UInt8(number >> 8 & 255), UInt8(number & 255)] }

    private func batch(put: some Sequence<Int> = [], delete: some Sequence<Int> = []) -> WriteBatch {
        var batch = WriteBatch()
        for number in put { batch.put(key(number), [1]) }
        for number in delete { batch.delete(key(number)) }
        return batch
    }

    /// An iterator that pauses at each entry which it does not show.
    private func makeIterator(_ range: Range<Int> = 0..<1 << 23, at version: Version? = nil) throws -> EngineIterator {
        var options = IteratorOptions()
        options.passedAtOnce = 1
        return try engine.makeIterator(
            lower: key(range.lowerBound)[...], upper: key(range.upperBound)[...], at: version, options: options)
    }

    private func walk(
        _ iterator: EngineIterator, forward: Bool, limit: Int = .max,
        meanwhile: (_ passed: Int) throws -> Void = { _ in }
    ) throws -> (shown: [Int], passed: Int) {
        var (shown, passed) = ([Int](), 0)
        if forward { try iterator.seekToFirst() } else { try iterator.seekToLast() }
        while iterator.isValid || iterator.isPaused {
            if iterator.isPaused {
                passed += 1
                try meanwhile(passed)
                try iterator.resume()
                continue
            }
            shown.append(iterator.key.reduce(0) { $0 << 8 | Int($1) })
            if shown.count == limit { break }
            if forward { try iterator.next() } else { try iterator.previous() }
        }
        return (forward ? shown : shown.reversed(), passed)
    }

    @Test(arguments: [true, false]) func theFewKeysLeftAreFoundWithoutPassingTheOthersAgain(forward: Bool) throws {
        let left = Array(stride(from: 500, to: 10_000, by: 1_000))
        try engine.write(batch(put: 0..<10_000))
        try engine.flush()
        try engine.write(batch(delete: (0..<10_000).filter { !left.contains($0) }))
        #expect(try walk(makeIterator(), forward: forward).passed >= 9_900)
        let again = try walk(makeIterator(), forward: forward)
        #expect(again.shown == left && again.passed < 500)
        #expect(try walk(makeIterator(at: Version(1)), forward: forward).shown.count == 10_000)
    }

    @Test(arguments: [true, false], [true, false])
    func aPollOfAQueueDoesNotGrowWithTheJobsBeforeIt(forward: Bool, hasRandomKeys: Bool) throws {
        var random = SeededGenerator(seed: 2)
        var passed = 0
        for job in 0..<2_000 {
            let number = hasRandomKeys ? Int.random(in: 0..<1 << 23, using: &random) : job
            try engine.write(batch(put: [number]))
            #expect(try walk(makeIterator(), forward: forward, limit: 1).shown == [number])
            try engine.write(batch(delete: [number]))
            let poll = try walk(makeIterator(), forward: forward)
            #expect(poll.shown.isEmpty)
            if job >= 1_000 { passed += poll.passed }
        }
        #expect(passed / 1_000 < 100)
    }

    @Test(arguments: [true, false]) func aKeyThatIsPutBehindAWalkIsFoundByTheNext(forward: Bool) throws {
        try engine.write(batch(delete: 0..<1_000))
        let behind = forward ? 50 : 950
        _ = try walk(makeIterator(), forward: forward) { if $0 == 100 { try engine.write(batch(put: [behind])) } }
        #expect(try walk(makeIterator(), forward: forward).shown == [behind])
    }

    @Test func aLateWriteAndAnIngestedTableEndTheGapsThatTheyFallInto() throws {
        try engine.write(batch(delete: 0..<1_000))
        _ = try walk(makeIterator(), forward: true)
        try engine.apply(WriteBatch(), at: Version(3), mark: 3, late: [(batch(put: [500]), Version(2))])
        #expect(try walk(makeIterator(at: Version(2)), forward: true).shown == [500])
        let table = try SortedTableWriter(path: "/sorted", version: Version(4), fileSystem: engine.fileSystem)
        try table.put(key(700), [1])
        try engine.ingest(table.finish())
        #expect(try walk(makeIterator(), forward: true).shown == [500, 700])
    }

    @Test func aKeyThatCameAndWentBelowTheHorizonStaysForAnIteratorThatHadIt() throws {
        try engine.write(batch(put: 0..<1_000))
        try engine.retain(engine.lastVersion)
        try engine.retain(engine.write(batch(delete: 0..<1_000)))
        try engine.write(batch(put: [500]))
        let early = try makeIterator()
        engine.setHistoryHorizon(try engine.write(batch(delete: [500])))
        try engine.compactRange()
        #expect(try walk(makeIterator(at: Version(2)), forward: true).shown.isEmpty)
        #expect(try walk(early, forward: true).shown == [500])
    }

    @Test(arguments: 1...6 as ClosedRange<UInt64>) func eachVersionShowsItsOwnKeys(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        func number(below end: Int) -> Int { Int.random(in: 0..<end, using: &random) }
        func range() -> Range<Int> {
            let lower = max(0, number(below: 1_000) - 300)
            return lower..<lower + 1 + number(below: 1_000)
        }
        var states: [Set<Int>] = [[]]
        for round in 0..<60 {
            let put = round == 0 ? Array(0..<800) : (0..<number(below: 6)).map { _ in number(below: 800) }
            let deleted = round > 0 && number(below: 3) == 0 ? range().clamped(to: 0..<800) : 0..<0
            var writes = batch(put: put)
            if number(below: 4) == 0, !deleted.isEmpty {
                writes.deleteRange(from: key(deleted.lowerBound), to: key(deleted.upperBound))
            } else {
                for number in deleted { writes.delete(key(number)) }
            }
            try engine.write(writes)
            states.append(states[round].union(put).subtracting(deleted))
            if number(below: 20) == 0 { try engine.flush() }
            for _ in 0..<4 {
                let (version, bounds) = (max(1, states.count - 1 - max(0, number(below: 12) - 5)), range())
                let found = try walk(makeIterator(bounds, at: Version(UInt64(version))), forward: number(below: 2) == 0)
                #expect(found.shown == states[version].filter(bounds.contains).sorted(), "round \(round)")
            }
        }
        #expect(!engine.gaps.all.isEmpty)
    }
}
