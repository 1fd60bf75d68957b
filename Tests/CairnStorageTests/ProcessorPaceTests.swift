import CairnSimulator
import Glibc
import Testing

@testable import CairnStorage

/// How flushes and compactions leave the processors to others.
struct ProcessorPaceTests {
    private func microseconds(afterWorking worked: Double, within passed: Double? = nil, urgency: Double = 0) -> Int {
        let pause = ProcessorPace.pause(afterWorking: worked, within: passed ?? worked, share: 0.25, urgency: urgency)
        return Int((pause * 1e6).rounded())
    }

    @Test func whoMayHaveAQuarterRestsThreeTimesAsLongAsItWorked() {
        #expect(microseconds(afterWorking: 0.001) == 3_000)
        #expect(microseconds(afterWorking: 20) == 50_000)
    }

    @Test func aCompactionThatAFlushStartsHasItsOwnPriority() async {
        let own = nice(0)
        let executor = ThreadBackgroundExecutor(flushThreads: 1, compactionThreads: 1)
        defer { executor.shutDown() }
        let found: [Int32] = await withCheckedContinuation { continuation in
            executor.submit(.flush) {
                let ofFlush = nice(0)
                executor.submit(.compaction) { continuation.resume(returning: [ofFlush, nice(0)]) }
            }
        }
        #expect(found == [0, 10].map { min(19, own + $0) })
    }

    @Test func whatItHasWaitedForOthersCounts() {
        #expect(microseconds(afterWorking: 0.001, within: 0.003) == 1_000)
        #expect(microseconds(afterWorking: 0.001, within: 0.1) == 0)
    }

    @Test func theMoreUrgentTheShorter() {
        #expect([-3, 0.5, 1, 7].map { microseconds(afterWorking: 0.001, urgency: $0) } == [3_000, 1_000, 0, 0])
    }

    @Test func theOwnersOfOneMachineDivideTheirShares() {
        let (crowded, roomy) = (SpareProcessors(of: 2, owners: 3), SpareProcessors())
        #expect([crowded, roomy].map { $0.share(for: .flush) } == [0.25, 1])
        #expect([crowded, roomy].map { $0.share(for: .compaction) } == [1, 1])
        (crowded.areThere, roomy.areThere) = (false, false)
        #expect([crowded, roomy].map { $0.share(for: .compaction) } == [0.25 / 3, 0.25])
    }

    @Test(arguments: [true, false])
    func F12_aCompactionThatWritesLittleLeavesBusyProcessorsToOthers(isDropped: Bool) throws {
        let processors = SpareProcessors(of: 2, owners: 3)
        var options = EngineOptions()
        (options.backgroundDiskShare, options.spareProcessors) = (0.99, processors)
        let engine = try Engine.open(
            directory: "/e", fileSystem: SimulatedFileSystem(seed: 1), options: options,
            background: ManualBackgroundExecutor())
        for table: UInt64 in 1...2 {
            var batch = WriteBatch()
            for key in (0..<5_000).map(EngineFaultTests.key) {
                if isDropped, table == 2 { batch.delete(key) } else { batch.put(key, Array(repeating: 7, count: 500)) }
            }
            try engine.apply(batch, at: Version(table), mark: table)
            try engine.flush()
        }
        processors.areThere = false
        let began = ProcessorPace.now
        try engine.compactRange()
        let ended = ProcessorPace.now
        // A busy machine only makes the share smaller.
        #expect((ended.worked - began.worked) / (ended.passed - began.passed) < 0.5)
        #expect(try engine.get(EngineFaultTests.key(7))?.count == (isDropped ? nil : 500))
        try engine.close()
    }
}
