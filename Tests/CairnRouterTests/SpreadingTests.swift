import CairnBSON
import CairnBase
import CairnDatabase
import CairnProtocol
import CairnReplication
import CairnRouter
import CairnTestSupport
import Testing

/// Collections that begin whole in one group, and how they come to be in all.
@MainActor @Suite("Collections that are spread")
struct SpreadingTests {
    @Test func aNewCollectionIsWholeInTheGroupOfItsDatabaseUntilItIsSharded() async throws {
        let cluster = try await TestCluster.withUsers(2_000, for: .sharded)
        try await cluster.ok(["collMod": "users", "validator": ["mail": ["$exists": true]]])
        try await cluster.ok(["createIndexes": "users", "indexes": [["key": ["n": 1], "name": "n_1"]]])
        _ = try await cluster.insert("others", [["_id": 1]])
        #expect(cluster.placement() == (1, false) && cluster.placement("others") == (1, false))
        let groups = (1...6).filter { number in
            cluster.group(number).replica.database.descriptors.contains { $0.groups.contains(GroupID(UInt32(number))) }
        }
        #expect(groups.count == 1, "\(groups)")
        let before = try await cluster.listed()
        let shard = CopyCause.sharded.command!.body
        try await cluster.ok(shard, database: "admin")
        #expect(cluster.placement() == (6, false))
        #expect(try await cluster.listed() == before)
        let found = try await cluster.all("users", with: ["sort": ["_id": 1]], router: 1)
        #expect(found.map { $0["mail"] } == (0..<2_000).map { .int32($0) })
        #expect(try await cluster.ok(["validate": "users"])["valid"] == true)
        // Again, and of one that is not there.
        try await cluster.ok(shard, database: "admin")
        try await cluster.ok(["shardCollection": "test.new", "key": ["_id": 1]], database: "admin")
        _ = try await cluster.insert("new", (0..<100).map { ["_id": .int32($0)] })
        #expect(cluster.placement("new").groups == 6)
    }

    @Test func aRouterThatKnowsTheFormerPlacementAggregatesOverTheNewOne() async throws {
        let cluster = try await TestCluster.withUsers(2_000, for: .sharded)
        let pipeline: Value = [["$match": ["mail": ["$in": [1, 2, 3, 1_999, 2_000]]]], ["$count": "n"]]
        let command: Document = ["aggregate": "users", "pipeline": pipeline, "cursor": [:]]
        func counted() async throws -> Value? {
            try await cluster.ok(command, router: 1)["cursor"]?.asDocument?["firstBatch"]
        }
        #expect(try await counted() == [["n": 4]])
        try await cluster.ok(CopyCause.sharded.command!.body, database: "admin")
        #expect(try await counted() == [["n": 4]])
        try await cluster.ok(["drop": "users"])
        #expect(try await counted() == [])
    }

    @Test func whatOneGroupHasToKeepIsNotSharded() async throws {
        let cluster = try await TestCluster.withUsers(10, for: .sharded)
        let shard = CopyCause.sharded.command!.body
        try await cluster.fails(
            .commandNotSupported, ["shardCollection": "test.users", "key": ["n": 1]], database: "admin")
        try await cluster.fails(.unauthorized, shard)
        try await cluster.ok(CopyCause.uniqueIndex.command!.body)
        try await cluster.fails(.invalidOptions, shard, database: "admin")
        #expect(cluster.placement() == (1, false))
        try await cluster.ok(["dropIndexes": "users", "index": "mail_1"])
        try await cluster.ok(shard, database: "admin")
        #expect(cluster.placement() == (6, false))
    }

