import CairnBSON
import CairnProtocol
import CairnStorage
import CairnTestSupport
import Testing

@testable import CairnDatabase

/// Writes whose documents another thread looks for, while others write more than a loop can compare them with.
@Suite struct LongSearchTests {
    private static let count = 3_000
    private let group: TestGroup

    init() throws {
        // A walk over the collection on the loop ends with an error.
        var options = GroupDatabaseOptions()
        (options.stepsAtOnce, options.writeStepsMax) = (1_000, 8_000)
        group = try TestGroup(options: options)
        try group.start()
        try group.run(group.request(.insert, [:], (0..<Self.count).map { ["_id": Value($0), "n": Value($0)] }))
    }

    /// - Parameter meanwhile: called between each search and the evaluation that goes by it, with the search's number.
    private func answer(_ request: GroupRequest, meanwhile: (Int) throws -> Void = { _ in }) throws -> Document {
        var (prepared, searches) = (PreparedWrite?.none, 0)
        for _ in 0..<200 {
            let before = prepared.map { [$0.preparedFrom, $0.rounds] }
            if let answer = try group.step(request, .cacheOnly, &prepared) { return try answer.result.get().body }
            guard prepared.map({ [$0.preparedFrom, $0.rounds] }) != before else { continue }
            searches += 1
            try meanwhile(searches)
        }
        throw DatabaseError(.malformed, "\(request.operation) has no end")
    }

    private func flood(_ round: Int, count: Int = RecentRecords.changedMax + 1) throws {
        try group.run(group.request(.insert, [:], (0..<count).map { ["_id": Value(round * 100_000 + $0)] }))
    }

    private func increment(_ filters: Document..., upsert: Bool = false) -> GroupRequest {
        group.request(
            .update, [:], filters.map { ["q": .document($0), "u": ["$inc": ["v": 1]], "upsert": .bool(upsert)] })
    }

    @Test(arguments: [0, 1, 3, 6]) func F11_anUpsertSeesWhatAnyFloodHasBrought(insertedAfter: Int) throws {
        let reply = try answer(increment(["n": -1], upsert: true)) { search in
            if search == insertedAfter { try group.insert(["_id": -1, "n": -1]) }
            if search < 6 { try flood(search) }
        }
        #expect(reply["n"] == 1 && (reply["upserted"] != nil) == (insertedAfter == 0), "\(reply)")
        #expect(try group.find(["n": -1]).map { $0["v"] } == [1])
    }

    @Test func F11_theCollectionIsWalkedOnceAndThenOnlyWhatWasWritten() throws {
        var before: UInt64 = 0
        let reply = try answer(increment(["n": 2_999])) { search in
            guard search == 1 else { return }
            try flood(search, count: 30_000)
            before = group.engine.statistics.lookups
        }
        #expect(reply["nModified"] == 1)
        #expect((30_000..<30_100).contains(group.engine.statistics.lookups - before))
    }

    @Test(arguments: 1...12 as ClosedRange<UInt64>) func F11_aSortedWriteTakesWhatIsFirstInTheEnd(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let (filter, sort): (Document, Value) = (["n": ["$lt": seed % 3 == 0 ? 10 : 5_000]], ["n": 1, "_id": 1])
        var first: [Value] = []
        let body: Document = ["query": .document(filter), "sort": sort, "update": ["$set": ["taken": true]]]
        _ = try answer(group.request(.findAndModify, body)) { search in
            guard search < 5 else { return }
            let best = try group.ids(filter, ["sort": sort, "limit": Value(Int.random(in: 1...24, using: &random))])
            for id in best + [Value(Int.random(in: 0..<Self.count, using: &random))] {
                if Int.random(in: 0..<3, using: &random) == 0 {
                    try group.delete(["_id": id])
                } else {
                    try group.update(["_id": id], ["$set": ["n": Value(Int.random(in: 0..<200, using: &random))]])
                }
            }
            try flood(search)
            first = try group.ids(filter, ["sort": sort, "limit": 1])
        }
        #expect(try group.ids(["taken": true]) == first)
    }

    @Test func F10_aDocumentThatAllChangeIsLookedForOnce() throws {
        _ = try answer(increment(["n": 2_999])) { _ in try group.update(["_id": 2_999], ["$inc": ["v": 1]]) }
        #expect(try group.find(["_id": 2_999]).first?["v"] == 2)
    }

    @Test func F01_theRoundsOfOneStatementBringNoOtherSearchToTheLoop() throws {
        let reply = try answer(increment(["n": 2_997], ["n": ["$gt": 2_998]], ["n": 2_998])) { search in
            if search < 6 { try flood(search) }
        }
        #expect(reply["nModified"] == 3, "\(reply)")
    }

    @Test func aFilterThatFailsFarBehindGivesItsOwnError() throws {
        let reply = try answer(increment(["n": 2_999, "$expr": ["$divide": [1, ["$subtract": ["$n", 2_999]]]]]))
        #expect(WriteReply(reply).firstError?.message.contains("$divide") == true, "\(reply)")
    }

    @Test func aSearchThatNeverCatchesUpEndsWithAdvice() throws {
        let reply = try answer(increment(["n": -1], upsert: true)) { search in
            try flood(search, count: 1)
            // As a large transaction does.
            let applied = group.database.appliedPosition
            group.database.evaluator?.recent.forget(through: applied)
        }
        #expect(WriteReply(reply).firstError?.code == .writeConflict)
        #expect(try group.find(["n": -1]).isEmpty)
    }

    @Test func aSearchOfAFormerTermCountsForNothing() throws {
        let reply = try answer(increment(["n": 2_999])) { search in
            guard search == 1 else { return }
            group.database.endTerm()
            try group.lead(term: 2)
            try group.update(["_id": 2_999], ["$set": ["n": 0]])
        }
        #expect(reply["n"] == 0 && reply["writeErrors"] == nil, "\(reply)")
    }

    @Test func keysAreKeptWhileASearchNeedsThemAndUpToABound() {
        var recent = RecentRecords()
        let (key, start) = ([UInt8](repeating: 1, count: 1 << 20), recent.mark(at: 0))
        var held: RecentRecords.Mark? = recent.keepAll(after: 0)
        for position in 1...10 { recent.note(key, at: TipPosition(position)) }
        recent.trim()
        withExtendedLifetime(held) { #expect(recent.knowsAll(after: start)) }
        held = nil
        recent.trim()
        #expect(!recent.knowsAll(after: start))
        let endless = recent.keepAll(after: 10)
        for position in 11...150 { recent.note(key, at: TipPosition(position)) }
        #expect(!recent.knowsAll(after: endless))
    }
}
