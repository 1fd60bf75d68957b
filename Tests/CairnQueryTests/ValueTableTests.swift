import CairnBSON
import CairnTestSupport
import Testing

@testable import CairnQuery

@Suite struct ValueTableTests {
    private func value(_ random: inout SeededGenerator, depth: Int = 0) -> Value {
        let number = Int32.random(in: -20...20, using: &random)
        switch Int.random(in: 0..<(depth < 2 ? 8 : 6), using: &random) {
        case 0: return .int32(number)
        case 1: return .double(Double(number) / 2)
        case 2: return .decimal128(Decimal128(Int64(number)))
        case 3: return .text(["", "a", "A", "a\0", "ab", "\u{E9}", "e\u{301}"].randomElement(using: &random)!)
        case 4: return [.null, .undefined, .minKey, .double(.nan), .double(-0.0), true].randomElement(using: &random)!
        case 5: return .date(milliseconds: Int64(number))
        case 6: return [value(&random, depth: depth + 1)]
        default: return ["k": value(&random, depth: depth + 1)]
        }
    }

    @Test(arguments: 1...10 as ClosedRange<UInt64>, [nil, Collation(strength: 2)])
    func numbersAndSortsAsValuesCompare(seed: UInt64, collation: Collation?) throws {
        var random = SeededGenerator(seed: seed)
        var (table, different) = (ValueTable(collation), [Value]())
        for _ in 0..<600 {
            let value = value(&random)
            let known = different.firstIndex { Value.compare($0, value, under: collation) == 0 }
            #expect(table.insert(value) == (known ?? different.count, known == nil), "\(value)")
            if known == nil { different.append(value) }
        }
        let sorted = different.indices.sorted { Value.compare(different[$0], different[$1], under: collation) < 0 }
        #expect(try table.sortedNumbers() == sorted)
    }
}