    @Test(arguments: [.sharded, .outgrown] as [CopyCause])
    func C25_cursorsGoOnWhileTheirCollectionIsSpread(cause: CopyCause) async throws {
        let cluster = try await TestCluster.withUsers(3_000, for: cause)
        let reply = try await cluster.ok(["find": "users", "batchSize": 10])
        let id = try #require(reply["cursor"]?.asDocument?["id"])
        #expect(try await cluster.replace(cause).0["ok"] == 1)
        try await cluster.ok(["delete": "users", "deletes": [["q": [:], "limit": 0]]])
        var count = 10
        var next = id
        while next != .int64(0) {
            let more = try await cluster.ok(["getMore": id, "collection": "users", "batchSize": 500])
            count += more["cursor"]?.asDocument?["nextBatch"]?.asArray?.count ?? 0
            next = more["cursor"]?.asDocument?["id"] ?? .int64(0)
        }
        #expect(count == 3_000)
        // What was kept for them goes, once there can be none.
        func copies() -> Int {
            (1...6).reduce(0) { sum, number in
                sum + cluster.group(number).replica.database.descriptors.count { $0.name == "users" }
            }
        }
        #expect(copies() == 7)
        try await cluster.resumeCatalogWork()
        #expect(copies() == 7)
        cluster.clock.advance(nanoseconds: 12 * 60_000_000_000)
        try await cluster.resumeCatalogWork()
        #expect(copies() == 6)
        #expect(try await cluster.ok(["count": "users"])["n"] == 0)
    }

    /// Several times as many as a group changes at once.
    @Test(arguments: 0..<4 as Range<UInt64>)
    func aCollectionIsNotSpreadInTheMiddleOfAChangeOfAllDocuments(seed: UInt64) async throws {
        let cluster = try await TestCluster.withUsers(5_000, for: .outgrown, seed: seed)
        var random = SeededGenerator(seed: seed)
        cluster.delays = { _, _ in random.next() % 2 == 0 ? random.next() % 20_000_000 : nil }
        let change = ClientCommand(test: [
            "update": "users", "updates": [["q": [:], "u": ["$inc": ["n": 1]], "multi": true]],
        ])
        let (outcome, replies) = try await cluster.replace(.outgrown, while: [change, change, change])
        #expect(outcome["ok"] == 1, "\(outcome)")
        #expect(replies.allSatisfy { $0["n"] == 5_000 && $0["writeErrors"] == nil }, "\(replies)")
        #expect(cluster.placement() == (6, false))
        #expect(try await cluster.ok(["count": "users", "query": ["n": 3]])["n"] == 5_000)
    }

    /// The seal is late, so that the quiet has run out, and comes when the first part of the change is done.
    @Test func aChangeOfAllDocumentsThatBeginsJustBeforeTheSealIsNotCutShort() async throws {
        let cluster = try await TestCluster.withUsers(5_000, for: .sharded)
        try await cluster.ok(["count": "users"], router: 1)
        let change = ClientCommand(test: [
            "update": "users", "updates": [["q": [:], "u": ["$inc": ["n": 1]], "multi": true]],
        ])
        func isSeal(_ request: GroupRequest) -> Bool {
            request.operation == .installDescriptor && InstallBody(request.body).yields
        }
        var changing: Task<Void, Never>?
        var (reply, seals) = (Document(), 0)
        cluster.delays = { request, group in
            guard seals == 0, group != .meta else { return nil }
            if request.operation == .update { return 11_000_000_000 }
            guard isSeal(request), changing == nil else { return nil }
            changing = routerTask { reply = await cluster.routers[1].run(change) }
            return 12_000_000_000
        }
        cluster.onRequest = { request, group in
            if isSeal(request) { seals += 1 }
            if isSeal(request) || (request.operation == .update && group != .meta) {
                cluster.groups[group]?.commits = seals > 0
            }
        }
        var outcome = Document()
        _ = try await cluster.runTogether([]) {
            outcome = await cluster.spread(.sharded)
            await changing?.value
        }
        #expect(outcome["ok"] == 1, "\(outcome)")
        #expect(reply["n"] == 5_000 && reply["writeErrors"] == nil, "\(reply)")
        #expect(seals == 2)
        #expect(cluster.placement() == (6, false))
        #expect(try await cluster.ok(["count": "users", "query": ["n": 1]])["n"] == 5_000)
    }

