import CairnBSON
import CairnDatabase
import CairnTestSupport
import Testing

@testable import CairnRouter

/// Commands that take as long as there is much to read or to change.
@MainActor @Suite struct LongCommandTests {
    private func cluster(seed: UInt64 = 1) async throws -> TestCluster {
        let cluster = try TestCluster(groups: 3, seed: seed)
        let inserted = try await cluster.insert("c", (0..<900).map { ["_id": .int32($0), "n": 0] })
        #expect(inserted["n"] == 900)
        return cluster
    }

    @Test(
        arguments: [
            ["find": "c", "filter": ["n": 0]], ["count": "c", "query": ["n": 0]], ["distinct": "c", "key": "n"],
            ["aggregate": "c", "pipeline": [["$group": ["_id": "$n"]]], "cursor": [:]],
            ["update": "c", "updates": [["q": [:], "u": ["$inc": ["n": 1]], "multi": true]]],
            ["delete": "c", "deletes": [["q": ["n": 0], "limit": 0]]],
        ] as [Document])
    func whoSetsNoLimitWaitsForAsLongAsItTakes(command: Document) async throws {
        let cluster = try await cluster()
        cluster.delays = { request, _ in request.collection == .system ? nil : 3_600_000_000_000 }
        try await cluster.ok(command)
    }

    @Test(arguments: [(1_000, 900), (300_000, 6)])
    func F01_anOrderedInsertionAsksForLongIDsSomeAtATime(length: Int, count: Int) async throws {
        let cluster = try await cluster()
        let documents = (0..<count).map { ["_id": .text(String(repeating: "a", count: length) + "\($0)")] as Document }
        _ = try await cluster.insert("c", [documents[count - 3]])
        var longest = 0
        cluster.delays = { request, _ in
            if request.operation == .find { longest = max(longest, request.body.byteCount) }
            return nil
        }
        let reply = try await cluster.insert("c", documents)
        #expect(longest < 100_000)
        #expect(reply["n"]?.int64Exactly == Int64(count - 3) && reply["writeErrors"]?.asArray?.count == 1)
        #expect(try await cluster.ok(["count": "c"])["n"]?.int64Exactly == Int64(900 + count - 2))
    }

