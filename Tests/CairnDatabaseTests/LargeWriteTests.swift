import CairnBSON
import CairnProtocol
import CairnStorage
import CairnTestSupport
import Testing

@testable import CairnDatabase

/// Writes of many statements, of which a group does a share at a time.
@Suite struct LargeWriteTests {
    let group: TestGroup

    init() throws {
        group = try TestGroup()
        try group.start([.on(1, ["u": 1], unique: true)])
    }

    private func body(of answer: GroupAnswer?) throws -> Document {
        guard case .reply(let reply)? = answer else { throw DatabaseError(.malformed, "no reply but \(answer as Any)") }
        return reply.body
    }

    private func upserts(_ keys: Range<Int>, _ number: Int64 = 1, part: Int32 = 0) -> GroupRequest {
        let statements = keys.map { key -> Document in
            ["q": ["k": Value(key)], "u": ["$inc": ["n": 1], "$set": ["u": Value(key)]], "upsert": true]
        }
        return group.request(
            .update, part == 0 ? [:] : ["part": .int32(part)], statements, session: .test(1, number),
            statements: keys.map { Int32($0) })
    }

    @Test(arguments: [ReadMode.any, .cacheOnly])
    func F01_upsertsByAFieldWithoutAnIndexAreCutAndOthersHaveTheirTurn(mode: ReadMode) throws {
        let request = upserts(0..<300)
        var prepared: PreparedWrite?
        var answer: GroupAnswer?
        var shares = 0
        while answer == nil {
            let before = try group.find([:]).count
            answer = try group.step(request, mode, &prepared)
            let written = try group.find([:]).count - before
            #expect(written <= 10, "a share is some statements")
            shares += written > 0 ? 1 : 0
            // Somebody else's write is not held up.
            try group.update(["_id": "other"], ["$inc": ["n": 1]], ["upsert": true])
        }
        #expect(shares >= 30)
        let reply = try body(of: answer)
        #expect(reply["n"] == 300 && reply["upserted"]?.asArray?.count == 300)
        #expect(try group.find(["k": ["$gte": 0]]).allSatisfy { $0["n"] == 1 })
        #expect(try group.run(request).body["n"] == 300, "a retry is answered")
        #expect(try group.find(["n": 1, "k": ["$gte": 0]]).count == 300)
    }

    @Test(arguments: 1...5 as ClosedRange<UInt64>)
    func F01_statementsThatWereLookedForTogetherSeeWhatEachOtherWrote(seed: UInt64) throws {
        var options = GroupDatabaseOptions()
        (options.changeCostAtOnce, options.stepsAtOnce) = (2_000, 2_000)
        let group = try TestGroup(options: options)
        try group.start()
        var random = SeededGenerator(seed: seed)
        // Each document's `k`, and how often it was changed. There are too many for a search where others wait.
        var model = (0..<3_000).map { (k: $0, n: 0) }
        _ = try group.run(group.request(.insert, [:], model.map { ["_id": Value($0.k), "k": Value($0.k), "n": 0] }))
        var statements: [Document] = []
        while statements.count < 400 {
            let (from, to) = (Int.random(in: -8..<8, using: &random), Int.random(in: -8..<8, using: &random))
            guard !model.contains(where: { $0.k == to }) else { continue }
            statements.append(["q": ["k": Value(from)], "u": ["$set": ["k": Value(to)], "$inc": ["n": 1]]])
            if let id = model.firstIndex(where: { $0.k == from }) { model[id] = (to, model[id].n + 1) }
        }
        let request = group.request(.update, [:], statements, session: .test(1, 1))
        var prepared: PreparedWrite?
        var foundTogether = 0
        while try group.step(request, .cacheOnly, &prepared) == nil {
            foundTogether = max(foundTogether, prepared?.found.count ?? 0)
        }
        #expect(foundTogether > 100)
        for (id, (k, n)) in model.prefix(8).enumerated() {
            #expect(try group.find(["_id": Value(id)]) == [["_id": Value(id), "k": Value(k), "n": Value(n)]])
        }
    }

