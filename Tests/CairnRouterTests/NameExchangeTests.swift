import CairnBSON
import CairnDatabase
import CairnProtocol
import CairnRouter
import Testing

/// One collection is about to take another's name, and is dropped at the last moment.
@MainActor
@Suite struct NameExchangeTests {
    private nonisolated static let commands: [(database: String, body: Document)] = [
        ("admin", ["shardCollection": "test.users", "key": ["_id": "hashed"]]),
        ("test", ["convertToCapped": "users", "size": 1_000_000]),
        ("test", ["aggregate": "new", "pipeline": [["$out": "users"]], "cursor": [:]]),
        ("admin", ["renameCollection": "test.new", "to": "test.users", "dropTarget": true]),
    ]

    /// The router that asked ends right after its request, so that it can take nothing back.
    @Test(arguments: commands.indices) func theOtherOneKeepsItsNameAndDocuments(command: Int) async throws {
        let cluster = try await TestCluster.withUsers(60, for: .sharded)
        _ = try await cluster.insert("new", [["_id": "new"]])
        var (wasSent, wasDropped, hasArrived) = (false, false, false)
        cluster.delays = { request, _ in
            guard Self.isExchange(request), !wasSent else { return nil }
            wasSent = true
            let id = request.documents[1]["q"]?.asDocument?["_id"]?.int64Exactly
            let all = (1...6).flatMap { cluster.group($0).replica.database.descriptors }
            let name = all.first { Int64($0.id.rawValue) == id }?.name ?? ""
            routerTask {
                wasDropped = await cluster.routers[1].run(ClientCommand(test: ["drop": .text(name)]))["ok"] == 1
            }
            return 1_000_000_000
        }
        cluster.onRequest = { request, _ in hasArrived = hasArrived || Self.isExchange(request) }
        cluster.losesRequest = { _, _ in hasArrived }
        let (database, body) = Self.commands[command]
        #expect(try await cluster.run(body, database: database)["ok"] == 0)
        #expect(wasDropped && hasArrived)
        cluster.losesRequest = { _, _ in false }
        try await cluster.resumeCatalogWork()
        cluster.clock.advance(nanoseconds: 61_000_000_000)
        try await cluster.resumeCatalogWork()
        #expect(try await cluster.ok(["count": "users"], router: 1)["n"] == 60)
    }

    private static func isExchange(_ request: GroupRequest) -> Bool {
        request.collection == .catalog && request.operation == .update && request.documents.count == 2
    }
}
