import CairnBSON
import CairnDatabase
import CairnProtocol
import CairnReplication
import CairnRouter
import CairnTestSupport
import Testing

/// A copy takes a collection's place: in one group for unique indexes and for `convertToCapped`, over all when it is spread.
@MainActor @Suite("Collections that are copied")
struct CollectionCopyTests {
    private static let unique = CopyCause.uniqueIndex.command!.body

    // MARK: - Unique indexes

    @Test func C20_aUniqueIndexGathersAPopulatedCollection() async throws {
        let cluster = try await TestCluster.withUsers(9_000)
        try await cluster.ok(["collMod": "users", "validator": ["mail": ["$exists": true]]])
        try await cluster.ok(["createIndexes": "users", "indexes": [["key": ["n": 1], "name": "n_1"]]])
        let before = try await cluster.listed()
        // Another router has it in mind as it was.
        #expect(try await cluster.all("users", router: 1).count == 9_000)
        let reply = try await cluster.ok(Self.unique)
        #expect(reply["numIndexesBefore"] == 2 && reply["numIndexesAfter"] == 3, "\(reply)")
        #expect(cluster.placement() == (1, false))
        // Name, options and UUID are what clients know it by.
        #expect(try await cluster.listed() == before)
        let found = try await cluster.all("users", with: ["sort": ["_id": 1]], router: 1)
        #expect(found.map { $0["mail"] } == (0..<9_000).map { .int32($0) })
        let twice = try await cluster.run(["insert": "users", "documents": [["mail": 17]]], router: 1)
        #expect(twice["writeErrors"]?.asArray?[0]?.asDocument?["code"] == 11000, "\(twice)")
        try await cluster.ok(["insert": "users", "documents": [["mail": -1]]], router: 1)
        let invalid = try await cluster.run(["insert": "users", "documents": [["a": 1]]])
        #expect(invalid["writeErrors"]?.asArray?[0]?.asDocument?["code"] == 121, "\(invalid)")
        #expect(try await cluster.ok(["validate": "users"])["valid"] == true)
        #expect(try await cluster.ok(Self.unique)["note"] != nil)
    }

    @Test func C20_duplicatesLeaveTheCollectionAsItWas() async throws {
        let cluster = try await TestCluster.withUsers(500)
        _ = try await cluster.insert("users", [["_id": "twin", "mail": 17]])
        let reply = try await cluster.fails(.duplicateKey, Self.unique)
        #expect(reply["keyPattern"] == ["mail": 1] && reply["keyValue"] == ["mail": 17], "\(reply)")
        let message = reply["errmsg"]?.stringValue ?? ""
        #expect(message.contains("test.users index: mail_1") && !message.contains("tmp."), "\(message)")
        #expect(cluster.placement() == (6, false))
        let indexes = try await cluster.ok(["listIndexes": "users"])
        #expect(indexes["cursor"]?.asDocument?["firstBatch"]?.asArray?.count == 1)
        #expect(try await cluster.insert("users", [["mail": 17]])["n"] == 1)
        #expect(try await cluster.ok(["count": "users"])["n"] == 502)
    }

    @Test func aCopyForWhichThereIsNoRoomLeavesTheCollectionAsItWas() async throws {
        let cluster = try await TestCluster.withUsers(500)
        for number in 1...6 { cluster.group(number).room = .deletesOnly("/data is nearly full") }
        _ = try await cluster.fails(.outOfDiskSpace, Self.unique)
        for number in 1...6 { cluster.group(number).room = .ample }
        #expect(cluster.placement() == (6, false))
        #expect(try await cluster.insert("users", [["mail": 17]])["n"] == 1)
        #expect(try await cluster.ok(["count": "users"])["n"] == 501)
    }