    @Test func C11_theNextLeaderGoesOnWithTheStatementsThatAreLeft() throws {
        for seed in UInt64(1)...10 {
            var random = SeededGenerator(seed: seed)
            let request = upserts(0..<60, Int64(seed))
            var prepared: PreparedWrite?
            var answer: GroupAnswer?
            while answer == nil {
                answer = try group.step(request, random.oneIn(2) ? .any : .cacheOnly, &prepared)
                guard random.oneIn(4) else { continue }
                group.database.endTerm()
                try group.lead(term: group.term + 1)
                prepared = nil
            }
            #expect(try body(of: answer)["n"] == 60, "seed \(seed)")
            #expect(try group.find(["k": ["$gte": 0]]).allSatisfy { $0["n"] == Value(Int(seed)) }, "seed \(seed)")
        }
    }

    @Test func whatIsWrongWithStatementsIsToldOnceHoweverOftenTheWriteIsCut() throws {
        try group.insert(["_id": 7, "u": 7])
        let documents = (0..<200).map { id -> Document in ["_id": Value(id), "u": Value(id % 100)] }
        let body = try group.run(group.request(.insert, ["ordered": false], documents, session: .test(1, 1))).body
        // 7 is there, 107 has its value, and 100 to 199 have those of 0 to 99.
        #expect(body["n"] == 99)
        let errors = (body["writeErrors"]?.asArray).map(Array.init) ?? []
        #expect(errors.count == 101)
        #expect(Set(errors.compactMap { $0.asDocument?["index"]?.int64Exactly }).count == 101)
        let ordered = try group.run(group.request(.insert, [:], [["_id": 500], ["_id": 7], ["_id": 501]])).body
        #expect(ordered["n"] == 1 && ordered["writeErrors"]?.asArray?.count == 1)
    }

    @Test func partsOfANumberedWriteAreRememberedApartAndEndWithIt() throws {
        let size = Int(GroupRequest.statementsOfPart)
        try group.run(upserts(0..<5))
        let second = upserts(size..<size + 5, part: 1)
        try group.run(second)
        #expect(try group.run(second).body["n"] == 5)
        #expect(try group.find(["n": 1]).count == 10, "a retry of a part changes nothing")
        // The session goes on: a part of the old write that comes late is not carried out.
        try group.run(upserts(0..<1, 2))
        #expect(try group.error(second).code == .transactionTooOld)
    }

    @Test func aWriteThatWasCarriedOutBeforeThereWerePartsIsNotRepeated() throws {
        let size = GroupRequest.statementsOfPart
        let numbers = [size - 1, size, size + 1]
        let statements = numbers.map { _ -> Document in ["q": ["_id": 1], "u": ["$inc": ["n": 1]]] }
        try group.insert(["_id": 1, "n": 0])
        try group.run(group.request(.update, [:], statements, session: .test(1, 1), statements: numbers))
        let part = group.request(
            .update, ["part": 1], Array(statements[1...]), session: .test(1, 1), statements: Array(numbers[1...]))
        #expect(try group.run(part).body["n"] == 2)
        #expect(try group.find([:]).first?["n"] == 3)
    }

    @Test func sessionsAreLookedThroughSomeAtATime() throws {
        for session in UInt64(1)...2_500 {
            try group.run(
                group.request(
                    .update, [:], [["q": ["_id": 1], "u": ["$inc": ["n": 1]], "upsert": true]],
                    session: .test(session, 1)))
        }
        var body: Document = ["before": .int64(Int64(group.now) + 1), "forget": 0]
        var expired: Int64 = 0
        var requests = 0
        while true {
            let reply = try group.run(GroupRequest(.expireSessions, collection: .system, body: body)).body
            expired += reply["expired"]?.int64Exactly ?? 0
            requests += 1
            guard let next = reply["next"] else { break }
            body.set("after", next)
        }
        #expect(expired == 2_500 && requests == 2)
    }

