import CairnBSON
import CairnBase
import CairnDatabase
import CairnProtocol
import CairnReplication
import CairnRouter
import CairnTestSupport
import Testing

/// Many collections, and collections whose definitions are long.
@MainActor @Suite("A large catalog")
struct LargeCatalogTests {
    private let cluster: TestCluster
    private static let short: Value = ["a": ["$ne": "forbidden"]]

    init() throws {
        cluster = try TestCluster(groups: 2, routers: 2)
    }

    /// Two of them fill an answer, and do not fit into one document.
    private static func long(_ letter: Character = "x") -> Value {
        ["a": ["$nin": ["forbidden", .text(String(repeating: letter, count: 9_000_000))]]]
    }

    private func names(in reply: Document) -> [String] {
        reply["cursor"]?.asDocument?["firstBatch"]?.asArray?.compactMap { $0.asDocument?["name"]?.stringValue } ?? []
    }

    private func refusesForbidden(_ collection: String) async throws -> Bool {
        let reply = try await cluster.insert(collection, [["a": "forbidden"]])
        return reply["writeErrors"]?.asArray?[0]?.asDocument?["code"] == 121
    }

    @Test func F05_aDatabaseIsToldFromThoseWhoseNamesAreNextToIts() async throws {
        let databases = ["tes", "test", "test-", "test0", "testa", "dropped"]
        for database in databases {
            for name in ["-", "a.b", "\u{10FFFF}"] {
                try await cluster.ok(["create": .text(database + name)], database: database)
            }
        }
        for database in databases {
            let listed = names(in: try await cluster.ok(["listCollections": 1], database: database))
            #expect(listed == ["-", "a.b", "\u{10FFFF}"].map { database + $0 })
        }
    }

    @Test func namesAloneAreFilteredByAllThatACollectionHas() async throws {
        try await cluster.ok(["create": "checked", "validator": Self.short])
        try await cluster.ok(["create": "view", "viewOn": "checked", "pipeline": [["$limit": 1]]])
        let filters: [(Value, [String])] = [
            (["options.validator": ["$exists": true]], ["checked"]), (["options.pipeline": ["$size": 1]], ["view"]),
            (["type": "view"], ["view"]), (["name": "view"], ["view"]), (["name": "view", "type": "collection"], []),
            (["name": "none"], []), (["name": ["$gt": "a"]], ["checked", "view"]),
        ]
        for (filter, expected) in filters {
            let reply = try await cluster.ok(["listCollections": 1, "nameOnly": true, "filter": filter])
            #expect(names(in: reply) == expected, "\(filter)")
        }
    }

    @Test func F05_aCollectionThatIsRenamedBetweenTwoPagesIsListedOnce() async throws {
        for name in ["b", "c"] { try await cluster.ok(["create": .text(name), "validator": Self.long()]) }
        try await cluster.ok(["create": "d"])
        var laterPages = 0
        cluster.delays = { request, _ in
            guard request.operation == .find, request.body["filter"]?.asDocument?["ns"]?.asDocument?["$gt"] != nil
            else { return nil }
            laterPages += 1
            return 1_000_000_000
        }
        let replies = try await cluster.runTogether([
            ClientCommand(test: ["listCollections": 1, "nameOnly": true, "filter": ["options": ["$exists": true]]]),
            ClientCommand(
                name: "renameCollection", database: "admin", body: ["renameCollection": "test.d", "to": "test.a"]),
        ])
        #expect(replies[1]["ok"] == 1 && laterPages >= 2)
        #expect(names(in: replies[0]) == ["b", "c", "d"])
    }

    @Test func F04_aValidatorOfMoreThanHalfADocumentIsChangedMovedAndDropped() async throws {
        try await cluster.ok(["create": "a", "validator": Self.long(), "placement": "single"])
        try await cluster.ok(["collMod": "a", "validator": Self.long("y")])
        try await cluster.ok(["shardCollection": "test.a", "key": ["_id": "hashed"]], database: "admin")
        #expect(try await refusesForbidden("a"))
        var longest = 0
        cluster.onRequest = { request, _ in longest = max(longest, request.encodedBytesMax) }
        try await cluster.ok(["dropDatabase": 1])
        #expect(longest < 10_000)
        #expect(try await cluster.listed().isEmpty)
    }

    @Test(arguments: [false, true]) func F04_groupsGetALongDescriptorOneAfterTheOther(isLong: Bool) async throws {
        try await cluster.ok(["create": "a"])
        var times: [UInt64] = []
        cluster.delays = { [clock = cluster.clock] request, group in
            guard request.operation == .installDescriptor, group != .meta else { return nil }
            times.append(clock.nanoseconds)
            return 1_000_000
        }
        try await cluster.ok(["collMod": "a", "validator": isLong ? Self.long() : Self.short])
        #expect(times.count == 2 && Set(times).count == (isLong ? 2 : 1))
    }

    @Test func F05_aCatalogThatHasNotChangedIsNotReadAgain() async throws {
        try await cluster.ok(["create": "a"])
        try await cluster.resumeCatalogWork()
        var filters: [Value?] = []
        cluster.onRequest = { request, _ in filters.append(request.body["filter"]) }
        try await cluster.resumeCatalogWork()
        #expect(filters == [["_id": 0]])
        // One that has is, and what is found is still seen to once it is old.
        cluster.down = [GroupID(2)]
        #expect(try await cluster.run(["drop": "a", "maxTimeMS": 100])["ok"] == 0)
        try await cluster.resumeCatalogWork()
        cluster.down = []
        var drops = 0
        cluster.onRequest = { request, _ in if request.operation == .dropCollection { drops += 1 } }
        cluster.clock.advance(nanoseconds: 60_000_000_000)
        try await cluster.resumeCatalogWork()
        #expect(drops == 2)
    }