    /// Sent in parts, each of which takes its time.
    @Test(arguments: [(4_000, 200), (400, 2_500)] as [(Int32, UInt64)])
    func aBatchHasMoreTimeTheMoreStatementsItHas(count: Int32, milliseconds: UInt64) async throws {
        var options = RouterOptions()
        options.requestBytesMax = 1_000
        let cluster = try TestCluster(groups: 1, options: options)
        _ = try await cluster.insert("c", [["_id": -1]])
        var parts = 0
        cluster.delays = { request, _ in
            guard request.operation == .insert else { return nil }
            parts += 1
            return milliseconds * 1_000_000
        }
        let documents = Value.array(BSONArray((0..<count).map { ["_id": .int32($0), "n": 0] }))
        let reply = try await cluster.run(["insert": "c", "documents": documents])
        #expect(UInt64(parts) * milliseconds > 15_000)
        if count == 4_000 { #expect(reply["n"] == 4_000) } else { #expect(reply["code"] == 6, "\(reply)") }
    }

    @Test(arguments: [nil, 40_000] as [Int32?])
    func F02_aCrowdedGroupIsWaitedForAsLongAsTheCommandHasTime(limit: Int32?) async throws {
        let cluster = try await cluster()
        let began = cluster.clock.nanoseconds
        cluster.isCrowded = { _, group in group != .meta && cluster.clock.nanoseconds - began < 60_000_000_000 }
        var update: Document = ["update": "c", "updates": [["q": [:], "u": ["$inc": ["n": 1]], "multi": true]]]
        if let limit { update.append("maxTimeMS", .int32(limit)) }
        let reply = try await cluster.run(update)
        let seconds = (cluster.clock.nanoseconds - began) / 1_000_000_000
        #expect((reply["ok"] == 1.0) == (limit == nil), "\(reply)")
        #expect(limit == nil ? seconds == 60 : (39...40).contains(seconds))
    }

    @Test(arguments: [60, 3_600] as [UInt64]) func F09_aCursorWaitsForItsCrowdedReplica(seconds: UInt64) async throws {
        let cluster = try TestCluster(groups: 1)
        #expect(try await cluster.insert("c", (0..<900).map { ["_id": .int32($0)] })["n"] == 900)
        let first = try #require(try await cluster.ok(["find": "c", "batchSize": 2])["cursor"]?.asDocument)
        let more: Document = ["getMore": try #require(first["id"]), "collection": "c"]
        let end = cluster.clock.nanoseconds + seconds * 1_000_000_000
        cluster.isCrowded = { request, _ in request.operation == .getMore && cluster.clock.nanoseconds < end }
        if seconds < 600 {
            #expect(try await cluster.ok(more)["cursor"]?.asDocument?["nextBatch"]?.asArray?.count == 898)
            #expect(cluster.clock.nanoseconds >= end)
        } else {
            try await cluster.fails(.hostUnreachable, more)
        }
    }

    @Test func F08_aTailableCursorHasTheTimeOfItsCommand() async throws {
        let cluster = try TestCluster(groups: 1)
        try await cluster.ok(["create": "c", "capped": true, "size": 4_096])
        #expect(try await cluster.insert("c", [["_id": 1]])["n"] == 1)
        let find: Document = ["find": "c", "tailable": true, "awaitData": true]
        let id = try #require(try await cluster.ok(find)["cursor"]?.asDocument?["id"])
        #expect(try await cluster.insert("c", [["_id": 2]])["n"] == 1)
        let began = cluster.clock.nanoseconds
        cluster.isCrowded = { _, group in group != .meta && cluster.clock.nanoseconds - began < 60_000_000_000 }
        #expect(try await cluster.run(find.appending("maxTimeMS", 500))["ok"] == 0.0)
        #expect(cluster.clock.nanoseconds - began < 1_000_000_000)
        let more: Document = ["getMore": id, "collection": "c", "maxTimeMS": 500]
        #expect(try await cluster.ok(more)["cursor"]?.asDocument?["nextBatch"] == [["_id": 2]])
        try cluster.group(1).loseOffice(losingEntries: false)
        try await cluster.fails(.hostUnreachable, more)
    }

    @Test func F04_aStepOfAnIndexBuildHasTheTimeOfTheLargestDocument() async throws {
        let cluster = try await cluster()
        let end = cluster.clock.nanoseconds + 30_000_000_000
        cluster.isCrowded = { request, _ in request.operation == .buildIndex && cluster.clock.nanoseconds < end }
        try await cluster.ok(["createIndexes": "c", "indexes": [["key": ["n": 1], "name": "n_1"]]])
        #expect(cluster.clock.nanoseconds >= end)
    }

    @Test func aGroupThatIsGivenUpIsNamedWithWhatItsNodesSaid() async throws {
        let cluster = try await cluster()
        try cluster.group(2).loseOffice(losingEntries: false)
        #expect(
            try await cluster.fails(.hostUnreachable, ["find": "c"])["errmsg"]
                == "group 2 has no leader that could be found (asked for group 2: node 1: knows of no leader)")
    }

    @Test func F02_aGroupThatStaysCrowdedIsGivenUpAfterTenMinutes() async throws {
        let cluster = try await cluster()
        let began = cluster.clock.nanoseconds
        cluster.isCrowded = { _, group in group != .meta && cluster.clock.nanoseconds - began < 3_600_000_000_000 }
        try await cluster.fails(
            .hostUnreachable, ["update": "c", "updates": [["q": [:], "u": ["$inc": ["n": 1]], "multi": true]]])
        #expect((cluster.clock.nanoseconds - began) / 1_000_000_000 == 600)
    }

    @Test func aGroupThatDoesNotAnswerIsGivenUpAllTheSame() async throws {
        let cluster = try await cluster()
        try cluster.group(2).loseOffice(losingEntries: false)
        let began = cluster.clock.nanoseconds
        try await cluster.fails(.hostUnreachable, ["find": "c"])
        try await cluster.fails(
            .hostUnreachable, ["update": "c", "updates": [["q": [:], "u": ["$inc": ["n": 1]], "multi": true]]])
        #expect(cluster.clock.nanoseconds - began < 40_000_000_000)
    }

    @Test(arguments: UInt64(1)...6)
    func C11_aChangeOfManyHappensOnceThoughLeadersAreLost(seed: UInt64) async throws {
        var random = SeededGenerator(seed: seed)
        let cluster = try await cluster(seed: seed)
        for round in 1...4 {
            for number in 1...3 where random.oneIn(2) {
                let group = cluster.group(number)
                group.commitsLeft = Int(random.next() % 16)
                let isLosing = random.oneIn(2)
                // Time passes once nothing moves any more.
                cluster.clock.schedule(afterNanoseconds: 1_000_000_000) {
                    try! group.loseOffice(losingEntries: isLosing)
                    group.commitsLeft = .max
                    try! group.becomeLeader()
                }
            }
            let reply = try await cluster.ok([
                "update": "c", "updates": [["q": ["n": ["$lt": 100]], "u": ["$inc": ["n": 1]], "multi": true]],
            ])
            #expect(reply["n"] == 900 && reply["nModified"] == 900, "seed \(seed), round \(round): \(reply)")
            let values = try await cluster.ok(["distinct": "c", "key": "n"])["values"]
            #expect(values == [.int32(Int32(round))], "seed \(seed), round \(round)")
        }
    }
}
