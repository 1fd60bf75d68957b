import CairnBSON
import CairnBase
import CairnDatabase
import CairnProtocol
import CairnReplica
import CairnRouter
import Testing

/// Which moment transactions and cursors read, whatever leaders and clocks do.
@MainActor
@Suite struct SnapshotTests {
    private let cluster: TestCluster
    /// For each data group an `_id` that it owns.
    private var keys: [Int: Value] = [:]

    init() async throws {
        cluster = try TestCluster(groups: 3, routers: 2)
        for group in cluster.groups.values { group.replica.clusterLevel = .safeguards }
        for number in 0..<24 {
            var owner = 0
            cluster.onRequest = { if $0.operation == .insert { owner = Int($1.rawValue) } }
            try await cluster.ok(["insert": "c", "documents": [["_id": .int64(Int64(number)), "n": 0]]])
            keys[owner] = .int64(Int64(number))
        }
        cluster.onRequest = { _, _ in }
        try await cluster.tick()
    }

    private func add(in group: Int) async throws {
        try await cluster.ok(["update": "c", "updates": [["q": ["_id": keys[group]!], "u": ["$inc": ["n": 1]]]]])
    }

    /// What a transaction at the other router finds in a group, or its error's code.
    private func read(in group: Int, transaction number: Int64, isFirst: Bool = false) async throws -> Value? {
        var body: Document = ["find": "c", "filter": ["_id": keys[group]!], "autocommit": false]
        if isFirst { body.append("startTransaction", true) }
        let id = SessionStamp(sessionHigh: 1, sessionLow: 1, transactionNumber: number)
        let reply = try await cluster.run(body, session: id, router: 1)
        return reply["code"] ?? reply["cursor"]?.asDocument?["firstBatch"]?.asArray?[0]?.asDocument?["n"]
    }

    /// The next leader begins at the ceiling that a promise has left, seconds ahead of the clocks.
    private func changeLeader(of group: Int) async throws {
        _ = try await cluster.all("c")
        try cluster.group(group).loseOffice(losingEntries: false)
        try cluster.group(group).becomeLeader()
    }

    @Test func C19_aTransactionSeesWhatANewLeaderHasAcknowledgedAndNothingLater() async throws {
        try await changeLeader(of: 2)
        try await add(in: 2)
        #expect(try await read(in: 1, transaction: 1, isFirst: true) == 0)
        #expect(try await read(in: 2, transaction: 1) == 1)
        try await add(in: 2)
        #expect(try await read(in: 2, transaction: 1) == 1)
    }

    @Test func aLostGroupHoldsUpOneTransactionAndIsNeverReadStale() async throws {
        try await changeLeader(of: 2)
        try await add(in: 2)
        cluster.down = [GroupID(2)]
        #expect(try await read(in: 1, transaction: 1, isFirst: true) == 0)
        let began = cluster.clock.nanoseconds
        #expect(try await read(in: 1, transaction: 2, isFirst: true) == 0)
        #expect(try await read(in: 3, transaction: 2) == 0)
        #expect(cluster.clock.nanoseconds - began < 100_000_000)
        cluster.down = []
        #expect(try await read(in: 2, transaction: 2) == 246)
        #expect(try await read(in: 2, transaction: 3, isFirst: true) == 1)
    }

    @Test func A22_aTransactionDoesNotReadPastAGroupThatIsFarAhead() async throws {
        cluster.clock.wallOffsetMilliseconds = 45_000
        try await add(in: 2)
        cluster.clock.wallOffsetMilliseconds = 0
        #expect(try await read(in: 1, transaction: 1, isFirst: true) == 0)
        #expect(try await read(in: 2, transaction: 1) == .int32(ErrorCode.badValue.rawValue))
        #expect(try await read(in: 2, transaction: 2, isFirst: true) == 1)
    }

    @Test func A22_aScanThatCannotHaveOneMomentFails() async throws {
        cluster.clock.wallOffsetMilliseconds = 3_600_000
        try await add(in: 2)
        cluster.clock.wallOffsetMilliseconds = 0
        #expect(try await cluster.all("c").count == 24)
        // The group that is ahead is written to whenever it is asked.
        let group = cluster.group(2)
        let collection = try #require(group.replica.database.descriptors.first { $0.name == "c" })
        let change = GroupRequest(
            .update, collection: collection.id, epoch: collection.epoch,
            documents: [["q": ["_id": keys[2]!], "u": ["$inc": ["n": 1]]]])
        cluster.onRequest = { _, id in
            guard id == group.id else { return }
            group.replica.execute(change) { _ in }
            try? group.settle()
        }
        try await cluster.fails(.snapshotUnavailable, ["find": "c"])
    }

