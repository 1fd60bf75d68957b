import CairnBSON
import CairnProtocol
import CairnTestSupport
import Testing

@testable import CairnDatabase

/// Index builds whose entries a worker makes while documents are written.
@Suite struct IndexRunTests {
    private let group: TestGroup

    init() throws {
        var options = GroupDatabaseOptions()
        options.entriesOfDocumentAtOnce = 24
        group = try TestGroup(options: options)
    }

    /// Fills the index, and calls `meanwhile` whenever a worker has handed a run back.
    private func build(meanwhile: () throws -> Void) throws {
        var reply = try group.run(group.request(.buildIndex, ["index": 1, "steps": 1])).body
        while let resume = reply["resume"], reply["done"] != true {
            let request = group.request(.buildIndex, ["index": 1, "resume": resume])
            var prepared: PreparedWrite?
            var answer = try group.step(request, .cacheOnly, &prepared)
            if case .made(_?)? = prepared?.indexRun { try meanwhile() }
            while answer == nil { answer = try group.step(request, .cacheOnly, &prepared) }
            reply = try #require(answer).result.get().body
        }
    }

    @Test(arguments: 1...8)
    func whatIsWrittenBehindTheWorkersBackGetsTheEntriesOfItsNewState(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        func value() -> Value {
            let many = Value.array(BSONArray((0..<40).map { Value($0) }))
            return [1, 2, 2.0, "a", .null, [1, 2], [2, 3, 4], [], 7, 8, 9, many].randomElement(using: &random)!
        }
        try group.start(layout: seed % 2 == 0 ? .byBirth : .byID)
        try group.run(group.request(.insert, [:], (0..<200).map { ["_id": Value($0), "a": value()] }))
        try group.addIndex(.on(1, ["a": 1], sparse: seed % 3 == 0))
        var runs = 0
        try build {
            runs += 1
            if runs % 7 == 0 {
                group.database.endTerm()
                try group.lead(term: UInt64(runs))
            }
            let ids: Document = ["_id": ["$mod": [9, Value(Int.random(in: 0..<9, using: &random))]]]
            switch Int.random(in: 0..<5, using: &random) {
            case 0: try group.update(ids, ["$set": ["other": Value(runs)]], ["multi": true])
            case 1: try group.update(ids, ["$unset": ["a": 1]], ["multi": true])
            case 2 where runs % 3 == 0: try group.delete(ids)
            case 3: try group.insert(["_id": Value(1_000 + runs), "a": value()])
            default: try group.update(ids, ["$set": ["a": value()]], ["multi": true])
            }
        }
        #expect(runs > 7)
        #expect(try group.plan(["a": 2]).index == "a_1")
        let scanned = try group.ids(["a": 2], ["hint": ["$natural": 1]])
        #expect(try group.ids(["a": 2]).sorted() == scanned.sorted())
        try group.validate()
    }

    @Test func anArrayThatOnlyAWorkerHasSeenMakesTheIndexMultikey() throws {
        try group.start()
        try group.run(group.request(.insert, [:], (0..<60).map { ["_id": Value($0), "a": $0 == 30 ? [1, 5] : 0] }))
        try group.addIndex(.on(1, ["a": 1]))
        try build {}
        #expect(try group.ids(["a": ["$gt": 0]]) == [30])
        #expect(try group.ids(["a": ["$gt": 4, "$lt": 2]]) == [30])
    }

    @Test func aDocumentThatCannotBeIndexedEndsTheBuildWithItsError() throws {
        try group.start()
        let documents: [Document] = (0..<60).map { ["_id": Value($0), "a": [1, 2], "b": $0 == 30 ? [1, 5] : 0] }
        try group.run(group.request(.insert, [:], documents))
        try group.addIndex(.on(1, ["a": 1, "b": 1]))
        let failure = #expect(throws: GroupFailure.self) { try build {} }
        guard case .error(let error)? = failure else { throw DatabaseError(.malformed, "another failure") }
        #expect(error.code == .cannotIndexParallelArrays)
    }
}
