import CairnBase
import CairnProtocol
import Testing

@Suite struct ClockOffsetsTests {
    private static let wall: Int64 = 1_700_000_000_000

    /// What a node makes of peers that are so many seconds ahead of it.
    private func majority(_ seconds: [Int64], of nodeCount: Int, later: Int64 = 0, step: Int64 = 0) -> Int64? {
        var offsets = ClockOffsets()
        for (place, ahead) in seconds.enumerated() {
            offsets.note(Self.wall + ahead * 1_000, of: NodeID(UInt64(place) + 2), askedAt: 990, answeredAt: 1_010)
        }
        return offsets.majorityOffset(nodeCount: nodeCount, wall: Self.wall + later + step, monotonic: 1_000 + later)
    }

    @Test func A16_aNodeIsWrongOnlyAgainstAMajorityThatAgrees() {
        #expect(majority([], of: 1) == 0)
        #expect(majority([1, -2], of: 3) == 0)
        #expect(majority([45, 0], of: 3) == 0)
        #expect(majority([-45, -45], of: 3) == -45_000)
        #expect(majority([45], of: 3) == nil)
        #expect(majority([45, -45], of: 3) == nil)
        #expect(majority([45, 45, 0, 1], of: 5) == 0)
        #expect(majority([45, 45, 46, 0], of: 5) == 45_000)
    }

    @Test func A16_aStepOfTheOwnClockShowsAtOnceAndOldReadingsDoNotCount() {
        #expect(majority([0, 0], of: 3, later: 100, step: 3_600_000) == -3_600_000)
        #expect(majority([45, 45], of: 3, later: 6_000) == nil)
    }

    @Test func aSlowOrSenselessAnswerSaysNothing() {
        var offsets = ClockOffsets()
        offsets.note(Self.wall, of: NodeID(2), askedAt: 0, answeredAt: 20_000)
        offsets.note(.min, of: NodeID(3), askedAt: 20_000, answeredAt: 20_000)
        offsets.note(Self.wall, of: NodeID(4), askedAt: .max, answeredAt: 20_000)
        #expect(offsets.offsets(wall: Self.wall, monotonic: 20_000).isEmpty)
    }
}