    /// The copy has read everything when they come, and is told of them before it takes the collection's place.
    @Test func writesDoNotWaitWhileTheCopyIsFilled() async throws {
        let cluster = try await TestCluster.withUsers(600)
        let descriptors = cluster.group(1).replica.database.descriptors
        let source = try #require(descriptors.first { $0.name == "users" }).id
        let writes: Set<GroupOperation> = [.insert, .update, .delete]
        cluster.delays = { request, _ in
            if request.operation == .changes { return 3_000_000_000 }
            return request.collection == source && writes.contains(request.operation) ? 4_000_000_000 : nil
        }
        var asked = 0
        cluster.onRequest = { request, _ in
            if request.collection == source, writes.contains(request.operation) { asked += 1 }
        }
        var commands = [ClientCommand(test: Self.unique)]
        for id in 0..<50 as Range<Int32> {
            // A value goes from one document to another, and a new one gets what that had.
            commands.append(
                ClientCommand(test: ["delete": "users", "deletes": [["q": ["_id": .int32(id)], "limit": 1]]]))
            let statement: Document = ["q": ["_id": .int32(id + 100)], "u": ["$set": ["mail": .int32(id)]]]
            commands.append(ClientCommand(test: ["update": "users", "updates": [.document(statement)]]))
            let new: Document = ["_id": .int32(id + 1_000), "mail": .int32(id + 100)]
            commands.append(ClientCommand(test: ["insert": "users", "documents": [.document(new)]]))
        }
        let replies = try await cluster.runTogether(commands, routers: [0, 1])
        #expect(replies[0]["ok"] == 1, "\(replies[0])")
        #expect(replies.dropFirst().allSatisfy { $0["n"] == 1 && $0["writeErrors"] == nil })
        #expect(asked == 150, "none was refused and had to be asked again")
        cluster.delays = { _, _ in nil }
        #expect(try await cluster.all("users").count == 600)
        for id in 0..<50 as Range<Int32> {
            #expect(
                try await cluster.all("users", filter: ["mail": .int32(id)]).map { $0["_id"] } == [.int32(id + 100)])
            let new = try await cluster.all("users", filter: ["mail": .int32(id + 100)])
            #expect(new.map { $0["_id"] } == [.int32(id + 1_000)])
        }
        #expect(try await cluster.ok(["validate": "users"])["valid"] == true)
    }

    @Test(arguments: [.uniqueIndex, .sharded, .outgrown] as [CopyCause], 0..<4 as Range<UInt64>)
    func writesThatComeMeanwhileAreNeitherLostNorDoubled(cause: CopyCause, seed: UInt64) async throws {
        let cluster = try await TestCluster.withUsers(1_200, for: cause, seed: seed)
        var random = SeededGenerator(seed: seed)
        cluster.delays = { _, _ in random.next() % 4 == 0 ? random.next() % 40_000_000 : nil }
        var commands: [ClientCommand] = []
        for id in 0..<120 as Range<Int32> {
            let change: Document = ["$inc": ["n": 1], "$set": ["mail": .int32(-id)]]
            let statement: Document = ["q": ["_id": .int32(id)], "u": .document(change)]
            commands.append(ClientCommand(test: ["update": "users", "updates": [.document(statement)]]))
            // Found in another way than by its `_id`.
            let other: Document = ["q": ["mail": .int32(id + 200)], "u": ["$inc": ["n": 1]]]
            commands.append(ClientCommand(test: ["update": "users", "updates": [.document(other)]]))
            commands.append(
                ClientCommand(test: [
                    "insert": "users", "documents": [["_id": .int32(id + 2_000), "mail": .int32(id + 2_000)]],
                ]))
            commands.append(
                ClientCommand(test: ["delete": "users", "deletes": [["q": ["_id": .int32(id + 400)], "limit": 1]]]))
        }
        let (outcome, replies) = try await cluster.replace(cause, while: commands)
        #expect(outcome["ok"] == 1, "\(outcome)")
        for (command, reply) in zip(commands, replies) {
            #expect(reply["n"] == 1 && reply["writeErrors"] == nil, "\(command.body): \(reply)")
        }
        cluster.delays = { _, _ in nil }
        var expected: [Int32: (mail: Int32, n: Int32)] = [:]
        for id in 0..<1_200 as Range<Int32> { expected[id] = (id, 0) }
        for id in 0..<120 as Range<Int32> {
            expected[id] = (-id, 1)
            expected[id + 200]!.n = 1
            expected[id + 400] = nil
            expected[id + 2_000] = (id + 2_000, 0)
        }
        let found = try await cluster.all("users")
        #expect(found.count == expected.count)
        for document in found {
            let wanted = try #require(expected[Int32(document["_id"]!.int64Exactly!)], "\(document)")
            #expect(document["mail"] == .int32(wanted.mail) && (document["n"] ?? 0) == .int32(wanted.n), "\(document)")
        }
        #expect(cluster.placement() == (cause.isSpread ? 6 : 1, false))
        #expect(try await cluster.ok(["validate": "users"])["valid"] == true)
    }

    @Test(arguments: 0..<4 as Range<UInt64>)
    func C20_ofTheSameValueInsertedWhileTheIndexIsMadeOneWins(seed: UInt64) async throws {
        let cluster = try await TestCluster.withUsers(300, seed: seed)
        var random = SeededGenerator(seed: seed)
        cluster.delays = { _, _ in random.next() % 2 == 0 ? random.next() % 60_000_000 : nil }
        let inserts = (0..<60).map { number in
            ClientCommand(test: [
                "insert": "users", "documents": [["_id": .text("i\(number)"), "mail": .text("m\(number % 3)")]],
            ])
        }
        // Some are there before the copy, some come while it is made, some have to wait for it.
        let replies = try await cluster.runTogether([ClientCommand(test: Self.unique)] + inserts, routers: [0, 1])
        let stored = replies.dropFirst().count { $0["n"] == 1 }
        let found = try await cluster.all("users", filter: ["mail": ["$type": "string"]])
        #expect(found.count == stored)
        if replies[0]["ok"] == 1 {
            #expect(stored == 3)
            for reply in replies.dropFirst() where reply["n"] == 0 {
                #expect(reply["writeErrors"]?.asArray?[0]?.asDocument?["code"] == 11000, "\(reply)")
            }
        } else {
            #expect(replies[0]["code"] == 11000 && stored > 3, "\(replies[0])")
            try await cluster.ok(["delete": "users", "deletes": [["q": ["mail": ["$type": "string"]], "limit": 0]]])
            try await cluster.ok(Self.unique)
        }
        // Afterwards too.
        let later = (0..<12).map { number in
            ClientCommand(test: [
                "insert": "users", "documents": [["_id": .text("l\(number)"), "mail": .text("l\(number % 3)")]],
            ])
        }
        #expect(try await cluster.runTogether(later, routers: [0, 1]).count { $0["n"] == 1 } == 3)
        #expect(cluster.placement() == (1, false))
    }

    private nonisolated static let changesOfTheCatalog: [Document] = [
        ["createIndexes": "users", "indexes": [["key": ["n": 1], "name": "n_1"]]],
        ["dropIndexes": "users", "index": "*"],
        ["collMod": "users", "validator": ["mail": ["$exists": true]]],
        ["renameCollection": "test.users", "to": "test.people"],
        ["renameCollection": "test.others", "to": "test.users", "dropTarget": true],
        ["aggregate": "others", "pipeline": [["$out": "users"]], "cursor": [:]],
    ]

    /// The copy takes several times a command's time. The change comes with its first steps, or in the middle of it.
    @Test(arguments: changesOfTheCatalog, [5, 15, 1_000] as [UInt64])
    func F12_aChangeOfTheCollectionWaitsAsLongAsItsCopyTakes(change: Document, milliseconds: UInt64) async throws {
        let cluster = try await TestCluster.withUsers(100, for: .sharded)
        _ = try await cluster.insert("others", [["_id": 1]])
        cluster.delays = { request, _ in request.operation == .changes ? 9_000_000_000 : 10_000_000 }
        let name = try #require(change.first).name.string
        let command = ClientCommand(name: name, database: name == "renameCollection" ? "admin" : "test", body: change)
        var reply = Document()
        let copied = try await cluster.runTogether([CopyCause.sharded.command!]) {
            await withCheckedContinuation {
                cluster.clock.schedule(afterNanoseconds: milliseconds * 1_000_000, $0.resume)
            }
            reply = await cluster.routers[1].run(command)
        }
        #expect(reply["ok"] == 1, "\(reply)")
        // A rename that comes first leaves nothing to copy.
        #expect(copied[0]["ok"] == 1 || (name == "renameCollection" && milliseconds < 1_000), "\(copied[0])")
    }

    @Test func aChangeWaitsForACopyNoLongerThanItsClientAllows() async throws {
        let cluster = try await TestCluster.withUsers(100, for: .sharded)
        cluster.delays = { request, _ in request.operation == .changes ? 9_000_000_000 : nil }
        var (reply, waited) = (Document(), UInt64.max)
        _ = try await cluster.runTogether([CopyCause.sharded.command!]) {
            await withCheckedContinuation { cluster.clock.schedule(afterNanoseconds: 1_000_000_000, $0.resume) }
            let began = cluster.clock.nanoseconds
            let change: Document = ["collMod": "users", "validationLevel": "off", "maxTimeMS": 2_000]
            reply = await cluster.routers[1].run(ClientCommand(test: change))
            waited = cluster.clock.nanoseconds - began
        }
        #expect(reply["code"] == 50 && waited < 3_000_000_000, "\(reply) after \(waited) ns")
    }

    @Test func severalRoutersThatWantTheSameIndexMakeOneCopy() async throws {
        let cluster = try await TestCluster.withUsers(3_000)
        let other: Document = ["createIndexes": "users", "indexes": [["key": ["n": 1], "name": "n_1"]]]
        let commands = [Self.unique, Self.unique, other, other, Self.unique].map { ClientCommand(test: $0) }
        for reply in try await cluster.runTogether(commands, routers: [0, 1]) { #expect(reply["ok"] == 1, "\(reply)") }
        #expect(cluster.placement() == (1, false))
        let indexes = try await cluster.ok(["listIndexes": "users"])
        #expect(indexes["cursor"]?.asDocument?["firstBatch"]?.asArray?.count == 3)
        #expect(try await cluster.ok(["count": "users"])["n"] == 3_000)
    }

    // MARK: - What was begun before

    @Test(arguments: CopyCause.allCases)
    func C11_aWriteFromBeforeIsNotRepeatedByTheCopy(cause: CopyCause) async throws {
        let cluster = try await TestCluster.withUsers(200, for: cause)
        func stamp(_ session: UInt64) -> SessionStamp {
            SessionStamp(sessionHigh: 7, sessionLow: session, transactionNumber: 3)
        }
        var writes: [Document] = [
            ["update": "users", "updates": [["q": ["_id": 1], "u": ["$inc": ["n": 1]]]]],
            ["update": "users", "updates": [["q": ["mail": 2], "u": ["$inc": ["n": 1], "$set": ["mail": "moved"]]]]],
            ["insert": "users", "documents": [["_id": "a", "mail": "a"], ["_id": "b", "mail": "b"]]],
            ["findAndModify": "users", "query": ["_id": 3], "update": ["$inc": ["n": 1]], "new": true],
            ["delete": "users", "deletes": [["q": ["mail": ["$gte": 190]], "limit": 1]]],
            ["findAndModify": "users", "query": ["mail": 5], "update": ["$set": ["mail": "found"]]],
        ]
        if cause.isSpread {
            // What several groups have counted, each for itself, one cannot say.
            writes.append([
                "update": "users", "updates": [["q": ["mail": ["$gte": 50]], "u": ["$inc": ["n": 1]], "multi": true]],
            ])
        }
        var first: [Document] = []
        for (number, write) in writes.enumerated() {
            first.append(try await cluster.ok(write, session: stamp(UInt64(number))))
        }
        let before = try await cluster.all("users", with: ["sort": ["_id": 1]])
        let outcome = try await cluster.replace(cause).0
        #expect(outcome["ok"] == 1, "\(outcome)")
        for (number, write) in writes.enumerated() {
            let again = try await cluster.ok(write, session: stamp(UInt64(number)), router: 1)
            #expect(again == first[number], "\(write)")
        }
        #expect(try await cluster.all("users", with: ["sort": ["_id": 1]]) == before)
        // What comes next in the session is carried out.
        let next = SessionStamp(sessionHigh: 7, sessionLow: 0, transactionNumber: 4)
        try await cluster.ok(writes[0], session: next)
        #expect(try await cluster.all("users", filter: ["_id": 1])[0]["n"] == 2)
    }

    @Test func C25_aCursorThatIsOpenMeanwhileEndsWithAnError() async throws {
        // More than a node that reads all groups together gives.
        let cluster = try await TestCluster.withUsers(1_200)
        let reply = try await cluster.ok(["find": "users", "batchSize": 10])
        let id = try #require(reply["cursor"]?.asDocument?["id"])
        try await cluster.ok(Self.unique)
        var next = try await cluster.run(["getMore": id, "collection": "users"])
        // What the router has already it may give.
        while next["ok"] == 1 {
            #expect(next["cursor"]?.asDocument?["id"] == id, "an early end")
            next = try await cluster.run(["getMore": id, "collection": "users"])
        }
        #expect(next["code"] == 175, "\(next)")
    }

    @Test(arguments: [.uniqueIndex, .sharded] as [CopyCause], 0..<4 as Range<UInt64>)
    func aChangeOfAllDocumentsIsWholeOrSaysThatItIsNot(cause: CopyCause, seed: UInt64) async throws {
        let cluster = try await TestCluster.withUsers(300, for: cause, seed: seed)
        var random = SeededGenerator(seed: seed)
        cluster.delays = { _, _ in random.next() % 2 == 0 ? random.next() % 60_000_000 : nil }
        let change = ClientCommand(test: [
            "update": "users", "updates": [["q": [:], "u": ["$inc": ["n": 1]], "multi": true]],
        ])
        let (outcome, replies) = try await cluster.replace(cause, while: Array(repeating: change, count: 12))
        #expect(outcome["ok"] == 1, "\(outcome)")
        let whole = replies.count { $0["writeErrors"] == nil }
        for reply in replies {
            #expect(reply["ok"] == 1 && (reply["n"] == 300 || reply["writeErrors"] != nil), "\(reply)")
        }
        for document in try await cluster.all("users") {
            let count = Int(document["n"]?.int64Exactly ?? 0)
            #expect((whole...12).contains(count), "\(document), \(whole) whole")
        }
    }

    // MARK: - Routers that end midway

    /// After so many requests nothing of the router's reaches anybody.
    @Test(arguments: CopyCause.allCases)
    func aRouterThatEndsMidwayLeavesTheOldOrTheNew(cause: CopyCause) async throws {
        var requests = 0
        let whole = try await TestCluster.withUsers(60, for: cause)
        whole.onRequest = { _, _ in requests += 1 }
        #expect(try await whole.replace(cause).0["ok"] == 1)
        // The exchange is among the last.
        let steps = Array(stride(from: 1, to: requests - 30, by: 25)) + stride(from: requests - 30, to: requests, by: 3)
        // So that it gives up soon.
        var options = RouterOptions()
        options.commandNanoseconds = 2_000_000_000
        var outcomes: Set<Int> = []
        for step in steps {
            let cluster = try await TestCluster.withUsers(60, for: cause, options: options)
            var sent = 0
            cluster.losesRequest = { _, _ in
                sent += 1
                return sent > step
            }
            let reply = try await cluster.replace(cause).0
            #expect(reply["ok"] == 0, "\(step) of \(requests) requests were enough")
            cluster.losesRequest = { _, _ in false }
            try await cluster.resumeCatalogWork()
            cluster.clock.advance(nanoseconds: 61_000_000_000)
            try await cluster.resumeCatalogWork()
            #expect(try await cluster.listed().map { $0["name"] } == ["users"])
            #expect(try await cluster.insert("users", [["_id": "new", "mail": "new"]])["n"] == 1)
            for router in 0...1 {
                #expect(try await cluster.ok(["count": "users"], router: router)["n"] == 61, "after \(step) requests")
            }
            let (groups, hasCopy) = cluster.placement()
            #expect(!hasCopy, "after \(step) requests")
            outcomes.insert(groups)
            if cause == .uniqueIndex { try await cluster.ok(Self.unique, router: 1) }
        }
        #expect(outcomes == [1, 6])
    }

    @Test func theCopyOfARouterAtWorkStays() async throws {
        let cluster = try await TestCluster.withUsers(60)
        // Each page takes so long that all of them take longer than an abandoned copy is left alone.
        cluster.delays = { request, _ in request.operation == .changes ? 14_000_000_000 : nil }
        let began = cluster.clock.nanoseconds
        let other = cluster.routers[1]
        var looked = 0
        func lookAfter() {
            cluster.clock.schedule(afterNanoseconds: 5_000_000_000) {
                MainActor.assumeIsolated {
                    looked += 1
                    routerTask { await other.upkeep.run() }
                    if looked < 30 { lookAfter() }
                }
            }
        }
        lookAfter()
        try await cluster.ok(Self.unique)
        #expect(cluster.clock.nanoseconds - began > 65_000_000_000 && looked > 10)
        #expect(cluster.placement() == (1, false))
        #expect(try await cluster.ok(["count": "users"])["n"] == 60)
    }
}
