import CairnBSON
import CairnRouter
import Testing

/// A router that merges sorted documents projects them itself, and has to do that as a group does.
@MainActor @Suite struct MergedProjectionTests {
    private func cluster(stepsAtOnce: Int) async throws -> TestCluster {
        var options = RouterOptions()
        (options.readsJointly, options.stepsAtOnce) = (false, stepsAtOnce)
        let cluster = try TestCluster(groups: 3, options: options)
        _ = try await cluster.ok(["create": "c", "placement": "spread"])
        let documents: [Document] = (0..<20).map { id in
            ["_id": Value(id), "tags": ["a", "B"], "order": .array(BSONArray((0..<200).map { Value($0 - id) }))]
        }
        #expect(try await cluster.insert("c", documents)["n"] == 20)
        return cluster
    }

    /// With one step the keys and the projection are made apart from the loop.
    @Test(
        arguments: [
            (["tags": "$$given"], 7), (["tags": ["$gt": ["$$NOW", .date(milliseconds: 0)]]], true),
            (["tags": ["$elemMatch": ["$eq": "b"]]], ["B"]), (["tags.$": 1], ["B"]),
        ] as [(Value, Value)], [1, 20_000])
    func itKnowsVariablesTimeCollationAndFilter(asked: (projection: Value, tags: Value), steps: Int) async throws {
        let reply = try await cluster(stepsAtOnce: steps).ok([
            "find": "c", "filter": ["tags": "b"], "sort": ["order": 1], "skip": 2, "projection": asked.projection,
            "let": ["given": 7], "collation": ["locale": "en", "strength": 2],
        ])
        let expected: [Value] = (0..<18).reversed().map { ["_id": Value($0), "tags": asked.tags] }
        #expect(reply["cursor"]?.asDocument?["firstBatch"] == .array(BSONArray(expected)))
    }

    @Test func variablesAreKnownWithoutACollectionToo() async throws {
        let reply = try await TestCluster(groups: 1).ok([
            "find": "none", "filter": ["$expr": "$$given"], "projection": ["a": "$$given"], "let": ["given": 7],
        ])
        #expect(reply["cursor"]?.asDocument?["firstBatch"] == [])
    }
}