    /// There is no gap between the changes, and each writes more than is copied meanwhile.
    @Test(arguments: [.sharded, .outgrown] as [CopyCause], 0..<2 as Range<UInt64>)
    func aCollectionIsSpreadAtTheFirstTryWhileClientsChangeAllOfItAgainAndAgain(
        cause: CopyCause, seed: UInt64
    ) async throws {
        let cluster = try await TestCluster.withUsers(1_200, for: cause, seed: seed)
        var random = SeededGenerator(seed: seed)
        cluster.delays = { request, _ in
            request.operation == .changes ? 5_000_000 : random.next() % 2 == 0 ? random.next() % 5_000_000 : nil
        }
        var isSpread = false
        var changes: Int32 = 0
        func changeAll(_ router: Router) async {
            while !isSpread {
                let update: Document = ["q": [:], "u": ["$inc": ["n": 1]], "multi": true]
                let reply = await router.run(ClientCommand(test: ["update": "users", "updates": [.document(update)]]))
                #expect(reply["n"] == 1_200 && reply["writeErrors"] == nil, "\(reply)")
                changes += 1
            }
        }
        var outcome = Document()
        _ = try await cluster.runTogether([]) {
            let clients = cluster.routers.map { router in routerTask { await changeAll(router) } }
            outcome = await cluster.spread(cause)
            isSpread = true
            for client in clients { await client.value }
        }
        #expect(outcome["ok"] == 1, "\(outcome)")
        #expect(cluster.placement() == (6, false) && changes >= 4, "\(changes) changes")
        #expect(try await cluster.ok(["count": "users", "query": ["n": .int32(changes)]])["n"] == 1_200)
    }

