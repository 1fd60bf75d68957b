import CairnBSON
import CairnProtocol
import Testing

@testable import CairnDatabase

@Suite struct LongShapesTests {
    private func find(_ filter: Document, in collection: UInt32 = 100) -> GroupRequest {
        GroupRequest(.find, collection: CollectionID(collection), body: ["filter": .document(filter)])
    }

    /// How many of so many queries are tried, all of which are long or none.
    private func tries(
        of request: GroupRequest, count: Int, wasShort: Bool, _ shapes: inout LongShapes
    ) -> Int {
        var tried = 0
        for _ in 0..<count where shapes.isWorthTrying(request) {
            tried += 1
            shapes.note(request, wasShort: wasShort)
        }
        return tried
    }

    @Test func aShapeThatWasTriedInVainIsTriedEveryEighthTime() {
        var shapes = LongShapes()
        #expect(tries(of: find(["a": ["$gt": 1]]), count: 81, wasShort: false, &shapes) == 11)
        let isTriedWithOtherValues = shapes.isWorthTrying(find(["a": ["$gt": 2_000]]))
        #expect(!isTriedWithOtherValues, "values make no shape")
        for other in [find(["b": ["$gt": 1]]), find(["a": ["$lt": 1]]), find(["a": ["$gt": 1]], in: 101)] {
            let isTried = shapes.isWorthTrying(other)
            #expect(isTried)
        }
    }

    @Test func aShapeThatIsShortAgainIsTriedEachTimeAfterAWhile() {
        var shapes = LongShapes()
        let request = find(["a": 1])
        _ = tries(of: request, count: 80, wasShort: false, &shapes)
        _ = tries(of: request, count: 100, wasShort: true, &shapes)
        #expect(tries(of: request, count: 100, wasShort: true, &shapes) == 100)
    }

    @Test func newShapesTakeThePlaceOfOldOnes() {
        var shapes = LongShapes()
        for number in 0..<200 { shapes.note(find([String(repeating: "f", count: number + 1): 1]), wasShort: false) }
        let isFirstTried = shapes.isWorthTrying(find(["f": 1]))
        let isLastTried = shapes.isWorthTrying(find([String(repeating: "f", count: 200): 1]))
        #expect(isFirstTried && !isLastTried)
    }

    @Test func aLongListIsNotLookedThrough() {
        var shapes = LongShapes()
        let numbers = (0..<1_000).map { Value.int32($0) }
        shapes.note(find(["a": ["$in": .array(BSONArray(numbers))]]), wasShort: false)
        let isTriedWithOtherEnd = shapes.isWorthTrying(find(["a": ["$in": .array(BSONArray(numbers + [["b": 1]]))]]))
        #expect(!isTriedWithOtherEnd)
        let isTriedWithOtherBeginning = shapes.isWorthTrying(
            find(["a": ["$in": .array(BSONArray([["b": 1]] + numbers))]]))
        #expect(isTriedWithOtherBeginning)
    }
}
