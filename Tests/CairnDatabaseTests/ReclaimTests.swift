import CairnBSON
import CairnBase
import CairnStorage
import CairnTestSupport
import Testing

@testable import CairnDatabase

/// A group that has a collection in its tables, and in which little or nothing is written afterwards.
@Suite struct ReclaimTests {
    let group: TestGroup
    let filled: (version: Version, bytes: UInt64)

    init() throws {
        var options = EngineOptions()
        (options.memtableBytesMax, options.tableBytesMax, options.level1BytesMax) = (64 << 10, 64 << 10, 128 << 10)
        group = try TestGroup(engineOptions: options)
        try group.start([.on(1, ["absent": 1], sparse: true)])
        var random = SeededGenerator(seed: 1)
        for id in 0..<300 {
            try group.insert(["_id": Value(id), "text": Value(random.bytes(1_000).description)])
            group.background.runAll()
        }
        group.engine.requestFlush()
        group.background.runAll()
        filled = (group.engine.lastVersion, try group.engine.estimateTableBytes(from: [], to: [255]))
    }

    private var isFreed: Bool {
        get throws { try group.engine.estimateTableBytes(from: [], to: [255]) < filled.bytes / 20 }
    }

    private func drop() throws { try group.run(group.request(.dropCollection)) }

    private func wait(seconds: Int) {
        for _ in 0..<seconds {
            group.advance(1_000)
            group.database.reclaimSpace(group.context)
            group.background.runAll()
        }
    }

    @Test(arguments: [false, true])
    func A41_aDropFreesItsRoomOnceItsHistoryIsOver(restarts: Bool) throws {
        try drop()
        if restarts {
            try group.reopen()
            try group.applyAll()
        }
        wait(seconds: 74)
        #expect(try !isFreed && group.engine.historyHorizon < filled.version)
        wait(seconds: 12)
        #expect(try isFreed)
    }

    @Test func aReaderKeepsItUntilItLetsGo() throws {
        try group.engine.retain(filled.version)
        try drop()
        wait(seconds: 200)
        #expect(try !isFreed)
        group.engine.release(filled.version)
        wait(seconds: 10)
        #expect(try isFreed)
    }

    @Test(arguments: [false, true])
    func aWallClockThatIsSetShortensNoHistory(forward: Bool) throws {
        try drop()
        if forward { group.setWallClock(forward: 3_600_000) } else { group.setWallClock(back: 60_000) }
        wait(seconds: forward ? 70 : 130)
        #expect(try !isFreed)
        wait(seconds: 20)
        #expect(try isFreed)
    }

    @Test func aDropOfLittleIsWorthNoFlush() throws {
        group.descriptor.indexes = []
        group.descriptor.epoch += 1
        try group.install()
        let flushes = group.engine.statistics.flushes
        wait(seconds: 200)
        #expect(group.engine.statistics.flushes == flushes)
        #expect(try group.find([:]).count == 300)
    }
}
