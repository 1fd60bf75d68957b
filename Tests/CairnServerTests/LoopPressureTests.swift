import Testing

@testable import CairnServer

@Suite struct LoopPressureTests {
    /// Turns of 1 ms for 20 ms, each with that many reads and busy for that long.
    private func isHigh(readsOfTurn: Int, microsecondsOfTurn: UInt64, handedOver: Int = 0) -> Bool {
        var pressure = LoopPressure()
        var now: UInt64 = 7_000_000_000
        for _ in 0..<20 {
            for read in 0..<readsOfTurn {
                pressure.beginRead(now: now + UInt64(read))
                if read < handedOver { pressure.handOver() }
            }
            pressure.endTurn(now: now + microsecondsOfTurn * 1_000)
            now += 1_000_000
        }
        return pressure.isHigh
    }

    @Test func isHighWhenLongReadsWaitForEachOther() {
        #expect(isHigh(readsOfTurn: 4, microsecondsOfTurn: 800))
        #expect(!isHigh(readsOfTurn: 4, microsecondsOfTurn: 300), "the loop has time left")
        #expect(!isHigh(readsOfTurn: 1, microsecondsOfTurn: 800), "no read waits for another")
        #expect(!isHigh(readsOfTurn: 40, microsecondsOfTurn: 800), "the way to another thread costs as much as a read")
    }

    @Test func readsThatOthersCarryOutDoNotMakeTheLoopsOwnShorter() {
        #expect(isHigh(readsOfTurn: 16, microsecondsOfTurn: 800, handedOver: 8))
        #expect(!isHigh(readsOfTurn: 16, microsecondsOfTurn: 800))
    }

    @Test func isLowAgainSoonAfter() {
        var pressure = LoopPressure()
        var now: UInt64 = 1_000_000_000
        func turn(busy: UInt64) {
            for _ in 0..<4 { pressure.beginRead(now: now) }
            pressure.endTurn(now: now + busy)
            now += 1_000_000
        }
        for _ in 0..<10 { turn(busy: 900_000) }
        #expect(pressure.isHigh)
        for _ in 0..<10 { turn(busy: 100_000) }
        #expect(!pressure.isHigh)
        pressure.endTurn(now: now)
        #expect(!pressure.isHigh, "a turn without reads changes nothing")
    }
}