    /// The document that an update of one would change, found in applied state and confirmed, against a plain search.
    @Test func whatWasFoundInAppliedStateIsBroughtUpToDate() throws {
        for seed in UInt64(1)...40 {
            var random = SeededGenerator(seed: seed)
            let group = try TestGroup(seed: seed)
            try group.start()
            for id in 0..<60 {
                try group.insert(["_id": Value(id), "a": Value(Int.random(in: 0..<8, using: &random)), "s": Value(id)])
            }
            let statements = (0..<30).map { _ -> Document in
                var statement: Document = [
                    "q": ["a": Value(Int.random(in: 0..<8, using: &random))],
                    "u": ["$set": ["a": Value(Int.random(in: 0..<8, using: &random))], "$inc": ["n": 1]],
                    "upsert": .bool(random.oneIn(3)),
                ]
                if random.oneIn(3) { statement.set("sort", ["s": random.oneIn(2) ? 1 : -1]) }
                return statement
            }
            // Each changes one document that matches when its turn comes, or none because there is none.
            var model = try group.find([:]).map { $0["a"]!.int64Exactly! }
            for statement in statements {
                let (wanted, new) = (
                    statement["q"]!.asDocument!["a"]!.int64Exactly!,
                    statement["u"]!.asDocument!["$set"]!.asDocument!["a"]!.int64Exactly!
                )
                if let place = model.firstIndex(of: wanted) {
                    model[place] = new
                } else if statement["upsert"] == true {
                    model.append(new)
                }
            }
            var prepared: PreparedWrite?
            var answer: GroupAnswer?
            let request = group.request(.update, [:], statements, session: .test(1, 1))
            while answer == nil { answer = try group.step(request, .cacheOnly, &prepared) }
            let values = try group.find([:]).map { $0["a"]!.int64Exactly! }
            #expect(values.sorted() == model.sorted(), "seed \(seed)")
        }
    }

    /// Whatever is written comes behind what was written before, in the log and on every disk.
    @Test func F10_largeDocumentsAreWrittenOneAfterTheOtherAndSmallOnesDoNotWait() throws {
        let text = Value.string(BSONString(String(repeating: "x", count: 3 << 20)))
        func evaluate(_ request: GroupRequest, _ prepared: PreparedWrite? = nil) -> Evaluation {
            group.database.evaluate(request, group.context, mode: .cacheOnly, prepared: prepared)
        }
        func isDone(_ evaluation: Evaluation) -> Bool {
            if case .answer(.reply) = evaluation.outcome { evaluation.wrote } else { false }
        }
        #expect(isDone(evaluate(group.request(.insert, [:], [["_id": 1, "u": 1, "text": text]]))))
        let others = [
            group.request(.insert, [:], [["_id": 2, "u": 2, "text": text]]),
            group.request(.update, [:], [["q": ["_id": 1], "u": ["$inc": ["n": 1]]]]),
            group.request(.findAndModify, ["query": ["_id": 1], "update": ["$inc": ["n": 1]]]),
        ]
        var waiting: [PreparedWrite] = []
        for other in others {
            let evaluation = evaluate(other)
            #expect(!evaluation.wrote)
            guard case .unfinished(let progress) = evaluation.outcome else {
                Issue.record("\(other.operation) did not wait")
                return
            }
            #expect(progress.waitsForReservation)
            waiting.append(progress)
        }
        #expect(isDone(evaluate(group.request(.insert, [:], [["_id": 3, "u": 3]]))))
        for (other, progress) in zip(others, waiting) {
            #expect(!group.database.isReservationFree)
            group.propose()
            try group.applyAll()
            #expect(group.database.isReservationFree)
            group.database.noteReservationQueue(true)
            if case .unfinished = evaluate(other).outcome {} else { Issue.record("it came later and went first") }
            group.database.noteReservationQueue(false)
            var evaluation = evaluate(other, progress)
            if case .deferred(let change) = evaluation.outcome {
                #expect(change.holdsReservation && other.operation != .insert)
                evaluation = evaluate(other, change.run().preparedWrite)
            }
            #expect(isDone(evaluation))
        }
        group.propose()
        try group.applyAll()
        #expect(try group.find(["_id": 1]).first?["n"] == 2)
        #expect(try group.find([:]).count == 3)
    }
}
