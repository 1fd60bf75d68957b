import CairnBSON
import CairnProtocol
import CairnQuery
import CairnStorage
import Dispatch
import Synchronization
import Testing

@testable import CairnDatabase

/// Three threads that help whoever asks.
private final class ThreeHelpers: QueryHelpers {
    let calls = Atomic(0)

    func help(_ work: @escaping @Sendable () -> Void) {
        calls.wrappingAdd(1, ordering: .relaxed)
        for _ in 0..<3 { DispatchQueue.global().async(execute: work) }
    }
}

/// Long queries that several threads carry out find what one thread finds.
@Suite struct SharedQueryTests {
    private static let count = 6_000
    private let helpers = ThreeHelpers()
    private let group: TestGroup

    init() throws {
        var options = GroupDatabaseOptions()
        // What is deferred counts as long at once.
        options.stepsOfShortReads = 1
        options.helpers = helpers
        group = try TestGroup(options: options)
        try group.start([.on(1, ["indexed": 1])])
        for half in 0..<2 {
            for start in stride(from: half * Self.count / 2, to: (half + 1) * Self.count / 2, by: 500) {
                try group.run(group.request(.insert, [:], (start..<start + 500).map(Self.document)))
            }
            // One half is in tables, the other one in memory.
            if half == 0 {
                group.engine.requestFlush()
                group.background.runAll()
            }
        }
    }

    private static func document(_ n: Int) -> Document {
        [
            "_id": Value(n), "few": Value(n % 7), "many": Value(n * 7919 % 3_001), "part": .double(Double(n) / 3),
            "text": Value(String(repeating: "x", count: n % 50)), "list": [Value(n % 3), Value(n % 5)],
            "indexed": Value(n),
        ]
    }

    /// What the query finds, and whether others were asked to help.
    private func run(
        _ operation: GroupOperation, _ body: Document, interrupted: Bool = false
    ) throws -> (reply: GroupReply, isShared: Bool) {
        let before = helpers.calls.load(ordering: .relaxed)
        let evaluation = group.database.evaluate(group.request(operation, body), group.context, mode: .cacheOnly)
        guard case .deferred(var read) = evaluation.outcome else {
            throw DatabaseError(.malformed, "it was not deferred")
        }
        var outcome = read.run()
        while let long = group.database.longRead(of: outcome) {
            read = long
            if interrupted { read.interruption?.raise() }
            outcome = read.run()
        }
        switch group.database.conclude(outcome, group.context) {
        case .reply(let reply): return (reply, helpers.calls.load(ordering: .relaxed) > before)
        case .failure(let failure): throw failure
        case nil: throw DatabaseError(.malformed, "the read was a preparation")
        }
    }

    /// As one thread finds it.
    private func alone(_ operation: GroupOperation, _ body: Document) throws -> GroupReply {
        let evaluation = group.database.evaluate(group.request(operation, body), group.context)
        guard case .answer(.reply(let reply)) = evaluation.outcome else {
            throw DatabaseError(.malformed, "no reply but \(evaluation.outcome)")
        }
        return reply
    }

    @Test(
        arguments: [
            [["$group": ["_id": "$few", "n": ["$sum": 1], "mean": ["$avg": "$part"], "most": ["$max": "$many"]]]],
            [["$group": ["_id": "$few", "first": ["$first": "$_id"], "last": ["$last": "$_id"]]]],
            [["$match": ["many": ["$lt": 50]]], ["$group": ["_id": .null, "all": ["$push": "$_id"]]]],
            [["$match": ["many": -1]], ["$group": ["_id": 1, "n": ["$sum": 1]]]],
            [["$unwind": "$list"], ["$group": ["_id": "$list", "n": ["$sum": 1]]], ["$sort": ["n": -1, "_id": 1]]],
            [["$sort": ["many": 1, "_id": -1]], ["$skip": 5], ["$limit": 20], ["$project": ["many": 1]]],
            [
                ["$group": ["_id": "$few", "spread": ["$stdDevPop": "$many"]]], ["$match": ["_id": ["$gt": 3]]],
                // The last digits depend on which documents are put together first.
                ["$project": ["spread": ["$round": ["$spread", 9]]]],
            ],
        ] as [[Document]])
    func aPipelineThatLeavesLittle(stages: [Document]) throws {
        let body: Document = ["pipeline": .array(BSONArray(stages.map(Value.document)))]
        let found = try run(.aggregate, body)
        #expect(found.isShared)
        #expect(try found.reply.documents == alone(.aggregate, body).documents)
    }

    @Test func F04_threadsShareALongFilterAndALongStage() throws {
        let listed: Value = ["$in": .array(BSONArray((0..<20_000).map { Value(2 * $0) }))]
        let pipeline: Value = [
            ["$match": ["many": listed]], ["$unwind": "$list"], ["$match": ["list": listed]],
            ["$group": ["_id": "$few", "n": ["$sum": 1]]],
        ]
        let found = try run(.aggregate, ["pipeline": pipeline])
        #expect(found.isShared && found.reply.documents.count == 7)
        #expect(try found.reply.documents == alone(.aggregate, ["pipeline": pipeline]).documents)
    }

