import Testing

@testable import CairnStorage

/// How flushes and compactions leave the disk to others.
struct WritePaceTests {
    @Test func F02_evenAnUrgentTableGivesWayToALongWriteButNotForEver() {
        let way = RightOfWay()
        var pace = WritePace(share: 0.1, rightOfWay: way, urgency: { 1 }, rest: { _ in })
        way.take()
        let waited = ContinuousClock().measure { pace.wrote(since: .now) }
        #expect(waited >= .seconds(RightOfWay.patienceSeconds * 0.9))
    }

    @Test func aWriterThatMayHaveAQuarterRestsThreeTimesAsLongAsItWrote() {
        #expect(WritePace.pause(after: 0.004, making: 0, share: 0.25, urgency: 0).isNear(0.012))
        #expect(WritePace.pause(after: 0.004, making: 0, share: 1, urgency: 0) == 0)
    }

    @Test func timeSpentOnMakingTheBytesCounts() {
        #expect(WritePace.pause(after: 0.004, making: 0.005, share: 0.25, urgency: 0).isNear(0.007))
        #expect(WritePace.pause(after: 0.004, making: 0.1, share: 0.25, urgency: 0) == 0)
    }

    @Test func theMoreUrgentTheShorter() {
        #expect(WritePace.pause(after: 0.004, making: 0, share: 0.25, urgency: 0.5).isNear(0.006))
        #expect(WritePace.pause(after: 0.004, making: 0, share: 0.25, urgency: 1) == 0)
        #expect(WritePace.pause(after: 0.004, making: 0, share: 0.25, urgency: 7) == 0)
    }

    @Test func aDiskThatHungIsNotWaitedForAgain() {
        #expect(WritePace.pause(after: 20, making: 0, share: 0.25, urgency: 0).isNear(0.05))
    }

    @Test func aPaceRestsAfterEachWriteUnlessThereIsAHurry() {
        var rests = 0
        var urgency = 0.0
        var pace = WritePace(share: 0.001, urgency: { urgency }, rest: { _ in rests += 1 })
        pace.wrote(since: ContinuousClock.now - .milliseconds(5))
        #expect(rests == 1)
        urgency = 1
        pace.wrote(since: ContinuousClock.now - .milliseconds(5))
        #expect(rests == 1)
    }
}

extension Double {
    fileprivate func isNear(_ other: Double) -> Bool { abs(self - other) < 1e-9 }
}
