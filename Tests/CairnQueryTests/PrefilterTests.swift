import CairnBSON
import Testing

@testable import CairnQuery

@Suite("A prefilter says what its filter would, or nothing")
struct PrefilterTests {
    private func verdict(of filter: Filter, on document: Document) -> Bool? {
        let bytes = document.bytes
        return Prefilter(of: filter).verdict(on: bytes.span.bytes)
    }

    @Test(arguments: 1...20) func ofRandomFiltersAndDocuments(seed: UInt64) throws {
        var random = RandomDocuments(seed: seed)
        var context = QueryContext()
        if seed % 3 == 0 { context.collation = Collation(strength: 1) }
        let documents = (0..<50).map { _ in random.document() } + [["a": "A", "b": "ABC"], ["a": 1, "a": 2]]
        var verdicts: Set<Bool> = []
        for _ in 0..<100 {
            let filter = try Filter(parsing: random.filter(on: ["a", "b", "c", "a.b"]), context: context)
            for document in documents {
                guard let verdict = verdict(of: filter, on: document) else { continue }
                verdicts.insert(verdict)
                #expect(try verdict == filter.matches(document), "\(filter.source) of \(document)")
            }
        }
        #expect(verdicts.count == 2)
    }

    @Test(arguments: ["$eq", "$ne", "$lt", "$lte", "$gt", "$gte"])
    func ofValuesAtTheirEnds(comparison: String) throws {
        let doubles: [Double] = [-.infinity, -0x1p63, -1.5, -0.0, 0x1p53, 0x1p63, .infinity]
        let integers: [Int64] = [.min, -1, 0, 1 << 53, 1 << 53 + 1, .max]
        let families: [[Value]] = [
            doubles.map(Value.double) + integers.map(Value.int64) + [.int32(.min), .int32(-1), .int32(.max)],
            integers.map { .date(milliseconds: $0) }, [false, true], ["", "a", "a\0", "é", "abcdefgh", "abcdefghi"],
        ]
        for family in families {
            for constant in family {
                let filter = try Filter(parsing: ["a": .document([comparison: constant])])
                for value in family + [.null] {
                    let document: Document = ["ab": 1, "a": value]
                    #expect(try verdict(of: filter, on: document) == filter.matches(document), "\(value), \(constant)")
                }
            }
        }
    }

    @Test(arguments: [false, true]) func ofWhetherAFieldExists(exists: Bool) throws {
        let filter = try Filter(parsing: ["a": ["$exists": .bool(exists)]])
        let values: [Value] = [.null, .undefined, false, true, 0, "", [], ["b": 1]]
        for document: Document in values.map({ ["a": $0] }) + [["b": 1]] {
            #expect(try verdict(of: filter, on: document) == filter.matches(document), "\(document)")
        }
    }

    @Test func itHidesNoErrorOfAnEarlierCondition() throws {
        let filter = try Filter(parsing: ["$expr": ["$divide": [1, "$a"]], "a": 1])
        #expect(verdict(of: filter, on: ["a": 0]) == nil)
    }

    @Test func itLeavesAWideDocumentToTheFilterWhichCountsItsSteps() throws {
        let wide = Document((0..<500).map { ("f\($0)", Value.null) })
        #expect(try verdict(of: Filter(parsing: ["a": 1]), on: wide) == nil)
    }

    @Test func aValueThatIsCutShortIsMissing() throws {
        for value: Value in [.int32(7), .int64(7), .double(7), "seven", true] {
            let whole: Document = ["a": value]
            let filter = try Filter(parsing: whole)
            for count in 0..<whole.byteCount {
                #expect(verdict(of: filter, on: Document(trusted: whole.bytes.prefix(count))) == false)
            }
        }
    }
}
