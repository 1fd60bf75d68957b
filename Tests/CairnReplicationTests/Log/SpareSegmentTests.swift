import CairnFiles
import CairnRaft
import CairnSimulator
import Glibc
import Testing

@testable import CairnReplication

/// The file that is filled with zeros to become the log's next segment.
@Suite struct SpareSegmentTests {
    private let disk = SimulatedFileSystem(seed: 1)
    private var options = SharedLogOptions()
    private let log: SharedLog
    private let group: GroupLog

    init() throws {
        options.segmentBytes = 4 << 20
        log = try SharedLog.open(directory: "raft", fileSystem: disk, options: options)
        group = log.open(GroupID(1))
    }

    private func spareBytes() throws -> UInt64 {
        try disk.list("raft").filter(SharedLogInspector.isSpare).reduce(0) { try $0 + disk.size(of: "raft/" + $1) }
    }

    private func append(bytes: Int) throws {
        var batch = LogBatch(id: group.lastIndex.rawValue + 1)
        let payload = [UInt8](repeating: 1, count: bytes)[...]
        group.append([Entry(term: Term(1), index: group.lastIndex + 1, kind: .normal, payload: payload)], to: &batch)
        try log.append([batch])
        try log.synchronize()
    }

    @Test func F02_betweenBatchesItGrowsInSmallStepsAndIsReadyInTime() throws {
        for _ in 0..<38 {
            let before = try spareBytes()
            try append(bytes: 100 << 10)
            while log.prepareSpare(isBusy: true) {}
            #expect(try spareBytes() <= before + (256 << 10))
        }
        #expect(try spareBytes() == options.segmentBytes)
    }

    @Test func F02_afterALongAppendItCatchesUpBitByBit() throws {
        try append(bytes: 3 << 20)
        for _ in 0..<64 {
            try append(bytes: 100)
            while log.prepareSpare(isBusy: true) {}
        }
        #expect(try spareBytes() == 3 * (256 << 10))
    }

    @Test func itTakesALongStepWhenShortAppendsHaveLeftItNoTime() throws {
        for _ in 0..<20 { try append(bytes: 100 << 10) }
        #expect(try log.prepareSpare(isBusy: true) && spareBytes() == 1 << 20)
    }

    @Test func anIdleLogFillsAllOfIt() throws {
        let writer = LogWriter(log)
        defer { writer.stop() }
        let deadline = ContinuousClock.now + .seconds(30)
        while try spareBytes() < options.segmentBytes, ContinuousClock.now < deadline { usleep(10_000) }
        #expect(try spareBytes() == options.segmentBytes)
    }

    @Test func itGoesWhenTheDiskHasFilledSinceItWasBegun() throws {
        #expect(log.prepareSpare())
        disk.fill(leaving: UInt64(options.segmentBytes))
        #expect(try !log.prepareSpare() && spareBytes() == 0)
    }

    @Test func aLogGoesOnInOneThatACrashHasLeftShort() throws {
        try append(bytes: 100)
        while log.prepareSpare(isBusy: true) {}
        disk.killProcess()
        let again = try SharedLog.open(directory: "raft", fileSystem: disk, options: options)
        let entry = Entry(
            term: Term(1), index: LogIndex(2), kind: .normal, payload: .init(repeating: 2, count: 1 << 20))
        var batch = LogBatch(id: 1)
        again.open(GroupID(1)).append([entry], to: &batch)
        try again.append([batch])
        try again.synchronize()
        disk.restart()
        let found = try SharedLog.open(directory: "raft", fileSystem: disk, options: options).open(GroupID(1))
        #expect(try found.entries(from: entry.index, through: found.lastIndex, maxBytes: .max) == [entry])
    }
}
