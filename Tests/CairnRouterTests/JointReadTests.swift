import CairnBSON
import CairnBase
import CairnDatabase
import CairnProtocol
import CairnRaft
import CairnReplication
import CairnRouter
import CairnTestSupport
import Testing

@MainActor @Suite("Short reads of several groups by one node")
struct JointReadTests {
    let cluster: TestCluster
    /// Asks the groups one by one.
    let scattering: Int
    let observed = Observed()

    /// What reached the node.
    final class Observed {
        var joint = 0
        var closed = 0
    }

    init() throws {
        cluster = try TestCluster(groups: 6)
        var options = RouterOptions()
        options.readsJointly = false
        scattering = cluster.addRouter(options)
        let observed = observed
        cluster.onRequest = { request, _ in
            if !request.groups.isEmpty { observed.joint += 1 }
            if request.operation == .closeVersion { observed.closed += 1 }
        }
    }

    private func fill(_ count: Int32 = 400) async throws {
        let documents = (0..<count).map { id -> Document in
            [
                "_id": .int32(id), "a": .int32(id % 7), "b": .int32(id * 37 % 101), "c": .int32(id),
                // So that documents of one group only have an array there.
                "list": id == 5 ? [1, 2, 3] : .int32(id % 4), "text": .string(BSONString("text \(id % 50)")),
            ]
        }
        #expect(try await cluster.insert("things", documents)["n"] == .int32(count))
    }

    private func index(_ keys: [(String, Document)]) async throws {
        for (name, key) in keys {
            try await cluster.ok([
                "createIndexes": "things", "indexes": [["key": .document(key), "name": .string(BSONString(name))]],
            ])
        }
    }

    private static let finds: [(filter: Document, more: Document)] = [
        (["a": 3], ["sort": ["_id": 1]]),
        (["a": 3], ["sort": ["b": 1]]),
        (["a": ["$gte": 2, "$lt": 5]], ["sort": ["a": 1, "b": 1], "limit": 40]),
        (["a": ["$gte": 2, "$lt": 5]], ["sort": ["a": -1, "b": -1], "limit": 40, "skip": 11]),
        (["a": ["$in": [1, 4, 6]]], ["sort": ["b": 1, "_id": 1], "limit": 25]),
        (["a": ["$in": [1, 4, 6]], "b": ["$gt": 50]], ["sort": ["b": -1], "limit": 25]),
        (["$or": [["a": 2], ["b": 17]]], ["sort": ["c": 1]]),
        (["$or": [["a": 2], ["b": 17]]], ["sort": ["a": 1, "_id": 1], "projection": ["a": 1, "_id": 0]]),
        (["list": 2], ["sort": ["_id": 1]]),
        (["list": ["$gte": 2]], ["sort": ["list": 1, "_id": 1], "limit": 30]),
        (["a": 3], ["sort": ["a": 1, "b": 1], "projection": ["a": 1, "b": 1, "_id": 0]]),
        (["_id": ["$gte": 100, "$lt": 130]], ["sort": ["_id": -1]]),
        (["_id": ["$in": [3, 77, 250, 9_999]]], ["sort": ["_id": 1]]),
        (["text": ["$regex": "^text 1"]], ["sort": ["text": 1, "c": -1], "limit": 17]),
        ([:], ["sort": ["a": 1], "skip": 20, "limit": 20]),
        (["a": 99], ["sort": ["a": 1]]),
    ]

    @Test func giveTheSameDocumentsInTheSameOrderAsTheGroups() async throws {
        try await fill()
        let steps: [[(String, Document)]] = [
            [], [("b", ["b": 1])], [("ab", ["a": 1, "b": 1]), ("list", ["list": 1])], [("text", ["text": 1, "c": -1])],
        ]
        for step in steps {
            try await index(step)
            for (filter, more) in Self.finds {
                let before = observed.joint
                let together = try await cluster.all("things", filter: filter, with: more)
                #expect(observed.joint == before + 1, "\(filter) \(more) is not read jointly")
                let apart = try await cluster.all("things", filter: filter, with: more, router: scattering)
                #expect(together == apart, "\(filter) \(more) with \(step.map(\.0))")
            }
        }
    }