    @Test(arguments: ["count", "distinct"]) func aSummaryOfSeveralGroupsIsOfOneMoment(command: String) async throws {
        try await add(in: 3)
        // While the middle group is asked, the first gets a mark and then the last loses its own: there is always one.
        let changes = try [(1, 1), (3, -1)].map { (number, step) in
            let group = cluster.group(number)
            let collection = try #require(group.replica.database.descriptors.first { $0.name == "c" })
            let change: Document = ["q": ["_id": keys[number]!], "u": ["$inc": ["n": .int64(Int64(step))]]]
            return (
                group, GroupRequest(.update, collection: collection.id, epoch: collection.epoch, documents: [change])
            )
        }
        cluster.onRequest = { request, id in
            guard id == GroupID(2), request.operation == .count || request.operation == .distinct else { return }
            for (group, change) in changes {
                group.replica.execute(change) { _ in }
                try? group.settle()
            }
        }
        if command == "count" {
            #expect(try await cluster.ok(["count": "c", "query": ["n": 1]])["n"] == 1)
        } else {
            #expect(try await cluster.ok(["distinct": "c", "key": "n"])["values"] == [0, 1])
        }
        #expect(try await cluster.ok(["count": "c", "query": ["_id": keys[1]!, "n": 1]])["n"] == 1)
    }

    @Test func aJoinKeepsItsMomentForLongerThanTheHistory() async throws {
        try await cluster.ok(["insert": "other", "documents": [["_id": 1]]])
        let pipeline: Value = [["$unionWith": ["coll": "c", "pipeline": [["$match": ["n": ["$gt": 0]]]]]]]
        let reply = try await cluster.ok(["aggregate": "other", "pipeline": pipeline, "cursor": ["batchSize": 0]])
        for _ in 0..<20 {
            cluster.clock.advance(nanoseconds: 10_000_000_000)
            cluster.routers[0].tick()
            for group in 1...3 { try await add(in: group) }
            try await cluster.tick()
        }
        let id = try #require(reply["cursor"]?.asDocument?["id"])
        let rest = try await cluster.ok(["getMore": id, "collection": "other"])
        #expect(rest["cursor"]?.asDocument?["nextBatch"] == [["_id": 1]])
    }

    @Test func A16_aClockThatIsAheadAbandonsNoCopy() async throws {
        try await cluster.ok(["create": "whole", "placement": "single"])
        try await cluster.ok(["insert": "whole", "documents": [["_id": 1]]])
        var hasLooked = false
        cluster.delays = { [cluster] request, _ in
            guard request.operation == .changes, !exchange(&hasLooked, with: true) else { return nil }
            cluster.clock.wallOffsetMilliseconds = 20_000
            routerTask { await cluster.routers[1].upkeep.run() }
            return 100_000_000
        }
        try await cluster.ok(["shardCollection": "test.whole", "key": ["_id": "hashed"]], database: "admin")
        #expect(try await cluster.all("whole") == [["_id": 1]] && hasLooked)
    }

    @Test func theTimeLimitOfAQueryCountsOverAllItsBatchesAndNotBetweenThem() async throws {
        try await cluster.ok(["create": "whole", "placement": "single"])
        _ = try await cluster.insert("whole", (0..<200).map { ["_id": .int64(Int64($0))] })
        let first = try await cluster.ok(["find": "whole", "batchSize": 20, "maxTimeMS": 500])
        let id = try #require(first["cursor"]?.asDocument?["id"])
        let more: Document = ["getMore": id, "collection": "whole", "batchSize": 20]
        cluster.delays = { request, _ in request.operation == .getMore ? 300_000_000 : nil }
        cluster.clock.advance(nanoseconds: 60_000_000_000)
        try await cluster.ok(more)
        _ = try await cluster.run(more)
        #expect(try await cluster.run(more)["code"] == 50)
    }
}
