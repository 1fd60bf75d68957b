import CairnFiles
import CairnSimulator
import CairnTestSupport
import Testing

@testable import CairnStorage

/// Tables with good checksums whose keys are in no order. A search in one may land where the walk has been before.
@Suite struct DisorderedTableTests {
    private struct Endless: Error {}

    /// The engine is at this version; some entries are newer, and no reader sees them.
    private static let version: UInt64 = 20

    /// An engine of one table, in which each key has so many versions that walks search instead of stepping.
    private func open(seed: UInt64) throws -> Engine {
        var random = SeededGenerator(seed: seed)
        let disk = SimulatedFileSystem(seed: seed)
        var options = EngineOptions.tiny
        options.disablesAutomaticCompaction = true
        func open() throws -> Engine {
            try Engine.open(directory: "/e", fileSystem: disk, options: options, background: ManualBackgroundExecutor())
        }
        try open().close()
        var (state, number) = try #require(try Manifest.read(in: "/e", fileSystem: disk))
        var builder = try TableBuilder(
            number: state.nextFileNumber, level: 0, directory: "/e", fileSystem: disk, options: options)
        for _ in 0..<12 {
            let key = [UInt8.random(in: 1...8, using: &random)]
            let kind: EntryKind = random.oneIn(2) ? .put : .delete
            for version in (1...UInt64.random(in: 1...2 * Self.version, using: &random)).reversed() {
                _ = try key.withBorrowedBytes { try builder.add($0, version, kind, .empty, isSuperseded: false) }
            }
        }
        state.levels[0] = [try builder.finish(tombstones: RangeTombstones([]), mark: 0)]
        state.levels[0][0].range = KeyRange(smallest: [1], largest: [8])
        (state.nextFileNumber, state.version) = (state.nextFileNumber + 1, Self.version)
        try HostileFileTests.replaceManifest(number, with: state, on: disk)
        return try open()
    }

    /// - Returns: false if the walk has ended with an error, which names the table.
    private func walk(_ engine: Engine, forward: Bool) throws -> Bool {
        var options = IteratorOptions()
        options.passedAtOnce = 100
        let iterator = try engine.makeIterator(options: options)
        do {
            if forward { try iterator.seekToFirst() } else { try iterator.seekToLast() }
            for _ in 0..<100_000 {
                if iterator.isPaused {
                    try iterator.resume()
                } else if iterator.isValid {
                    if forward { try iterator.next() } else { try iterator.previous() }
                } else {
                    return true
                }
            }
        } catch {
            #expect(error.code == .corruption && error.file?.hasSuffix(".sst") == true, "\(error)")
            return false
        }
        throw Endless()
    }

    @Test(arguments: [true, false]) func aWalkThatGoesInACircleEndsWithAnError(forward: Bool) throws {
        var circles = 0
        for seed in 1...200 as ClosedRange<UInt64> {
            let engine = try open(seed: seed)
            #expect(throws: Never.self, "seed \(seed)") { circles += try walk(engine, forward: forward) ? 0 : 1 }
            try engine.close()
        }
        #expect(circles > 0)
    }
}
