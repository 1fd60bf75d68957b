import CairnBSON
import CairnProtocol
import CairnQuery
import Testing

@testable import CairnDatabase

@Suite struct PlanCacheTests {
    private func filled() throws -> TestGroup {
        let group = try TestGroup()
        try group.start([.on(1, ["a": 1]), .on(2, ["b": 1])])
        let documents: [Document] = (0..<5_000).map { ["_id": Value($0), "a": Value($0 % 2), "b": Value($0 % 500)] }
        try group.run(group.request(.insert, [:], documents))
        return group
    }

    private func remembered(_ group: TestGroup) throws -> [Document] {
        let reply = try group.run(group.request(.statistics, ["plans": "list"])).body
        return (reply["plans"]?.asArray ?? []).compactMap(\.asDocument)
    }

    @Test func queriesOfOneShapeShareAPlan() throws {
        let group = try filled()
        for b in 1...5 { #expect(try group.ids(["a": 1, "b": Value(2 * b + 1)]).count == 10) }
        _ = try group.ids(["a": 1, "b": ["$gt": 490]])
        let plans = try remembered(group)
        #expect(plans.count == 2)
        #expect(plans.allSatisfy { $0["indexName"] == "b_1" })
        #expect(Set(plans.compactMap { $0["uses"]?.int64Exactly }).max()! >= 4)
        try group.run(group.request(.statistics, ["plans": "forget"]))
        #expect(try remembered(group).isEmpty)
    }

    @Test func whatHasOneIndexIsNotRemembered() throws {
        let group = try filled()
        _ = try group.ids(["a": 1])
        _ = try group.ids(["_id": 1, "a": 1])
        #expect(try remembered(group).isEmpty)
    }

    @Test func aValueThatIsFrequentIsPlannedAnew() throws {
        let group = try filled()
        #expect(try group.plan(["a": 1, "b": 3]).index == "b_1")
        let many: [Document] = (0..<4_000).map { ["_id": Value(10_000 + $0), "a": Value($0), "b": -1] }
        try group.run(group.request(.insert, [:], many))
        #expect(try group.plan(["a": 3_000, "b": -1]).index == "a_1", "the shape went by b")
        #expect(try group.plan(["a": 1, "b": 3]).index == "b_1", "and a has more of this one")
    }

    @Test func anotherIndexIsAnotherQuestion() throws {
        let group = try filled()
        #expect(try group.plan(["a": 1, "b": 3]).index == "b_1")
        try group.addIndex(.on(3, ["a": 1, "b": 1]))
        try group.run(group.request(.buildIndex, ["index": 3, "steps": 100_000]))
        #expect(try group.plan(["a": 1, "b": 3]).index == "a_1_b_1")
    }

    @Test func theOldestShapeMakesRoom() throws {
        let cache = PlanCache()
        func shape(_ number: Int) throws -> QueryShape {
            let filter = try Filter(parsing: Document([("f\(number)", Value(1))]))
            return try #require(QueryShape(filter, nil, limit: nil, nil))
        }
        for number in 0...PlanCache.shapesMax {
            cache.remember(try shape(number), IndexID(1), among: [IndexID(1)], entries: 5, [:], nil)
            #expect(cache.entry(of: try shape(0), among: [IndexID(1)]) != nil, "it is in use")
        }
        #expect(cache.all.count == PlanCache.shapesMax)
        #expect(cache.entry(of: try shape(1), among: [IndexID(1)]) == nil)
        cache.note(try shape(0), keysExamined: 900)
        #expect(cache.entry(of: try shape(0), among: [IndexID(1)]) != nil)
        cache.note(try shape(0), keysExamined: 1_100)
        #expect(cache.entry(of: try shape(0), among: [IndexID(1)]) == nil, "much more than the five")
    }
}