    @Test func F08_readsThatComeTogetherShareOneRound() async throws {
        try await fill(6)
        let find = ClientCommand(
            name: "find", database: "test", body: ["find": "things", "sort": ["c": -1], "limit": 1], sequences: [],
            session: nil)
        for reply in try await cluster.runTogether(Array(repeating: find, count: 120)) {
            #expect(reply["cursor"]?.asDocument?["firstBatch"]?.asArray?.map { $0.asDocument?["c"] } == [.int32(5)])
        }
        #expect(observed.joint == 120 && observed.closed == 6)
    }

    @Test func findWhatAnIndexWithArraysInOneGroupHides() async throws {
        try await fill(60)
        try await index([("list", ["list": 1])])
        // Only the group of document 5 has entries of an array: a range that both ends bound must not be cut by both there.
        let found = try await cluster.all("things", filter: ["list": ["$gt": 2, "$lt": 2]])
        #expect(found.map { $0["_id"] } == [5])
        #expect(try await cluster.all("things", filter: ["_id": ["$gt": 4, "$lt": 6], "list": 3]).count == 1)
    }

    @Test func joinsAndPipelinesGiveWhatTheGroupsGive() async throws {
        try await fill()
        _ = try await cluster.insert(
            "names", (0..<7).map { ["_id": .int32($0), "name": .string(BSONString("name \($0)"))] })
        let pipelines: [[Value]] = [
            [
                ["$match": ["b": ["$lt": 20]]], ["$sort": ["b": 1, "_id": 1]], ["$limit": 10],
                ["$lookup": ["from": "names", "localField": "a", "foreignField": "_id", "as": "who"]],
            ],
            [
                ["$match": ["b": ["$lt": 20]]],
                ["$lookup": ["from": "names", "localField": "a", "foreignField": "_id", "as": "who"]],
                ["$unwind": "$who"], ["$group": ["_id": "$who.name", "n": ["$sum": 1]]], ["$sort": ["_id": 1]],
            ],
            [["$match": ["a": 2]], ["$group": ["_id": .null, "sum": ["$sum": "$b"], "mean": ["$avg": "$c"]]]],
            [["$match": ["a": 2]], ["$count": "n"]],
            [["$match": ["c": 9]], ["$unionWith": ["coll": "names", "pipeline": [["$sort": ["_id": -1]]]]]],
        ]
        for pipeline in pipelines {
            let body: Document = ["aggregate": "things", "pipeline": .array(BSONArray(pipeline)), "cursor": [:]]
            let before = observed.joint
            let together = try await cluster.drain(body)
            #expect(observed.joint == before + 1, "\(pipeline) is not read jointly")
            #expect(!together.isEmpty)
            #expect(try await cluster.drain(body, router: scattering) == together, "\(pipeline)")
        }
    }

    @Test func seeWhatWasAcknowledgedBefore() async throws {
        try await index([("a", ["a": 1])])
        for id in 0..<50 as Range<Int32> {
            _ = try await cluster.insert("things", [["_id": .int32(id), "a": 1]])
            #expect(try await cluster.all("things", filter: ["a": 1]).count == Int(id) + 1)
        }
        #expect(observed.joint == 50)
    }

    /// In time for the node to wait, and too late.
    @Test(arguments: [20, 300] as [UInt64])
    func seeAWriteThatIsOnItsWayWhenTheyBegin(milliseconds: UInt64) async throws {
        try await fill(60)
        let groups = (1...6).map { cluster.group($0) }
        for group in groups { group.commits = false }
        let clock = cluster.clock
        cluster.onRequest = { [observed] request, _ in
            if !request.groups.isEmpty { observed.joint += 1 }
            guard request.operation == .insert else { return }
            clock.schedule(afterNanoseconds: milliseconds * 1_000_000) { for group in groups { group.commits = true } }
        }
        let insert = ClientCommand(
            name: "insert", database: "test", body: ["insert": "things"],
            sequences: [("documents", [["_id": 1_000, "a": 3]])])
        let find = ClientCommand(name: "find", database: "test", body: ["find": "things", "filter": ["a": 3]])
        let replies = try await cluster.runTogether([insert, find])
        #expect(replies[0]["n"] == 1)
        let found = replies[1]["cursor"]?.asDocument?["firstBatch"]?.asArray?.map { $0.asDocument?["_id"] }
        #expect(found?.count == 10 && found?.contains(1_000) == true)
        #expect(observed.joint == 1)
    }

