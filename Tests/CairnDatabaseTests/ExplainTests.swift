import CairnBSON
import Testing

@testable import CairnDatabase

@Suite struct ExplainTests {
    private func filled() throws -> TestGroup {
        let group = try TestGroup()
        try group.start([.on(1, ["a": 1]), .on(2, ["b": 1])])
        let documents: [Document] = (0..<300).map { ["_id": Value($0), "a": Value($0 % 3), "b": Value($0 % 100)] }
        try group.run(group.request(.insert, [:], documents))
        return group
    }

    private func explain(
        _ group: TestGroup, _ name: String, _ command: Document, _ verbosity: String = "allPlansExecution"
    ) throws -> Document {
        let command = Document([(name, .document(command))])
        return try group.run(
            group.request(.explain, ["command": .document(command), "verbosity": .string(BSONString(verbosity))])
        ).body
    }

    @Test func eachVerbosityTellsMore() throws {
        let group = try filled()
        let find: Document = ["filter": ["a": 1, "b": 4]]
        let planned = try explain(group, "find", find, "queryPlanner")
        #expect(planned["executionStats"] == nil)
        let planner = try #require(planned["queryPlanner"]?.asDocument)
        #expect(planner["rejectedPlans"]?.asArray?.count == 1)
        #expect(planner["winningPlan"]?.asDocument?["nReturned"] == nil, "nothing was carried out")
        let executed = try #require(try explain(group, "find", find, "executionStats")["executionStats"]?.asDocument)
        #expect(executed["allPlansExecution"] == nil)
        #expect(["nReturned", "totalKeysExamined", "totalDocsExamined"].map { executed[$0] } == [1, 3, 3])
        let all = try #require(try explain(group, "find", find)["executionStats"]?.asDocument)
        let trials = try #require(all["allPlansExecution"]?.asArray).compactMap(\.asDocument)
        #expect(trials.map { $0["nReturned"] } == [1, 1])
        #expect(trials.map { $0["totalKeysExamined"] } == [3, 100])
    }

    @Test func stagesCountWhatTheyDid() throws {
        let group = try filled()
        let find: Document = [
            "filter": ["b": ["$gte": 98], "a": 1], "sort": ["_id": -1], "skip": 1, "limit": 1, "projection": ["a": 1],
        ]
        let body = try explain(group, "find", find, "executionStats")
        var stage = body["executionStats"]?.asDocument?["executionStages"]?.asDocument
        var seen: [(String, Value?)] = []
        while let here = stage {
            seen.append((here["stage"]?.stringValue ?? "", here["nReturned"]))
            #expect(here["isEOF"] == 1 && here["works"] != nil && here["advanced"] == here["nReturned"])
            stage = here["inputStage"]?.asDocument
        }
        #expect(seen.map(\.0) == ["PROJECTION_SIMPLE", "SKIP", "SORT", "FETCH", "IXSCAN"])
        #expect(seen.map(\.1) == [1, 1, 2, 2, 6])
    }

    @Test func boundsAreInTheDirectionOfTheScan() throws {
        let group = try TestGroup()
        try group.start([.on(1, ["a": 1, "b": -1])])
        func bounds(_ find: Document) throws -> Value? {
            var stage = try explain(group, "find", find, "queryPlanner")["queryPlanner"]?.asDocument?["winningPlan"]
            while let inner = stage?.asDocument?["inputStage"] { stage = inner }
            return stage?.asDocument?["indexBounds"]
        }
        let filter: Value = ["a": ["$in": [1, 2]], "b": ["$gt": 1]]
        #expect(try bounds(["filter": filter]) == ["a": ["[1, 1]", "[2, 2]"], "b": ["[inf.0, 1)"]])
        #expect(
            try bounds(["filter": ["a": ["$gt": 1]], "sort": ["a": -1]])
                == ["a": ["[inf.0, 1)"], "b": ["[MinKey, MaxKey]"]])
    }

    @Test func writesAreExplainedWithoutWriting() throws {
        let group = try filled()
        let before = try group.database.contentHash()
        func stages(_ name: String, _ command: Document) throws -> Document? {
            try explain(group, name, command)["executionStats"]?.asDocument?["executionStages"]?.asDocument
        }
        let update = try stages("update", ["q": ["b": 5], "u": ["$set": ["a": 2]], "multi": true])
        #expect(update?["stage"] == "UPDATE" && update?["nMatched"] == 3 && update?["nWouldModify"] == 2)
        let upsert = try stages("update", ["q": ["b": 500], "u": ["$set": ["a": 2]], "upsert": true])
        #expect(upsert?["nWouldUpsert"] == 1)
        let delete = try stages("delete", ["q": ["b": 5], "limit": 0])
        #expect(delete?["stage"] == "DELETE" && delete?["nWouldDelete"] == 3)
        let one = try stages("findAndModify", ["query": ["b": 5], "remove": true, "sort": ["a": 1]])
        #expect(one?["nWouldDelete"] == 1 && one?["inputStage"]?.asDocument?["stage"] == "SORT")
        #expect(try group.database.contentHash() == before)
    }

    @Test func countingEverythingReadsNoDocument() throws {
        let group = try filled()
        let statistics = try explain(group, "count", ["query": [:], "limit": 50])["executionStats"]?.asDocument
        #expect(statistics?["totalDocsExamined"] == 0)
        let stage = statistics?["executionStages"]?.asDocument
        #expect(stage?["stage"] == "RECORD_STORE_COUNT" && stage?["nCounted"] == 50)
    }

    @Test func stagesOfAPipelineFollowItsCursor() throws {
        let group = try filled()
        let pipeline: Document = [
            "pipeline": [["$match": ["b": 7]], ["$group": ["_id": "$a", "n": ["$sum": 1]]], ["$sort": ["n": 1]]]
        ]
        let body = try explain(group, "aggregate", pipeline)
        let stages = try #require(body["stages"]?.asArray).compactMap(\.asDocument)
        #expect(stages.map { $0.first?.name.string } == ["$cursor", "$group", "$sort"])
        #expect(stages.map { $0["nReturned"] } == [3, 3, 3])
        #expect(stages[1]["usedDisk"] == false && stages[2]["usedDisk"] == false)
        let cursor = stages[0]["$cursor"]?.asDocument
        #expect(cursor?["executionStats"]?.asDocument?["totalDocsExamined"] == 3)
        let whole = try explain(group, "aggregate", ["pipeline": [["$match": ["b": 7]]]])
        #expect(whole["stages"] == nil && whole["queryPlanner"] != nil, "a plan does all of it")
    }
}