    @Test func aGroupThatMissedAValidatorGetsItWhole() async throws {
        _ = try await cluster.insert("a", (0..<20).map { ["_id": .int32($0)] })
        cluster.losesRequest = { request, _ in request.operation == .installDescriptor }
        try await cluster.fails(.hostUnreachable, ["collMod": "a", "validator": Self.short])
        cluster.losesRequest = { _, _ in false }
        cluster.clock.advance(nanoseconds: 60_000_000_000)
        try await cluster.resumeCatalogWork()
        for number in 1...2 {
            #expect(cluster.group(number).replica.database.descriptors.map { $0.options["validator"] } == [Self.short])
        }
    }

    @Test func anAbandonedCopyLeavesTheValidatorAsItWas() async throws {
        try await cluster.ok(["create": "a", "validator": Self.short, "placement": "single"])
        _ = try await cluster.insert("a", [["_id": 1]])
        var isGone = false
        cluster.losesRequest = { request, _ in
            isGone = isGone || request.operation == .changes
            return isGone
        }
        let reply = try await cluster.run(["shardCollection": "test.a", "key": ["_id": "hashed"]], database: "admin")
        #expect(reply["ok"] == 0)
        cluster.losesRequest = { _, _ in false }
        try await cluster.resumeCatalogWork()
        cluster.clock.advance(nanoseconds: 61_000_000_000)
        try await cluster.resumeCatalogWork()
        #expect(try await cluster.listed().map { $0["options"]?.asDocument?["validator"] } == [Self.short])
    }

    @Test func aRouterThatEndsBetweenTwoGroupsLeavesNoneWithoutTheValidator() async throws {
        _ = try await cluster.insert("a", (0..<20).map { ["_id": .int32($0)] })
        cluster.losesRequest = { request, group in request.operation == .installDescriptor && group == GroupID(2) }
        try await cluster.fails(.hostUnreachable, ["collMod": "a", "validator": Self.long()])
        func haveIt() -> [Bool] {
            (1...2).map { cluster.group($0).replica.database.descriptors.contains { $0.options["validator"] != nil } }
        }
        #expect(haveIt() == [true, false])
        cluster.losesRequest = { _, _ in false }
        cluster.clock.advance(nanoseconds: 60_000_000_000)
        try await cluster.resumeCatalogWork()
        #expect(haveIt() == [true, true])
    }

    /// Each renewal takes three seconds, and one is due every two.
    @Test(arguments: [
        (padding: 0, areLost: true, secondsApart: 2), (0, false, 2), (300_000, true, 3), (300_000, false, 4),
    ])
    func onlyALongEntryWaitsForItsLastRenewal(padding: Int, areLost: Bool, secondsApart: UInt64) async throws {
        let validator: Value = ["a": ["$ne": .text(String(repeating: "x", count: padding))]]
        try await cluster.ok(["create": "a", "validator": validator, "placement": "single"])
        _ = try await cluster.insert("a", [["_id": 1]])
        func isRenewal(_ request: GroupRequest) -> Bool {
            request.collection == .catalog && request.documents.first?["u"]?.asDocument?["$set"] != nil
        }
        var sent: [UInt64] = []
        cluster.delays = { [clock = cluster.clock] request, _ in
            guard isRenewal(request) else { return request.operation == .changes ? 15_000_000_000 : nil }
            sent.append(clock.nanoseconds)
            return 3_000_000_000
        }
        cluster.losesRequest = { request, _ in areLost && isRenewal(request) }
        try await cluster.ok(["shardCollection": "test.a", "key": ["_id": "hashed"]], database: "admin")
        try #require(sent.count > 1)
        #expect(sent[1] - sent[0] == secondsApart * 1_000_000_000)
    }

    /// - Parameter isRefused: whether the first try to send it fails for good.
    @Test(arguments: [false, true]) func F08_manyFirstRequestsSendADescriptorOnce(isRefused: Bool) async throws {
        try await cluster.ok(["create": "a", "validator": Self.short, "placement": "single"])
        let refusedUntil = isRefused ? cluster.clock.nanoseconds + 1_000_000_000 : 0
        cluster.delays = { request, _ in request.operation == .installDescriptor ? 10_000_000 : nil }
        cluster.losesRequest = { [clock = cluster.clock] request, _ in
            request.operation == .installDescriptor && clock.nanoseconds < refusedUntil
        }
        var inserts = (0..<20).map { ClientCommand(test: ["insert": "a", "documents": [["_id": .int32($0)]]]) }
        if isRefused { inserts.insert(ClientCommand(test: ["count": "a", "maxTimeMS": 100]), at: 0) }
        let before = cluster.requests[.installDescriptor, default: 0]
        let replies = try await cluster.runTogether(inserts)
        #expect(replies.suffix(20).allSatisfy { $0["n"] == 1 }, "\(replies)")
        #expect(isRefused ? replies[0]["ok"] == 0 : cluster.requests[.installDescriptor] == before + 1)
    }
}
