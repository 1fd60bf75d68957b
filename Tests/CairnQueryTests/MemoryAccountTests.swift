import CairnBSON
import Testing

@testable import CairnQuery

@Suite("Queries that share a node's memory") struct MemoryAccountTests {
    private static func documents(_ count: Int, of bytes: Int) -> [Document] {
        let text = Value(String(repeating: "p", count: bytes))
        return (0..<count).map { (number: Int) -> Document in ["_id": Value(number), "p": text] }
    }

    /// A node whose memory others have, as far as they get it.
    private func crowded() -> (node: MemoryAccount, others: [MemoryShare]) {
        let node = MemoryAccount(bytesMax: 64 << 20)
        var others: [MemoryShare] = []
        while !node.hasRefused {
            let share = MemoryShare(MemoryAccount(bytesMax: 256 << 20, parent: node))
            try? share.hold(6 << 20)
            others.append(share)
        }
        return (node, others)
    }

    private func context(_ node: MemoryAccount, _ spill: MemorySpill?) -> QueryContext {
        var context = QueryContext()
        context.memory = MemoryAccount(bytesMax: 256 << 20, parent: node)
        context.spill = spill
        return context
    }

    @Test(
        "A small one has room, however much the large ones hold",
        arguments: [
            "{'$sort': {'p': 1}}", "{'$group': {'_id': '$_id', 'p': {'$first': '$p'}}}", "{'$sample': {'size': 200}}",
            "{'$facet': {'a': [{'$sort': {'p': 1}}], 'b': [{'$sort': {'_id': 1}}]}}",
        ])
    func smallQueries(stage: String) throws {
        let (node, others) = crowded()
        #expect(others.count > 5)
        let held = node.heldBytes
        for _ in 0..<20 {
            let pipeline = try Pipeline(parsing: [json(stage)], context: context(node, nil))
            #expect(try !pipeline.makeExecutor().run(Self.documents(200, of: 1_000)).isEmpty)
        }
        #expect(node.heldBytes == held)
        withExtendedLifetime(others) {}
    }

    @Test(
        "A large one goes to the disk earlier instead of failing",
        arguments: [
            "{'$sort': {'p': 1}}", "{'$group': {'_id': '$_id', 'p': {'$push': '$p'}}}",
            "{'$group': {'_id': '$_id', 'p': {'$first': '$p'}}}", "{'$group': {'_id': '$_id', 'p': {'$last': '$p'}}}",
            "{'$group': {'_id': '$_id', 'p': {'$max': '$p'}}}", "{'$group': {'_id': '$_id', 'p': {'$min': '$$ROOT'}}}",
        ])
    func largeQueries(stage: String) throws {
        let (node, others) = crowded()
        let documents = Self.documents(5_000, of: 2_000)
        let spill = MemorySpill()
        let pipeline = try Pipeline(parsing: [json(stage)], context: context(node, spill))
        #expect(try pipeline.makeExecutor().run(documents).count == 5_000)
        #expect(spill.runCount.load(ordering: .relaxed) > 1)
        let refused = try Pipeline(parsing: [json(stage)], context: context(node, nil))
        #expect {
            _ = try refused.makeExecutor().run(documents)
        } throws: {
            ($0 as? QueryError)?.code == .exceededMemoryLimit
        }
        withExtendedLifetime(others) {}
    }

    @Test("Many small runs become few")
    func manyRuns() throws {
        var context = QueryContext()
        context.sortBytesMax = 3_000
        let spill = MemorySpill()
        context.spill = spill
        let executor = try Pipeline(parsing: [["$sort": ["_id": -1]]], context: context).makeExecutor()
        executor.feed(Self.documents(5_000, of: 100))
        executor.finishInput()
        guard case .document(let first) = try executor.poll() else {
            Issue.record("no document")
            return
        }
        #expect(first["_id"] == 4_999)
        #expect(spill.runCount.load(ordering: .relaxed) > 200)
        #expect(spill.openRuns.load(ordering: .relaxed) < 64)
        for number in (0..<4_999).reversed() {
            guard case .document(let document) = try executor.poll() else { break }
            #expect(document["_id"] == Value(number))
        }
    }

    @Test("Cursors that wait may keep an eighth of it")
    func resting() {
        let node = MemoryAccount(bytesMax: 8_000)
        #expect(node.mayRest(600))
        #expect(!node.mayRest(600))
        #expect(node.mayRest(400))
        node.endRest(600)
        #expect(node.mayRest(600))
    }
}

