import CairnBSON
import CairnProtocol
import CairnTestSupport
import Testing

@testable import CairnDatabase

/// Collections whose documents lie in the order of their `_id`.
@Suite("Clustered collections") struct ClusteredCollectionTests {
    /// A leader with documents 0 to 99, n = _id modulo 10.
    private func makeGroup() throws -> TestGroup {
        let group = try TestGroup()
        try group.start(layout: .byID)
        let documents = (0..<100).map { (number: Int) -> Document in
            let id: Int = number * 37 % 100
            return ["_id": Value(id), "n": Value(number % 10)]
        }
        try group.run(group.request(.insert, [:], documents))
        return group
    }

    private func keysExamined(_ group: TestGroup, _ filter: Document, _ more: Document = [:]) throws -> Int? {
        var find: Document = ["filter": .document(filter)]
        for element in more { find.set(element.name.string, element.value) }
        let body: Document = ["command": ["find": .document(find)], "verbosity": "executionStats"]
        return try group.run(group.request(.explain, body))
            .body["executionStats"]?.asDocument?["totalKeysExamined"]?.intExactly
    }

    @Test func aRangeOfIDsReadsNoOtherDocument() throws {
        let group = try makeGroup()
        let filter: Document = ["_id": ["$gte": 40, "$lt": 45]]
        #expect(try group.ids(filter) == [40, 41, 42, 43, 44])
        #expect(try keysExamined(group, filter) == 5)
        #expect(try group.plan(filter) == ("IXSCAN", "_id_"))
        #expect(try group.run(group.request(.count, ["query": .document(filter)])).body["n"] == 5)
    }

    @Test func pagesInTheOrderOfIDsReadWhatTheyShow() throws {
        let group = try makeGroup()
        let page: Document = ["sort": ["_id": 1], "limit": 3]
        #expect(try group.ids(["_id": ["$gt": 96]], page) == [97, 98, 99])
        #expect(try group.ids([:], ["sort": ["_id": -1], "limit": 3]) == [99, 98, 97])
        #expect(try keysExamined(group, [:], ["sort": ["_id": -1], "limit": 3]) == 3)
        #expect(try group.ids(["n": 4], page).count == 3)
    }

    @Test func theHintOfTheIDIndexIsFollowed() throws {
        let group = try makeGroup()
        #expect(try group.ids(["_id": ["$lt": 3]], ["hint": "_id_"]) == [0, 1, 2])
        #expect(try group.ids(["_id": ["$lt": 3]], ["hint": "_id_", "sort": ["_id": -1]]) == [2, 1, 0])
        #expect(try group.find(["_id": ["$lt": 2]], ["returnKey": true]) == [["_id": 0], ["_id": 1]])
    }

    @Test func aRangeIsChangedAndDeleted() throws {
        let group = try makeGroup()
        let range: Document = ["_id": ["$gte": 90]]
        #expect(try group.update(range, ["$set": ["n": -1]], ["multi": true])["nModified"] == 10)
        #expect(try group.ids(["n": -1], ["sort": ["_id": 1]]) == (90..<100).map { Value($0) })
        #expect(try group.delete(range)["n"] == 10)
        #expect(try group.ids([:], ["sort": ["_id": -1], "limit": 1]) == [89])
    }

    @Test func typesComeInTheirOrder() throws {
        let group = try TestGroup()
        try group.start(layout: .byID)
        let ids: [Value] = [.bool(true), "b", 2.5, ["x": 1], "a", 1, .date(milliseconds: 4), .null]
        for id in ids { try group.insert(["_id": id]) }
        #expect(
            try group.ids([:], ["sort": ["_id": 1]])
                == [.null, 1, 2.5, "a", "b", ["x": 1], .bool(true), .date(milliseconds: 4)])
        #expect(try group.ids(["_id": ["$gt": "a"]]) == ["b"])
        #expect(try group.insert(["_id": 1.0])["writeErrors"] != nil, "an equal number is the same _id")
    }

    @Test func whatAnotherGroupOwnsIsPassedOver() throws {
        let group = try makeGroup()
        group.descriptor.epoch += 1
        group.descriptor.chunks = [
            Chunk(SlotRange(0, HashSlot.count / 2), group: 1),
            Chunk(SlotRange(HashSlot.count / 2, HashSlot.count), group: 2),
        ]
        try group.install()
        let owned = (0..<100).filter { Int(HashSlot.slot(of: Value($0))) < HashSlot.count / 2 }.map { Value($0) }
        #expect(owned.count > 20 && owned.count < 80)
        #expect(try group.ids([:], ["sort": ["_id": 1]]) == owned)
        #expect(try group.ids([:]) == owned)
        #expect(try group.run(group.request(.count)).body["n"] == Value(owned.count))
    }
}
