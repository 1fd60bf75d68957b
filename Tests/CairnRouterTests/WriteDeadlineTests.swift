import CairnBSON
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
}
