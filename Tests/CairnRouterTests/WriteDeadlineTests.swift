import CairnBSON
import CairnProtocol
import CairnRouter
import Testing

@MainActor @Suite struct WriteDeadlineTests {
    @Test func F02_aWriteOfManyMegabytesMayWaitLongerForItsTurn() async throws {
        let cluster = try TestCluster(groups: 1)
        var budget: UInt32 = 0
        cluster.onRequest = { request, _ in
            if request.operation == .insert || request.operation == .findAndModify {
                budget = request.budgetMilliseconds
            }
        }
        _ = try await cluster.insert("stones", [["_id": 1]])
        #expect((10_000...15_000).contains(budget))
        let large: Document = ["text": Value(String(repeating: "a", count: 5_000_000))]
        _ = try await cluster.insert("stones", [large])
        #expect((20_000...25_000).contains(budget))
        budget = 0
        try await cluster.ok(["findAndModify": "stones", "query": ["_id": 1], "update": .document(large)])
        #expect((20_000...25_000).contains(budget))
    }

    @Test(arguments: [1, 6])
    func aWriteThatSearchesTakesAsLongAsItsClientAllows(groups: Int) async throws {
        let cluster = try TestCluster(groups: groups)
        _ = try await cluster.insert("stones", (0..<3).map { ["_id": .int32($0), "n": .int32($0)] })
        let changes: Set<GroupOperation> = [.update, .delete, .findAndModify]
        var budgets: [UInt32] = []
        cluster.onRequest = { request, _ in
            if changes.contains(request.operation) { budgets.append(request.budgetMilliseconds) }
        }
        cluster.delays = { request, _ in request.operation == .find ? 20_000_000_000 : nil }
        let update: Document = ["update": "stones", "updates": [["q": ["n": 0], "u": ["$set": ["a": 1]]]]]
        #expect(try await cluster.ok(update)["n"] == 1)
        #expect(try await cluster.ok(["delete": "stones", "deletes": [["q": ["n": 1], "limit": 1]]])["n"] == 1)
        try await cluster.ok(["findAndModify": "stones", "query": ["n": 2], "remove": true])
        #expect(budgets == [0, 0, 0])
        cluster.delays = { _, _ in nil }
        try await cluster.ok(update.appending("maxTimeMS", 5_000))
        #expect((4_000...5_000).contains(budgets[3]))
    }
}