    @Test func thatComeTogetherCloseAVersionTogether() async throws {
        try await fill(60)
        _ = try await cluster.all("things", filter: ["a": 3])
        let before = observed.closed
        let find = ClientCommand(name: "find", database: "test", body: ["find": "things", "filter": ["a": 3]])
        let replies = try await cluster.runTogether(Array(repeating: find, count: 20))
        #expect(replies.allSatisfy { $0["cursor"]?.asDocument?["firstBatch"]?.asArray?.count == 9 })
        // The first may be on its way by the time that the others come.
        #expect(observed.closed <= before + 2 * 6)
    }

    @Test func F08_ofAnotherCollectionDoNotWaitForAHerd() async throws {
        try await fill(60)
        _ = try await cluster.insert("others", [["_id": 1, "a": 3]])
        var seen: [GroupRequest] = []
        cluster.onRequest = { request, _ in if !request.groups.isEmpty { seen.append(request) } }
        for name in ["things", "others"] { _ = try await cluster.all(name, filter: ["a": 3]) }
        try #require(seen.count == 2)

        cluster.clock.nanosecondsOfReading = 20_000
        var answered: [Int?] = []
        for request in Array(repeating: seen[0], count: 300) + [seen[1]] {
            cluster.call(request, to: GroupID(1), at: NodeID(rawValue: 1), deadline: .max) {
                answered.append(try? $0.get().documents.count)
            }
        }
        // It is the last of its collection.
        _ = try await cluster.all("things", filter: ["a": 3])
        #expect(answered.count { $0 == 9 } == 300)
        #expect(try #require(answered.firstIndex(of: 1)) < 50)
    }

    @Test func areLeftToTheGroupsForAWhileWhenAGroupDoesNotAnswer() async throws {
        try await fill(60)
        cluster.losesRequest = { request, group in request.operation == .closeVersion && group.rawValue == 3 }
        for _ in 0..<5 {
            #expect(try await cluster.all("things", filter: ["a": 3]).count == 9)
            #expect(observed.joint == 1)
        }
        cluster.losesRequest = { _, _ in false }
        cluster.clock.advance(nanoseconds: 1_100_000_000)
        #expect(try await cluster.all("things", filter: ["a": 3]).count == 9)
        #expect(observed.joint == 2)
    }

    @Test func giveAllThatTheyHaveGrouped() async throws {
        try await fill(1_500)
        let before = cluster.requests[.aggregate, default: 0]
        let groups = try await cluster.drain([
            "aggregate": "things", "pipeline": [["$group": ["_id": "$c"]]], "cursor": [:],
        ])
        #expect(Set(groups).count == 1_500)
        #expect(cluster.requests[.aggregate, default: 0] == before + 1)
    }

    @Test func areLeftToTheGroupsWhenTheyAreLong() async throws {
        try await fill(1_500)
        let found = try await cluster.all("things", filter: ["c": ["$gte": 0]], with: ["sort": ["_id": 1]])
        #expect(found.map { $0["_id"] } == (0..<1_500).map { .int32($0) })
        #expect(observed.joint == 1)
        #expect(try await cluster.all("things", filter: ["b": 17]).count == 14)
        #expect(observed.joint == 2)
    }

    @Test func ofMoreGroupsThanThereAreAskNobody() throws {
        let request = GroupRequest(.find, collection: .system, groups: (1...1_000_000).map { GroupID($0) })
        var refused = false
        cluster.call(request, to: GroupID(1), at: NodeID(rawValue: 1), deadline: .max) { result in
            if case .failure(.unavailable) = result { refused = true }
        }
        while !refused, cluster.clock.advanceToNextTimer() {}
        #expect(refused)
        #expect(observed.closed == 0)
    }

    @Test func answerWithTheQuerysOwnErrors() async throws {
        try await fill(60)
        let body: Document = [
            "find": "things", "filter": ["$expr": ["$gt": [["$divide": [1, ["$subtract": ["$a", "$a"]]]], 0]]],
        ]
        let reply = try await cluster.fails(.badValue, body)
        #expect(observed.joint == 1)
        #expect(try await cluster.run(body, router: scattering)["errmsg"] == reply["errmsg"])
    }
}
