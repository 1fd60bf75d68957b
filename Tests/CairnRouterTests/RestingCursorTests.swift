import CairnBSON
import CairnDatabase
import CairnQuery
import CairnRouter
import CairnSimulator
import Testing

/// Cursors that merge what several groups sent, while their clients take their time.
@MainActor @Suite("Idle cursors of a router")
struct RestingCursorTests {
    private static let count = 1_200
    private let cluster: TestCluster
    private let folder: SpillFolder
    private let memory = MemoryAccount(bytesMax: 1 << 20)

    init() async throws {
        var options = RouterOptions()
        // Cursors that wait may keep an eighth of it.
        options.queryMemory = memory
        options.readsJointly = false
        cluster = try TestCluster(groups: 6, options: options)
        folder = try SpillFolder(in: "/spill", SimulatedFileSystem(seed: 1), reserveBytes: 0)
        cluster.routers[0].cursors.spill = folder
        let pad = Value(String(repeating: "x", count: 500))
        let documents = (0..<Self.count).map { (number: Int) -> Document in
            let order = number * 7 % Self.count
            return ["_id": Value(number), "r": Value(order), "p": pad]
        }
        _ = try await cluster.insert("a", documents)
    }

    private func open(_ command: Document) async throws -> (first: [Document], id: Value) {
        let cursor = try #require(try await cluster.ok(command)["cursor"]?.asDocument)
        let first = cursor["firstBatch"]?.asArray?.compactMap(\.asDocument) ?? []
        return (first, try #require(cursor["id"]))
    }

    private func rest(of id: Value, batchSize: Int) async throws -> [Document] {
        var found: [Document] = []
        var next = id
        while next != 0 {
            let reply = try await cluster.ok(["getMore": next, "collection": "a", "batchSize": Value(batchSize)])
            let cursor = try #require(reply["cursor"]?.asDocument)
            found += cursor["nextBatch"]?.asArray?.compactMap(\.asDocument) ?? []
            next = cursor["id"] ?? 0
        }
        return found
    }

    @Test(
        arguments: [
            ["find": "a", "sort": ["r": 1], "batchSize": 60],
            ["find": "a", "sort": ["r": 1], "projection": ["r": 1], "batchSize": 60], ["find": "a", "batchSize": 60],
            ["aggregate": "a", "pipeline": [["$sort": ["r": 1]], ["$set": ["q": "$r"]]], "cursor": ["batchSize": 60]],
            ["aggregate": "a", "pipeline": [["$skip": 1], ["$sort": ["r": 1]]], "cursor": ["batchSize": 60]],
            [
                "aggregate": "a",
                "pipeline": [
                    ["$group": ["_id": "$r", "p": ["$first": "$p"], "r": ["$first": "$r"]]], ["$sort": ["r": 1]],
                ],
                "cursor": ["batchSize": 60],
            ],
        ] as [Document])
    func leaveTheMemoryToOthersAndGoOnWhereTheyWere(command: Document) async throws {
        var cursors: [(first: [Document], id: Value)] = []
        for _ in 0..<6 { cursors.append(try await open(command)) }
        #expect(folder.heldBytes > 0)
        // One keeps what it has, if that is little; a merge of any of them would need more than is left otherwise.
        #expect(memory.heldBytes <= 128 << 10)
        let expected = try await open(command)
        let whole = try await expected.first + rest(of: expected.id, batchSize: 10_000)
        #expect(whole.count >= Self.count - 1)
        if command["sort"] != nil { #expect(whole.map { $0["r"]?.intExactly } == Array(0..<Self.count)) }
        for (first, id) in cursors.dropLast() {
            let found = try await first + rest(of: id, batchSize: 77)
            #expect(found.count == whole.count)
            // Without an order there is none to keep.
            if command["sort"] != nil { #expect(found == whole) } else { #expect(Set(found) == Set(whole)) }
        }
        try await cluster.ok(["killCursors": "a", "cursors": [cursors[5].id]])
        cursors = []
        #expect(folder.heldBytes == 0)
    }
}