    /// Nothing is gained where putting together is most of the work.
    @Test func aPipelineThatLeavesMuchIsBegunAnewByOneThread() throws {
        let body: Document = [
            "pipeline": [["$group": ["_id": "$_id", "whole": ["$push": "$$ROOT"]]]], "batchSize": 10_000,
        ]
        let found = try run(.aggregate, body)
        #expect(found.isShared && found.reply.documents.count == Self.count)
        #expect(try found.reply.documents == alone(.aggregate, body).documents)
    }

    /// Four documents of different parts, and 16 MB of each.
    @Test func aPipelineThatNeedsMuchMemoryIsBegunAnewByOneThread() throws {
        let body: Document = [
            "pipeline": [
                ["$match": ["many": ["$lt": 2]]],
                ["$group": ["_id": .null, "all": ["$push": ["$range": [0, 1_000_000]]]]],
                ["$project": ["lengths": ["$map": ["input": "$all", "in": ["$size": "$$this"]]]]],
            ]
        ]
        let found = try run(.aggregate, body)
        #expect(found.isShared && found.reply.documents.count == 1)
        #expect(found.reply.documents.first?["lengths"]?.asArray?.allSatisfy { $0 == 1_000_000 } == true)
    }

    @Test(arguments: [["many": ["$lt": 1_000]], ["text": ["$regex": "^x{40}"]], ["many": -1]] as [Document])
    func countingWhatMatches(filter: Document) throws {
        for options: Document in [[:], ["skip": 7]] {
            let body = options.appending("query", .document(filter))
            let found = try run(.count, body)
            #expect(found.isShared)
            #expect(try found.reply.body["n"] == alone(.count, body).body["n"])
        }
    }

    @Test func theFirstDocumentsOfAnOrder() throws {
        let body: Document = [
            "filter": ["few": ["$ne": 3]], "sort": ["many": -1, "_id": 1], "skip": 3, "limit": 30,
            "projection": ["many": 1],
        ]
        let found = try run(.find, body)
        #expect(found.isShared && found.reply.documents.count == 30)
        #expect(try found.reply.documents == alone(.find, body).documents)
    }

    @Test func aQueryThatAnIndexAnswersIsOneThreadsWork() throws {
        let body: Document = [
            "pipeline": [["$match": ["indexed": ["$gte": 0]]], ["$group": ["_id": "$few", "n": ["$sum": 1]]]],
            "hint": ["indexed": 1],
        ]
        let found = try run(.aggregate, body)
        #expect(!found.isShared && found.reply.documents.count == 7)
    }

    @Test func anErrorOfAPartIsTheQuerys() {
        let body: Document = ["pipeline": [["$group": ["_id": ["$divide": [1, ["$subtract": ["$_id", 5_500]]]]]]]]
        #expect(throws: GroupFailure.self) { try run(.aggregate, body) }
    }

    @Test func allThreadsEndWithAnInterruption() throws {
        let body: Document = ["pipeline": [["$group": ["_id": "$few", "n": ["$sum": 1]]]]]
        #expect {
            try run(.aggregate, body, interrupted: true)
        } throws: { error in
            guard case GroupFailure.error(let error)? = error as? GroupFailure else { return false }
            return error.code == .interrupted
        }
    }
}

@Suite struct SharedWorkTests {
    private struct Trouble: Error {}

    @Test(arguments: [false, true]) func outcomesComeInTheOrderOfTheParts(isHelped: Bool) throws {
        let work = SharedWork(count: 300) { $0 * 2 }
        if isHelped { work.share(with: ThreeHelpers()) }
        var outcomes: [Int] = []
        while let outcome = try work.next() { outcomes.append(outcome) }
        #expect(outcomes == (0..<300).map { $0 * 2 })
        #expect(try work.next() == nil)
        work.stop()
    }

    @Test func anErrorComesWhenItsPartIsAskedFor() throws {
        let work = SharedWork(count: 100) { part -> Int in
            if part == 5 { throw Trouble() }
            return part
        }
        work.share(with: ThreeHelpers())
        for part in 0..<5 { #expect(try work.next() == part) }
        #expect(throws: Trouble.self) { try work.next() }
        work.stop()
    }

    /// What the parts read may be let go then.
    @Test func nothingIsUnderWayOnceItHasStopped() throws {
        let underWay = Mutex(0)
        let work = SharedWork(count: 10_000) { part -> Int in
            underWay.withLock { $0 += 1 }
            defer { underWay.withLock { $0 -= 1 } }
            for _ in 0..<10_000 { try WorkMeter.count() }
            return part
        }
        work.share(with: ThreeHelpers())
        #expect(try work.next() == 0)
        work.stop()
        #expect(underWay.withLock { $0 } == 0)
    }
}
