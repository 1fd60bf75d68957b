import CairnBSON
import Testing

@testable import CairnQuery

@Suite("A long list is not gone through in vain")
struct LongListTests {
    private func list(_ values: Range<Int>) -> Value { .array(BSONArray(values.map { Value($0) })) }

    private func intervalCount(_ document: Document) throws -> Int? {
        try Filter(parsing: document).bounds(on: "a", multikey: false, collation: nil, listedMax: 100)?.intervals.count
    }

    @Test func F04_aloneItHasNoBounds() throws {
        #expect(try intervalCount(["a": ["$in": list(0..<100)]]) == 100)
        #expect(try intervalCount(["a": ["$in": list(0..<101)], "b": 1]) == nil)
    }

    @Test func F04_whatAnotherConditionLeavesOfItHasBounds() throws {
        #expect(try intervalCount(["a": ["$in": list(0..<200), "$lt": 5]]) == 5)
        let (first, second): (Value, Value) = (["a": ["$in": list(0..<200)]], ["a": ["$in": list(197..<400)]])
        #expect(try intervalCount(["$and": [first, second]]) == 3)
    }

    @Test func F04_thePartsOfAScanDoNotParseItAgain() throws {
        let source: Document = ["a": ["$in": list(0..<20_000)]]
        let (filter, pipeline) = (try Filter(parsing: source), try Pipeline(parsing: [["$match": .document(source)]]))
        let sources = try WorkMeter(steps: 100).run {
            (try filter.forPartOfScan(context: QueryContext()).source, try pipeline.forPartOfScan().source)
        }
        #expect(sources.0 == source && sources.1 == pipeline.source)
    }
}
