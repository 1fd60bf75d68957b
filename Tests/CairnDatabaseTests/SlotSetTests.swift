import CairnDatabase
import CairnProtocol
import Testing

@Suite struct SlotSetTests {
    @Test func aSetHasTheSlotsOfItsRangesWhereverTheyEndInAWord() {
        let ends = [0, 1, 63, 64, 65, 127, 128, 200]
        for lower in ends {
            for upper in ends where upper >= lower {
                let ranges = [SlotRange(lower, upper), SlotRange(120, 130)]
                let set = SlotSet(ranges)
                let slots = (UInt16(0)..<300).filter { slot in ranges.contains { $0.contains(slot) } }
                #expect((UInt16(0)..<300).filter(set.contains) == slots)
                #expect(set.count == slots.count)
            }
        }
        #expect(SlotSet.all.isAll)
    }
}
