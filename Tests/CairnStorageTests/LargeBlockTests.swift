import CairnFiles
import CairnSimulator
import Testing

@testable import CairnStorage

/// Blocks of large values go to a table's file by themselves, past the buffer that gathers small ones.
@Suite struct LargeBlockTests {
    private static let options: EngineOptions = {
        var options = EngineOptions()
        options.compression = .none
        options.memtableBytesMax = 2 << 20
        return options
    }()

    /// Small values between large ones, so that both ways of writing follow one another in each table.
    private static let values = (0...24).map { (number: Int) -> [UInt8] in
        let count = number % 3 == 0 ? 40 : 300_000 + number * 1_000
        return (0..<count).map { UInt8(truncatingIfNeeded: ($0 &* 31) ^ ($0 >> 8) ^ number) }
    }

    private static func value(_ number: Int) -> [UInt8] { values[number] }

    private static func key(_ number: Int) -> [UInt8] { Array("stone-\(100 + number)".utf8) }

    private static func open(_ disk: SimulatedFileSystem, _ background: ManualBackgroundExecutor) throws -> Engine {
        try Engine.open(directory: "/e", fileSystem: disk, options: options, background: background)
    }

    /// Writes until all is there or the disk ends it; returns the last number that was promised.
    private static func fill(_ disk: SimulatedFileSystem) -> UInt64 {
        let background = ManualBackgroundExecutor()
        defer { background.discardAll() }
        var promised: UInt64 = 0
        do {
            let engine = try open(disk, background)
            for number in 1...24 {
                var batch = WriteBatch()
                batch.put(key(number), value(number))
                try engine.apply(
                    batch, at: Version(UInt64(number)), mark: UInt64(number),
                    durability: number % 4 == 0 ? .synced : .buffered)
                promised = engine.durableMark
                background.runNext()
            }
            try engine.flush()
            promised = engine.durableMark
            background.runAll()
        } catch {}
        return promised
    }

    private static func check(_ disk: SimulatedFileSystem, promised: UInt64, _ place: String) throws {
        let engine = try open(disk, ManualBackgroundExecutor())
        #expect(engine.mark >= promised, "\(place)")
        for number in 1...24 {
            let expected = number <= engine.mark ? value(number) : nil
            #expect(try engine.get(key(number)[...]).map { Array($0) } == expected, "\(place), value \(number)")
        }
    }

    @Test func B09_afterAPowerCutAmongLargeBlocksWhatWasPromisedIsThere() throws {
        let whole = SimulatedFileSystem(seed: 1)
        #expect(Self.fill(whole) == 24)
        try Self.check(whole.copy(seed: 2), promised: 24, "whole")
        let operations = whole.operationCount
        for cut in stride(from: 1, to: operations, by: max(1, operations / 16)) {
            let disk = SimulatedFileSystem(seed: UInt64(cut))
            disk.cutPower(afterOperations: cut)
            let promised = Self.fill(disk)
            disk.restart()
            try Self.check(disk, promised: promised, "cut \(cut) of \(operations)")
        }
    }

    @Test(arguments: [DiskFault.Effect.error(.outOfSpace), .shortWrite])
    func B16_aTableThatDidNotFitIsWrittenAnewOnceThereIsRoom(effect: DiskFault.Effect) throws {
        for nth in 1...6 {
            let disk = SimulatedFileSystem(seed: UInt64(nth))
            let background = ManualBackgroundExecutor()
            let engine = try Self.open(disk, background)
            let fault = disk.inject(DiskFault(effect, on: .write, pathContains: ".sst", nth: nth, lasts: true))
            for number in 1...24 {
                var batch = WriteBatch()
                batch.put(Self.key(number), Self.value(number))
                try engine.apply(batch, at: Version(UInt64(number)), mark: UInt64(number))
                background.runNext()
                if number == 12 { disk.remove(fault: fault) }
            }
            background.runAll()
            try engine.flush()
            #expect(engine.durableMark == 24, "write \(nth)")
            background.discardAll()
            disk.cutPower()
            disk.restart()
            try Self.check(disk, promised: 24, "write \(nth)")
        }
    }
}
