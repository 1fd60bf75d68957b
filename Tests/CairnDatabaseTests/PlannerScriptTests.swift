import CairnBSON
import CairnProtocol
import CairnTestSupport
import Testing

@testable import CairnDatabase

/// Which plan is taken, and which are not, in scripts of these commands:
///
/// ```
/// index 1 {"a": 1}              an index with that number; "unique" may follow
/// documents 5000 a%10 b         _id from 0 on, a = _id modulo 10, b = _id
/// flush                         puts everything into a table
/// find {"a": 1} {"limit": 2}    the stages of the plan, the last one first; then those of the rejected plans
/// ```
private struct ScriptedPlanner {
    let group: TestGroup
    private var count = 0

    init() throws {
        group = try TestGroup()
        try group.start()
    }

    mutating func run(_ command: String) throws -> [String] {
        let words = command.split(separator: " ").map(String.init)
        switch words[0] {
        case "index":
            let isUnique = words.last == "unique"
            let key = try ExtendedJSON.document(
                from: words[2..<words.count - (isUnique ? 1 : 0)].joined(separator: " "))
            var index = IndexDescriptor.on(UInt16(words[1])!, key, unique: isUnique)
            index.name = key.map { "\($0.name)" }.joined(separator: "_")
            try group.addIndex(index)
            try group.run(group.request(.buildIndex, ["index": Value(Int(words[1])!), "steps": 100_000]))
            return []
        case "documents":
            let fields = words.dropFirst(2).map { $0.split(separator: "%").map(String.init) }
            let documents = (count..<count + Int(words[1])!).map { id in
                Document(
                    [("_id", Value(id))]
                        + fields.map { ($0[0], Value($0.count == 1 ? id : id % Int($0[1])!)) })
            }
            count += documents.count
            for start in stride(from: 0, to: documents.count, by: 1_000) {
                let some = Array(documents[start..<min(start + 1_000, documents.count)])
                try group.run(group.request(.insert, [:], some))
            }
            return []
        case "flush":
            try group.engine.flush()
            return []
        case "find":
            let text = words.dropFirst().joined(separator: " ").replacing("} {", with: "}, {")
            let given = try ExtendedJSON.value(from: "[\(text)]").asArray ?? []
            var find: Document = ["filter": given[0] ?? [:]]
            for element in given[1]?.asDocument ?? Document() { find.set(element.name.string, element.value) }
            let planner = try group.run(
                group.request(.explain, ["command": ["find": .document(find)], "verbosity": "queryPlanner"])
            ).body["queryPlanner"]?.asDocument
            let rejected = planner?["rejectedPlans"]?.asArray ?? []
            return [Self.line(planner?["winningPlan"])] + rejected.map { "not " + Self.line($0) }
        default: throw QueryError(.badValue, "no such command: \(command)")
        }
    }

    private static func line(_ stage: Value?) -> String {
        guard let stage = stage?.asDocument else { return "nothing" }
        var text = stage["stage"]?.stringValue ?? "?"
        if let index = stage["indexName"]?.stringValue { text += " \(index)" }
        if let inner = stage["inputStage"] { text += " < \(line(inner))" }
        if let inner = stage["inputStages"]?.asArray { text += " < (\(inner.map(line).joined(separator: ", ")))" }
        return text
    }
}

@Suite struct PlannerScriptTests {
    @Test(arguments: GoldenScript.all(in: "Scripts"))
    func script(_ script: GoldenScript) throws {
        var planner = try ScriptedPlanner()
        try script.check { command in try planner.run(command) }
    }

    @Test func scriptsAreFound() { #expect(GoldenScript.all(in: "Scripts").count >= 4) }

    /// What is not in memory is no reason for another plan: the question waits for the disk.
    @Test func sizesOfClosedTablesAreWaitedFor() throws {
        let group = try TestGroup()
        try group.start([.on(1, ["a": 1]), .on(2, ["b": 1])])
        try group.run(
            group.request(.insert, [:], (0..<3_000).map { ["_id": Value($0), "a": Value($0 % 3), "b": Value($0)] }))
        try group.engine.flush()
        try group.reopen()
        try group.lead(term: 2)
        let evaluation = group.database.evaluate(
            group.request(.find, ["filter": ["a": 1, "b": 7]]), group.context, mode: .cacheOnly)
        guard case .deferred(let read) = evaluation.outcome else {
            Issue.record("answered without the disk")
            return
        }
        guard case .reply(let reply)? = group.database.conclude(read.run(), group.context) else {
            Issue.record("no reply")
            return
        }
        #expect(reply.documents.map { $0["_id"] } == [7])
        #expect(try group.plan(["a": 1, "b": 7]).index == "b_1")
    }
}
