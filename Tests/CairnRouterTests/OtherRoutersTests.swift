import CairnBSON
import CairnBase
import CairnDatabase
import CairnProtocol
import CairnReplica
import CairnRouter
import Testing

/// What one router does to the catalog holds at the others, and a group that is lost concerns only its own streams.
@MainActor @Suite struct OtherRoutersTests {
    private let cluster: TestCluster

    init() async throws {
        var options = RouterOptions()
        (options.shardAtBytes, options.sharedChangeBytes) = (.max, 1 << 10)
        cluster = try TestCluster(groups: 3, routers: 2, options: options)
        for group in cluster.groups.values { group.replica.clusterLevel = .safeguards }
        _ = try await cluster.runTogether([]) { [cluster] in
            for (_, group) in cluster.groups.sorted(by: { $0.key < $1.key }) { group.replica.tick() }
        }
        _ = try await cluster.insert("c", (0..<30).map { ["_id": .int32($0)] })
    }

    private func shardElsewhere() async throws {
        try await cluster.ok(["shardCollection": "test.c", "key": ["_id": "hashed"]], database: "admin", router: 1)
    }

    @Test func C22_sizesAreThoseOfTheCollectionThatHasTheName() async throws {
        try await shardElsewhere()
        let sizes = try await cluster.ok(["collStats": "c"])
        #expect(sizes["sharded"] == true && sizes["count"] == 30, "\(sizes)")
        try await cluster.ok(["renameCollection": "test.c", "to": "test.d"], database: "admin", router: 1)
        #expect(try await cluster.ok(["collStats": "c"])["count"] == 0)
    }

    @Test(arguments: 0..<4 as Range<Int32>)
    func C22_theFirstTransactionAfterAChangeCommits(id: Int32) async throws {
        let write: Document = [
            "update": "c", "updates": [["q": ["_id": .int32(id)], "u": ["$set": ["n": 1]]]], "startTransaction": true,
            "autocommit": false,
        ]
        func transact(_ number: Int64) async throws -> Value? {
            let stamp = SessionStamp(sessionHigh: 1, sessionLow: 2, transactionNumber: number)
            let reply = try await cluster.ok(write, session: stamp)
            try await cluster.ok(["commitTransaction": 1, "autocommit": false], database: "admin", session: stamp)
            return reply["n"]
        }
        try await shardElsewhere()
        #expect(try await transact(1) == 1)
        try await cluster.ok(["drop": "c"], router: 1)
        #expect(try await transact(2) == 0)
    }

    @Test func ofTwoNewDatabasesThatDifferInCaseOneIsMade() async throws {
        let creations = ["Shop", "shop"].map { ClientCommand(name: "create", database: $0, body: ["create": "c"]) }
        let replies = try await cluster.runTogether(creations, routers: [0, 1])
        #expect(replies.count { $0["ok"] == 1 } == 1 && replies.count { $0["code"] == 13_297 } == 1, "\(replies)")
        for name in ["Shop", "shop"] { try await cluster.ok(["dropDatabase": 1], database: name) }
        try await cluster.ok(["create": "c"], database: "SHOP")
    }

    @Test func C28_aLostGroupEndsOnlyItsOwnStreams() async throws {
        func open(_ name: Value) async throws -> Document {
            let reply = try await cluster.ok(["aggregate": name, "pipeline": [["$changeStream": [:]]], "cursor": [:]])
            let id = try #require(reply["cursor"]?.asDocument?["id"])
            return ["getMore": id, "collection": name, "maxTimeMS": 60_000]
        }
        try await cluster.ok(["create": "all", "placement": "spread"])
        let (healthy, doomed) = (try await open("c"), try await open("all"))
        let lost = try #require(
            (1...3).first { !cluster.group($0).replica.database.descriptors.contains { $0.name == "c" } })
        cluster.down = [GroupID(UInt32(lost))]
        cluster.routers[0].tick()
        // More than the router keeps, so that the stream has to catch up by itself.
        _ = try await cluster.insert("c", (100..<140).map { ["_id": .int32($0)] })
        try await cluster.fails(.hostUnreachable, doomed)
        let batch = try await cluster.ok(healthy)["cursor"]?.asDocument?["nextBatch"]?.asArray
        #expect(batch?.count == 40)
    }

    @Test(arguments: [1, 12])
    func aRetriedInsertWithoutIDsIsStoredOnce(count: Int) async throws {
        let cluster = try TestCluster(groups: 3, routers: 2)
        let documents = (0..<count).map { ["n": .int64(Int64($0))] as Document }
        for number: Int64 in 1...6 {
            let session = SessionStamp(sessionHigh: 1, sessionLow: 2, transactionNumber: number)
            for router in [0, 1, 0] {
                try await cluster.ok(
                    ["insert": "c"], sequences: [("documents", documents)], session: session, router: router)
            }
        }
        #expect(try await cluster.all("c").count == 6 * count)
    }
}
