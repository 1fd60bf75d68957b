import CairnBSON
import CairnDatabase
import CairnProtocol
import CairnRouter
import Testing

/// A collection loses its name in the middle of a write, or between a write and its retry.
@MainActor @Suite struct WritesBesideRenamesTests {
    enum Successor: CaseIterable { case none, whole, spread }

    private nonisolated static let count = 1_000
    private static let rename: Document = ["renameCollection": "test.log", "to": "test.old"]
    private let cluster: TestCluster

    init() async throws {
        var options = RouterOptions()
        options.shardAtBytes = .max
        cluster = try TestCluster(groups: 3, routers: 3, options: options)
    }

    private static func each(of count: Int = WritesBesideRenamesTests.count, _ make: (Value) -> Document) -> Value {
        .array(BSONArray((0..<count).map { .document(make(.int64(Int64($0)))) }))
    }

    private func make(_ placement: Value, filled: Bool) async throws {
        try await cluster.ok(["create": "log", "placement": placement])
        if filled { try await cluster.ok(["insert": "log", "documents": Self.each { ["_id": $0, "n": 0] }]) }
    }

    private func total(_ filter: Document = [:]) async throws -> Int {
        try await cluster.all("old", filter: filter).count + cluster.all("log", filter: filter).count
    }

    /// Has another router change the catalog while the groups are at the first shares of the write.
    private func run(_ write: Document, beside change: Document) async throws -> Document {
        let groups = (1...3).map { cluster.group($0) }
        // Groups get their descriptors beforehand.
        _ = try await cluster.all("log")
        var hasBegun = false
        cluster.onRequest = { [cluster] request, group in
            guard group != .meta else { return }
            if request.operation == .installDescriptor || request.operation == .dropCollection {
                cluster.group(Int(group.rawValue)).commitsLeft = .max
            }
            // A promise waits for what is in the log, and for an entry of its own.
            if request.operation == .promiseReadVersion, case let asked = cluster.group(Int(group.rawValue)),
                asked.commitsLeft == 0
            {
                asked.commitsLeft = asked.uncommitted.count + 1
            }
            guard request.operation.isStatement, request.operation.isWrite, !hasBegun else { return }
            hasBegun = true
            for group in groups { group.commitsLeft = 0 }
            routerTask {
                let name = change.first!.name.string
                let database = name == "renameCollection" ? "admin" : "test"
                let reply = await cluster.routers[1].run(ClientCommand(name: name, database: database, body: change))
                #expect(reply["ok"] == 1, "\(reply)")
                for group in groups { group.commitsLeft = .max }
            }
        }
        return try await cluster.ok(write)
    }

    @Test(arguments: ["spread", "single"] as [Value], [false, true])
    func C22_anInsertionStoresEachDocumentOnce(placement: Value, isOrdered: Bool) async throws {
        try await make(placement, filled: false)
        let write: Document = ["insert": "log", "documents": Self.each { ["_id": $0] }, "ordered": .bool(isOrdered)]
        let reply = try await run(write, beside: Self.rename)
        #expect(reply["n"]?.intExactly == Self.count && reply["writeErrors"] == nil, "\(reply)")
        #expect(try await total() == Self.count)
        #expect((1..<Self.count).contains(try await cluster.all("old").count))
    }

    @Test(arguments: ["spread", "single"] as [Value], [false, true])
    func C22_aBulkCountsWhatItHasChanged(placement: Value, upserts: Bool) async throws {
        try await make(placement, filled: true)
        let updates = Self.each { ["q": ["_id": $0], "u": ["$inc": ["n": 1]], "upsert": .bool(upserts)] }
        let reply = try await run(["update": "log", "updates": updates, "ordered": false], beside: Self.rename)
        let changed = try await cluster.all("old", filter: ["n": 1]).count
        #expect((1..<Self.count).contains(changed))
        #expect(reply["nModified"]?.intExactly == changed && reply["writeErrors"] == nil, "\(reply)")
        #expect(try await total(["n": 1]) == (upserts ? Self.count : changed))
        #expect(reply["n"]?.intExactly == (upserts ? Self.count : changed))
    }

