import CairnBSON
import CairnProtocol
import Testing

@testable import CairnDatabase

@Suite struct IndexUseTests {
    private let group: TestGroup

    init() throws {
        group = try TestGroup()
        try group.start([.on(1, ["a": 1])])
        for id in 0..<20 { try group.insert(["_id": Value(id), "a": Value(id % 5)]) }
    }

    private func uses() throws -> [String: Int] {
        let reply = try group.run(group.request(.statistics, ["usage": true]))
        var uses: [String: Int] = [:]
        for index in try #require(reply.body["indexes"]?.asArray) {
            let index = try #require(index.asDocument)
            uses[try #require(index["name"]?.stringValue)] = index["ops"]?.intExactly
        }
        return uses
    }

    private func change(_ body: () throws -> Void) throws -> [Int] {
        let before = try uses()
        try body()
        return try uses().sorted { $0.key < $1.key }.map { $0.value - (before[$0.key] ?? 0) }
    }

    @Test func aQueryCountsOnceForTheIndexThatItGoesBy() throws {
        // In order of their names: the one on _id, the other.
        #expect(try change { _ = try group.find(["_id": 3]) } == [1, 0])
        #expect(try change { _ = try group.find(["a": 3]) } == [0, 1])
        #expect(try change { _ = try group.find(["_id": ["$in": [1, 2]]]) } == [1, 0])
        #expect(try change { _ = try group.run(group.request(.count, ["query": ["a": 1]])) } == [0, 1])
        #expect(
            try change { _ = try group.run(group.request(.aggregate, ["pipeline": [["$match": ["a": 1]]]])) } == [0, 1])
        #expect(try change { _ = try group.run(group.request(.distinct, ["key": "a", "query": ["a": 1]])) } == [0, 1])
        #expect(try change { _ = try group.find([:]) } == [0, 0])
        #expect(try change { _ = try group.plan(["a": 1]) } == [0, 0])
    }

    @Test func countsOutliveAChangeOfTheCollection() throws {
        _ = try group.find(["a": 3])
        let before = try uses()
        try group.addIndex(.on(2, ["b": 1]))
        let after = try uses()
        #expect(before.allSatisfy { after[$0.key] == $0.value })
        #expect(after.count == before.count + 1)
    }

    @Test func anEqualityInAnExpressionIsFoundByAnIndex() throws {
        #expect(try group.plan(["$expr": ["$eq": ["$a", 3]]]).index == "a_1")
        #expect(
            try group.ids(["$expr": ["$and": [["$eq": [3, "$a"]], ["$gt": ["$_id", 5]]]]]).sorted() == [8, 13, 18])
        #expect(try group.plan(["$expr": ["$eq": ["$_id", 3]]]).stage == "IDHACK")
    }

    @Test func branchesBesideOtherConditionsAreFoundByIndexes() throws {
        let filter: Document = ["$and": [["$or": [["a": 1], ["a": 2]]], ["$or": [["a": 2], ["a": 3]]]]]
        #expect(try group.ids(filter).sorted() == [2, 7, 12, 17])
        #expect(try group.plan(filter).stage == "OR")
    }

    @Test func elementsOfElementsAreFoundWithAndWithoutAnIndex() throws {
        let nested = try TestGroup()
        try nested.start([.on(1, ["g": 1]), .on(2, ["g.0": 1]), .on(3, ["m.r": 1])])
        try nested.insert(["_id": 1, "g": [[1, 2], [3, 4]], "m": [["r": [[5, 6]]]]])
        for filter: Document in [
            ["g": ["$elemMatch": ["$elemMatch": ["$eq": 3]]]], ["g": ["$elemMatch": ["$elemMatch": ["$gt": 3]]]],
            ["g": ["$all": [["$elemMatch": ["$elemMatch": ["$in": [1]]]]]]], ["g.0": ["$elemMatch": ["$eq": 1]]],
            ["m": ["$elemMatch": ["r": ["$elemMatch": ["$elemMatch": ["$eq": 6]]]]]],
        ] {
            #expect(try nested.find(filter).count == 1, "\(filter)")
            #expect(try nested.find(filter, ["hint": ["$natural": 1]]).count == 1, "\(filter)")
        }
    }

    @Test func aShortSparseIndexFindsWhatExists() throws {
        let sparse = try TestGroup()
        try sparse.start([.on(1, ["s": 1], sparse: true)])
        for id in 0..<3_000 { try sparse.insert(id % 1_000 == 0 ? ["_id": Value(id), "s": 1] : ["_id": Value(id)]) }
        for filter: Document in [["s": ["$exists": true]], ["s": ["$ne": nil]]] {
            #expect(try sparse.plan(filter).index == "s_1", "\(filter)")
            #expect(try sparse.find(filter).count == 3, "\(filter)")
        }
        #expect(try sparse.plan(["s": ["$ne": 1]]).index == nil)
    }
}

extension DeferredReadTests {
    @Test func aReadThatNobodyWaitsForEnds() throws {
        let read = try deferred(group.request(.find, ["filter": ["pad": "none"]]))
        try #require(read.interruption).raise()
        do {
            _ = try conclude(read)
            Issue.record("the read was carried out")
        } catch GroupFailure.error(let error) {
            #expect(error.code == .interrupted)
        }
    }

    @Test func aCursorEndsWithTheReadOfItThatNobodyWaitsFor() throws {
        _ = try group.find(["_id": ["$lt": 50]])
        let first = try reply(evaluate(group.request(.find, ["filter": [:], "batchSize": 20])))
        let cursor = try #require(first.body["cursor"])
        let read = try deferred(group.request(.getMore, ["cursor": cursor, "batchSize": 300]))
        try #require(read.interruption).raise()
        #expect(throws: GroupFailure.self) { try conclude(read) }
        #expect(group.database.openCursorCount == 0)
    }
}