/// Documents that are larger than what can be stored, on their way through a pipeline.
@Suite("Between stages") struct LargeDocumentTests {
    private static let foreign = (0..<8).map { (number: Int) -> Document in
        let text = Value(String(repeating: String(repeating: "p", count: 1 << 10), count: 15 << 10))
        return ["_id": Value(number), "k": Value(number / 4), "p": text]
    }

    private func run(_ stages: [String], _ documents: [Document]) throws -> [Document] {
        let executor = try Pipeline(parsing: stages.map(json)).makeExecutor()
        executor.feed(documents)
        executor.finishInput()
        var results: [Document] = []
        while true {
            switch try executor.poll() {
            case .document(let document): results.append(document)
            case .needsForeign(let request): try RestTests.answer(request, from: Self.foreign, pieces: 1)
            case .finished: return results
            case .needsInput: preconditionFailure("there is no more input")
            }
        }
    }

    private static let join = "{'$lookup': {'from': 'f', 'localField': 'k', 'foreignField': 'k', 'as': 'm'}}"
    private static let sizes = "{'$project': {'n': {'$size': '$m'}, 'i': '$m._id'}}"

    @Test("a join counts what belongs to one document, not what belongs to all")
    func joinedSizes() throws {
        let documents = ["{'_id': 0, 'k': 0}", "{'_id': 1, 'k': 1}", "{'_id': 2, 'k': 2}"].map(json)
        let expected = [
            "{'_id': 0, 'n': 4, 'i': [0, 1, 2, 3]}", "{'_id': 1, 'n': 4, 'i': [4, 5, 6, 7]}",
            "{'_id': 2, 'n': 0, 'i': []}",
        ].map(json)
        #expect(try run([Self.join, Self.sizes], documents) == expected)
    }

    @Test(
        "matches that are taken apart have no bound together",
        arguments: [
            join,
            """
            {'$lookup': {'from': 'f', 'let': {'k': '$k'}, 'as': 'm',
             'pipeline': [{'$match': {'$expr': {'$in': ['$k', '$$k']}}}]}}
            """,
        ])
    func unwound(join: String) throws {
        let results = try run(
            [join, "{'$unwind': {'path': '$m', 'includeArrayIndex': 'i'}}", "{'$project': {'i': 1, 'f': '$m._id'}}"],
            ["{'_id': 0, 'k': [0, 1]}", "{'_id': 1, 'k': [1]}"].map(json))
        let found = results.map { $0["f"]?.intExactly ?? -1 }
        let indexes = results.map { $0["i"]?.intExactly ?? -1 }
        #expect(found == Array(0..<8) + Array(4..<8))
        #expect(indexes == Array(0..<8) + Array(0..<4))
    }

    @Test("one document may have 100 MiB")
    func bound() throws {
        let facet = ["{'$unionWith': 'f'}", "{'$facet': {'a': []}}", "{'$project': {'n': {'$size': '$a'}}}"]
        for (stages, code) in [([Self.join, Self.sizes], ErrorCode(4568)), (facet, ErrorCode(4_031_700))] {
            #expect {
                _ = try run(stages, [["_id": 0, "k": [0, 1]]])
            } throws: {
                ($0 as? QueryError)?.code == code
            }
        }
        #expect(try run([facet[0], "{'$limit': 5}", facet[1], "{'$unwind': '$a'}"], []).count == 5)
    }

    @Test("a client is given no more than 16 MiB at a time")
    func answers() throws {
        try Pipeline.checkAnswer(["p": Value(String(repeating: "p", count: 16 << 20))])
        #expect {
            try Pipeline.checkAnswer(["p": Value(String(repeating: "p", count: (16 << 20) + 20_000))])
        } throws: {
            ($0 as? QueryError)?.code == .bsonObjectTooLarge
        }
    }
}
