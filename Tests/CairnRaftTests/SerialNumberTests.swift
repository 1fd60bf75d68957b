import CairnBase
import Testing

@Suite struct SerialNumberTests {
    /// A table takes the low bits. By chance 63 % of its places would be hit.
    @Test(arguments: [1, 6, 1 << 12, 1 << 40] as [UInt64], [0, 0x7F3A_1C00_4000])
    func numbersInEvenStepsSpreadOverATable(step: UInt64, seed: Int) {
        let places = Set((0..<4_096).map { SerialNumber.hash($0 * step, seed: seed) & 4_095 })
        #expect(places.count > 2_450)
    }

    @Test func tablesWithOtherSeedsHaveOtherOrders() {
        let same = (0..<4_096).count { SerialNumber.hash($0, seed: 64) & 63 == SerialNumber.hash($0, seed: 128) & 63 }
        #expect(same < 128)
    }
}