    /// A long `_id` is shortened in its key.
    @Test func F12_aDocumentThatHasChangedIsDeletedFromTheCopyInItsOwnGroupOnly() async throws {
        let cluster = try await TestCluster.withUsers(3_000, for: .sharded)
        let long = (0..<20).map { Value.text(String(repeating: "x", count: 5_000) + "\($0)") }
        _ = try await cluster.insert("users", (long + [1.5, ["a": 1], .null]).map { ["_id": $0, "n": 0] })
        var (isReading, keys) = (false, 0)
        cluster.onRequest = { request, _ in
            if request.operation == .changes { isReading = true }
            if request.operation == .adopt, request.body["share"] == "keys" { keys += request.documents.count }
        }
        cluster.delays = { request, _ in request.operation == .changes ? 1_000_000_000 : nil }
        let change = ClientCommand(test: [
            "update": "users", "updates": [["q": [:], "u": ["$inc": ["n": 1]], "multi": true]],
        ])
        let replies = try await cluster.runTogether([try #require(CopyCause.sharded.command)]) {
            while !isReading { await Task.yield() }
            #expect(await cluster.routers[1].run(change)["n"] == 3_023)
        }
        #expect(replies[0]["ok"] == 1 && cluster.placement() == (6, false), "\(replies)")
        #expect(keys == 3_023)
        #expect(try await cluster.ok(["count": "users", "query": ["n": 1]])["n"] == 3_023)
    }

    @Test func aChangeOfTheCatalogGoesBeforeACollectionIsSpread() async throws {
        let cluster = try await TestCluster.withUsers(3_000, for: .outgrown)
        cluster.delays = { request, _ in request.operation == .changes ? 1_000_000_000 : nil }
        let change = ClientCommand(test: ["collMod": "users", "validator": ["mail": ["$exists": true]]])
        let began = cluster.clock.nanoseconds
        var took: UInt64 = 0
        let (outcome, replies) = try await cluster.replace(.outgrown, while: [change])
        took = cluster.clock.nanoseconds - began
        #expect(outcome["code"] == 117 && replies[0]["ok"] == 1, "\(outcome), \(replies)")
        #expect(took < 15_000_000_000)
        #expect(cluster.placement() == (1, false))
        cluster.delays = { _, _ in nil }
        #expect(try await cluster.replace(.outgrown).0["ok"] == 1)
        #expect(cluster.placement() == (6, false))
        #expect(try await cluster.listed()[0]["options"]?.asDocument?["validator"] != nil)
    }

    @Test func anIndexThatIsBeingBuiltIsWholeInTheCopy() async throws {
        let cluster = try await TestCluster.withUsers(3_000, for: .outgrown)
        // Each step takes longer than the copy.
        cluster.delays = { request, _ in request.operation == .buildIndex ? 12_000_000_000 : nil }
        let index: Document = ["createIndexes": "users", "indexes": [["key": ["mail": 1], "name": "mail_1"]]]
        let descriptors = { (1...6).flatMap { cluster.group($0).replica.database.descriptors } }
        var outcome = Document()
        let replies = try await cluster.runTogether([ClientCommand(test: index)]) {
            while !descriptors().contains(where: { $0.name == "users" && !$0.indexes.isEmpty }) { await Task.yield() }
            let declared = descriptors().first { $0.name == "users" }!
            do throws(QueryError) {
                outcome = ["ok": .double(try await cluster.routers[1].copier.shard(declared) ? 1 : 0)]
            } catch {
                outcome = Router.errorReply(error)
            }
        }
        #expect(outcome["ok"] == 1 && replies[0]["ok"] == 1, "\(outcome), \(replies)")
        #expect(cluster.placement() == (6, false))
        cluster.delays = { _, _ in nil }
        #expect(try await cluster.all("users", filter: ["mail": 17], with: ["hint": "mail_1"]).count == 1)
        #expect(try await cluster.ok(["validate": "users"])["valid"] == true)
    }

    /// Several groups do not see each other's errors, where one did.
    @Test(arguments: [.sharded, .outgrown] as [CopyCause], 0..<4 as Range<UInt64>)
    func orderedStatementsStayInOrderWhileTheirCollectionIsSpread(cause: CopyCause, seed: UInt64) async throws {
        let cluster = try await TestCluster.withUsers(200, for: cause, seed: seed)
        var random = SeededGenerator(seed: seed)
        cluster.delays = { _, _ in random.next() % 4 == 0 ? random.next() % 40_000_000 : nil }
        var commands: [ClientCommand] = []
        for number in 0..<60 as Range<Int32> {
            func id(_ place: Int32) -> Value { .int32(1_000 + number * 10 + place) }
            // The third one is there already.
            let documents: [Value] = [
                ["_id": id(0)], ["_id": id(1)], ["_id": .int32(number)], ["_id": id(2)], ["_id": id(3)],
            ]
            commands.append(ClientCommand(test: ["insert": "users", "documents": .array(BSONArray(documents))]))
            let updates: [Value] = [
                ["q": ["_id": .int32(100 + number)], "u": ["$set": ["step": 1]]],
                ["q": ["step": 1, "_id": .int32(100 + number)], "u": ["$set": ["step": 2]]],
                ["q": ["_id": .int32(100 + number)], "u": ["$rename": ["step": "step"]]],
                ["q": ["_id": .int32(100 + number)], "u": ["$set": ["step": 3]]],
            ]
            commands.append(ClientCommand(test: ["update": "users", "updates": .array(BSONArray(updates))]))
        }
        let (outcome, replies) = try await cluster.replace(cause, while: commands)
        #expect(outcome["ok"] == 1, "\(outcome)")
        for reply in replies {
            let errors = reply["writeErrors"]?.asArray?.compactMap(\.asDocument) ?? []
            #expect(reply["n"] == 2 && errors.count == 1 && errors.first?["index"] == 2, "\(reply)")
        }
        #expect(try await cluster.ok(["count": "users"])["n"] == 320)
        #expect(try await cluster.ok(["count": "users", "query": ["step": 2]])["n"] == 60)
    }
}
