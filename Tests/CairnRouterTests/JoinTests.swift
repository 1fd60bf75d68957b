import CairnBSON
import CairnDatabase
import CairnRouter
import CairnTestSupport
import Testing

@MainActor @Suite("Joins of collections in one group")
struct JoinTests {
    let cluster: TestCluster

    init() throws {
        cluster = try TestCluster(groups: 6)
    }

    private static let join: [Value] = [
        ["$match": ["_id": ["$lt": 40]]],
        ["$lookup": ["from": "towns", "localField": "to", "foreignField": "code", "as": "town"]],
        ["$unwind": "$town"], ["$group": ["_id": "$town.name", "n": ["$sum": 1]]], ["$sort": ["_id": 1]],
    ]

    private func fill(_ placement: String) async throws {
        for name in ["roads", "towns"] {
            try await cluster.ok(["create": .string(BSONString(name)), "placement": .string(BSONString(placement))])
        }
        _ = try await cluster.insert("roads", (0..<60).map { ["_id": .int32($0), "to": .int32($0 % 7)] })
        _ = try await cluster.insert(
            "towns", (0..<5).map { ["_id": .int32($0), "code": .int32($0), "name": .string(BSONString("town \($0)"))] })
    }

    private func joined(_ pipeline: [Value] = join) async throws -> [Document] {
        try await cluster.ok(["aggregate": "roads", "pipeline": .array(BSONArray(pipeline)), "cursor": [:]])["cursor"]?
            .asDocument?["firstBatch"]?.asArray?.compactMap(\.asDocument) ?? []
    }

    private static let expected: [Document] = (0..<5).map { ["_id": .string(BSONString("town \($0)")), "n": 6] }

    @Test(arguments: ["single", "spread"])
    func giveTheSameWhereverTheyAre(placement: String) async throws {
        try await fill(placement)
        let before = cluster.requests[.aggregate, default: 0]
        #expect(try await joined() == Self.expected)
        // One question, and nothing but the result travels.
        if placement == "single" { #expect(cluster.requests[.aggregate, default: 0] == before + 1) }
        let whole = try await joined([
            ["$lookup": ["from": "towns", "localField": "to", "foreignField": "code", "as": "town"]],
            ["$match": ["town": ["$size": 0]]], ["$count": "n"],
        ])
        #expect(whole == [["n": 16]])
    }

    @Test func followACollectionThatWasMadeAnew() async throws {
        try await fill("single")
        #expect(try await joined() == Self.expected)
        try await cluster.ok(["drop": "towns"])
        #expect(try await joined().isEmpty)
        _ = try await cluster.insert("towns", [["_id": 1, "code": 3, "name": "town 3"]])
        #expect(try await joined() == [Self.expected[3]])
        try await cluster.ok(["createIndexes": "towns", "indexes": [["key": ["code": 1], "name": "code"]]])
        #expect(try await joined() == [Self.expected[3]])
    }

    @Test func everyKindOfJoinIsOneRequest() async throws {
        try await fill("single")
        let before = cluster.requests[.aggregate, default: 0]
        let found = try await joined([
            ["$match": ["_id": 3]],
            [
                "$lookup": [
                    "from": "towns", "let": ["to": "$to"],
                    "pipeline": [["$match": ["$expr": ["$eq": ["$code", "$$to"]]]]], "as": "town",
                ]
            ],
            [
                "$graphLookup": [
                    "from": "roads", "startWith": "$to", "connectFromField": "to", "connectToField": "_id",
                    "as": "way",
                ]
            ],
            ["$unionWith": "towns"], ["$count": "n"],
        ])
        #expect(found == [["n": 6]])
        #expect(cluster.requests[.aggregate, default: 0] == before + 1)
    }

    @Test(arguments: ["single", "spread"])
    func aJoinWithinAJoinIsAnswered(placement: String) async throws {
        try await fill(placement)
        let inner: Value = [["$unionWith": "roads"], ["$count": "n"]]
        let outer: [Value] = [
            ["$match": ["_id": 3]], ["$lookup": ["from": "towns", "pipeline": inner, "as": "all"]],
            ["$project": ["all": 1]], ["$unionWith": ["coll": "towns", "pipeline": inner]],
        ]
        #expect(try await joined(Array(outer.dropLast())) == [["_id": 3, "all": [["n": 65]]]])
        #expect(try await joined(outer).last == ["n": 65])
    }

    @Test func aCursorKeepsTheCollectionThatItHasYetToJoin() async throws {
        try await fill("single")
        let reply = try await cluster.ok([
            "aggregate": "roads", "pipeline": [["$unionWith": "towns"]], "cursor": ["batchSize": 1],
        ])
        try await cluster.ok(["drop": "towns"])
        let id = try #require(reply["cursor"]?.asDocument?["id"])
        let rest = try await cluster.ok(["getMore": id, "collection": "roads"])
        #expect(rest["cursor"]?.asDocument?["nextBatch"]?.asArray?.count == 64)
    }
}
