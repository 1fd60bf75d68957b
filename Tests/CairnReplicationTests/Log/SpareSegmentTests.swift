import CairnBase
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
        options.segmentsBeforeCopying = 1
        options.bytesCopiedAtOnceInTime = 256 << 10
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

    /// Begins the second segment. In the first, another group keeps 4,000 small entries, which take 16 steps to copy.
    private func leaveASegmentToCopyFrom() throws {
        let other = log.open(GroupID(2))
        var batch = LogBatch(id: 1)
        other.append(
            (1...4_000).map { Entry(term: Term(1), index: LogIndex($0), kind: .normal, payload: [1]) }, to: &batch)
        try log.append([batch])
        try append(bytes: 7 << 19)
        try append(bytes: 1 << 19)
        try purge()
    }

    private func purge() throws {
        var batch = LogBatch(id: group.lastIndex.rawValue + 1)
        group.purge(through: group.lastIndex, in: &batch)
        try log.append([batch])
    }

    @Test func noneIsBegunWhileAnOldSegmentIsAboutToBecomeOne() throws {
        try leaveASegmentToCopyFrom()
        for _ in 0..<8 {
            try append(bytes: 100 << 10)
            while log.reclaimMore(isBusy: true) || log.prepareSpare(isBusy: true) {}
        }
        #expect(try log.statistics.segments == 2 && spareBytes() == 0)
    }

    @Test func oneIsFilledAfterAllIfTheOldSegmentTakesTooLong() throws {
        try leaveASegmentToCopyFrom()
        for _ in 0..<32 {
            try append(bytes: 100 << 10)
            while log.prepareSpare(isBusy: true) {}
        }
        #expect(try log.statistics.segments == 2 && spareBytes() >= 3 << 20)
    }

    @Test func oneThatWasBegunRestsWhileAnOldSegmentCanTakeItsPlace() throws {
        #expect(log.prepareSpare())
        try leaveASegmentToCopyFrom()
        while log.reclaimMore() {}
        let before = try spareBytes()
        #expect(try before == options.segmentBytes + 1 << 20 && !log.prepareSpare() && spareBytes() == before)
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

    @Test func oneThatRestsGoesWhenTheDiskHasFilled() throws {
        #expect(log.prepareSpare())
        try leaveASegmentToCopyFrom()
        while log.reclaimMore() {}
        disk.fill(leaving: UInt64(options.segmentBytes))
        #expect(try !log.prepareSpare() && spareBytes() == options.segmentBytes)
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