    private nonisolated static let statementsAboutMany: [Document] = [
        ["update": "log", "updates": [["q": [:], "u": ["$inc": ["n": 1]], "multi": true]]],
        ["delete": "log", "deletes": [["q": [:], "limit": 0]]],
    ]

    @Test(arguments: ["spread", "single"] as [Value], statementsAboutMany)
    func C22_aStatementAboutManyThatIsCutShortSaysSo(placement: Value, write: Document) async throws {
        let out: Document = ["aggregate": "nothing", "pipeline": [["$out": "log"]], "cursor": [:]]
        for change in [Self.rename, ["drop": "log"], out] {
            try await make(placement, filled: true)
            let reply = try await run(write, beside: change)
            #expect(WriteReply(reply).firstError?.code == .queryPlanKilled, "\(change): \(reply)")
        }
    }

    @Test(arguments: ["spread", "single"] as [Value])
    func C22_aStatementAboutManyGoesOnAfterCollMod(placement: Value) async throws {
        try await make(placement, filled: true)
        let reply = try await run(Self.statementsAboutMany[0], beside: ["collMod": "log", "validationLevel": "off"])
        #expect(reply["n"]?.intExactly == Self.count && reply["writeErrors"] == nil, "\(reply)")
        #expect(try await total(["n": 1]) == Self.count)
    }

    @Test(arguments: ["spread", "single"] as [Value], Successor.allCases)
    func C22_aRetryAfterARenameIsAnsweredAndNotCarriedOut(placement: Value, successor: Successor) async throws {
        try await make(placement, filled: false)
        try await cluster.ok(["insert": "log", "documents": Self.each(of: 30) { ["_id": $0, "n": 0] }])
        var writes: [Document] = []
        for id in 0..<4 as Range<Int32> {
            let increment: Value = ["$inc": ["n": 1]]
            writes += [
                ["update": "log", "updates": [["q": ["_id": .int32(id)], "u": increment]]],
                ["findAndModify": "log", "query": ["_id": .int32(10 + id)], "update": increment, "new": true],
                ["delete": "log", "deletes": [["q": ["_id": .int32(20 + id)], "limit": 1]]],
                ["update": "log", "updates": [["q": ["key": .int32(id)], "u": increment, "upsert": true]]],
                ["insert": "log", "documents": [["_id": .int32(1_000 + id)]]],
            ]
        }
        let stamps = writes.indices.map { SessionStamp(sessionHigh: 1, sessionLow: UInt64($0), transactionNumber: 1) }
        var replies: [Document] = []
        for (write, stamp) in zip(writes, stamps) { replies.append(try await cluster.ok(write, session: stamp)) }
        try await cluster.ok(Self.rename, database: "admin", router: 1)
        if successor != .none {
            try await cluster.ok(["create": "log", "placement": successor == .whole ? "single" : "spread"], router: 1)
        }
        for router in [2, 0] {
            for (number, write) in writes.enumerated() {
                #expect(try await cluster.ok(write, session: stamps[number], router: router) == replies[number])
            }
        }
        #expect(try await cluster.all("log") == [])
    }

    @Test func onlyTheFirstWriteOfASessionAsksTheFormerGroups() async throws {
        try await make("spread", filled: true)
        try await cluster.ok(Self.rename, database: "admin")
        for number in 1...5 as ClosedRange<Int64> {
            let stamp = SessionStamp(sessionHigh: 7, sessionLow: 8, transactionNumber: number)
            try await cluster.ok(["insert": "log", "documents": [["_id": .int64(number)]]], session: stamp)
        }
        #expect(cluster.requests[.checkExecuted] == 3)
        #expect(try await cluster.all("log").count == 5)
    }

    @Test func anUpsertBehindAStatementThatHasFoundTheCollectionGoneMakesANewOne() async throws {
        try await make("spread", filled: true)
        try await cluster.ok(Self.rename, database: "admin", router: 1)
        let updates: Value = [
            ["q": ["n": 0], "u": ["$inc": ["n": 1]]], ["q": ["_id": 1], "u": ["$inc": ["n": 1]], "upsert": true],
        ]
        #expect(try await cluster.ok(["update": "log", "updates": updates])["n"] == 1)
        #expect(try await cluster.all("log") == [["_id": 1, "n": 1]])
    }
}
