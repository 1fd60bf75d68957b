import CairnBSON
import CairnProtocol
import CairnStorage
import CairnTestSupport
import Testing

@testable import CairnDatabase

/// Updates and deletions of many documents, of which a group does a part at a time.
@Suite struct StatementsAboutManyTests {
    let group: TestGroup
    private let count = 400

    init() throws {
        var options = GroupDatabaseOptions()
        options.documentsChangedAtOnce = 30
        group = try TestGroup(options: options)
        try group.start([.on(1, ["a": 1]), .on(2, ["u": 1], unique: true)])
        for id in 0..<count { try group.insert(["_id": Value(id), "a": Value(id % 10), "n": 0, "u": Value(id)]) }
    }

    private func update(_ q: Document, _ u: Document, _ number: Int64 = 1) -> GroupRequest {
        group.request(
            .update, [:], [["q": .document(q), "u": .document(u), "multi": true]], session: .test(1, number))
    }

    private func values(_ field: String) throws -> [Value?] { try group.find([:]).map { $0[field] } }

    @Test(arguments: [ReadMode.any, .cacheOnly])
    func othersHaveTheirTurnInBetween(mode: ReadMode) throws {
        let request = update([:], ["$inc": ["n": 1]])
        var prepared: PreparedWrite?
        var parts = 0
        var answer: GroupAnswer?
        while answer == nil {
            answer = try group.step(request, mode, &prepared)
            let changed = try group.find(["n": 1]).count
            #expect(changed <= parts * 30 + 30)
            if changed > parts * 30 { parts += 1 }
            // Somebody else's write, which is not held up.
            try group.update(["_id": 399], ["$inc": ["other": 1]])
        }
        #expect(parts == 14)
        #expect(try answer!.reply().body == ["n": 400, "nModified": 400])
        #expect(try values("n").allSatisfy { $0 == 1 })
    }

    @Test func aDocumentIsChangedOnceHoweverItMovesInTheIndex() throws {
        let request = update(["a": ["$gte": 0]], ["$inc": ["a": 3, "n": 1]])
        #expect(try group.run(request).body == ["n": 400, "nModified": 400])
        #expect(try values("n").allSatisfy { $0 == 1 })
        #expect(try group.run(group.request(.validate)).body["valid"] == true)
    }

    @Test func C11_theNextLeaderGoesOnWhereTheLastOneCameTo() throws {
        for seed in UInt64(1)...20 {
            var random = SeededGenerator(seed: seed)
            let request = update(["a": ["$lt": 100]], ["$inc": ["n": 1, "a": 1]], Int64(seed))
            var prepared: PreparedWrite?
            var answer: GroupAnswer?
            while answer == nil {
                answer = try group.step(request, random.oneIn(2) ? .any : .cacheOnly, &prepared)
                guard random.oneIn(4) else { continue }
                if random.oneIn(2) {
                    // Evaluated and lost: nobody else has it.
                    _ = group.database.evaluate(request, group.context, mode: .any)
                }
                group.database.endTerm()
                try group.lead(term: group.term + 1)
                prepared = nil
            }
            #expect(try answer!.reply().body == ["n": 400, "nModified": 400], "seed \(seed)")
            #expect(try values("n").allSatisfy { $0 == Value(Int(seed)) }, "seed \(seed)")
            #expect(try group.run(request).body == ["n": 400, "nModified": 400], "a retry is answered")
        }
    }

    @Test func whereThereIsToBeQuietTheyComeToTheirEndAndNoneBegin() throws {
        func isQuiet(_ milliseconds: Int64) throws -> Bool {
            try group.run(group.request(.quiesce, ["milliseconds": .int64(milliseconds)])).body["quiet"] == true
        }
        #expect(try isQuiet(0))
        let first = update([:], ["$inc": ["n": 1]], 1)
        var prepared: PreparedWrite?
        while try group.find(["n": 1]).isEmpty { #expect(try group.step(first, .any, &prepared) == nil) }
        #expect(try !isQuiet(1_000))
        let second = group.request(
            .update, [:], [["q": [:], "u": ["$inc": ["n": 1]], "multi": true]], session: .test(2, 1))
        let deletion = group.request(.delete, [:], [["q": [:], "limit": 0]])
        for request in [second, deletion] {
            guard case .failure(.staleEpoch) = try group.answer(request) else { Issue.record("it began"); return }
        }
        // One document is no matter.
        try group.update(["_id": 399], ["$set": ["other": 1]])
        #expect(try group.run(first).body["n"] == 400)
        #expect(try isQuiet(1_000))
        #expect(try group.run(first).body["n"] == 400, "a retry is answered")
        // It ends by itself, or when it is no longer needed.
        group.advance(1_001)
        #expect(try group.run(second).body["n"] == 400)
        #expect(try isQuiet(1_000) && isQuiet(0))
        #expect(try group.run(deletion).body["n"] == 400)
    }

    @Test func quietHasAnEndHoweverMuchIsAskedFor() throws {
        for wrong in [[:], ["milliseconds": -1], ["milliseconds": "long"]] as [Document] {
            #expect(try group.error(group.request(.quiesce, wrong)).code == .badValue)
        }
        try group.run(group.request(.quiesce, ["milliseconds": .int64(.max)]))
        group.advance(60_001)
        #expect(try group.run(update([:], ["$inc": ["n": 1]])).body["n"] == 400)
    }

    @Test func whatItsClientHasGivenUpDisturbsNoQuiet() throws {
        var prepared: PreparedWrite?
        let request = update([:], ["$inc": ["n": 1]], 1)
        while try group.find(["n": 1]).isEmpty { #expect(try group.step(request, .any, &prepared) == nil) }
        let question = group.request(.quiesce, ["milliseconds": 1_000])
        #expect(try group.run(question).body["quiet"] == false)
        group.advance(31_000)
        #expect(try group.run(question).body["quiet"] == true)
    }

    @Test func deletionsGoOnInTheSameWay() throws {
        let request = group.request(
            .delete, [:], [["q": ["a": ["$lt": 9]], "limit": 0], ["q": ["_id": 9], "limit": 1]], session: .test(1, 1))
        #expect(try group.run(request).body == ["n": 361])
        #expect(try group.find([:]).count == 39)
        #expect(try group.run(request).body == ["n": 361])
        #expect(try group.run(group.request(.validate)).body["valid"] == true)
    }

    @Test func statementsKeepTheirOrder() throws {
        let request = group.request(
            .update, [:],
            [
                // Matches nothing, and must not once the next one has begun.
                ["q": ["n": 7], "u": ["$set": ["wrong": true]], "multi": true],
                ["q": [:], "u": ["$set": ["n": 7]], "multi": true],
                ["q": ["_id": 1_000], "u": ["$set": ["n": 7]], "upsert": true],
                // Sees what the one before made.
                ["q": ["n": 7], "u": ["$inc": ["n": 1]], "multi": true],
            ], session: .test(1, 1))
        let reply = try group.run(request).body
        #expect(reply["n"] == 802 && reply["nModified"] == 801, "\(reply)")
        #expect(try group.find(["wrong": true]).isEmpty)
        #expect(try values("n").allSatisfy { $0 == 8 })
    }

    @Test func anErrorEndsTheStatementAndLeavesWhatWasDone() throws {
        // The fourth part meets a value that is taken.
        let request = group.request(
            .update, ["ordered": false],
            [
                ["q": ["_id": 0], "u": ["$set": ["u": 1]]],
                [
                    "q": ["_id": ["$lt": 100]],
                    "u": [["$set": ["u": ["$cond": [["$eq": ["$_id", 99]], 300, "$u"]], "n": 1]]], "multi": true,
                ],
                ["q": ["_id": ["$gte": 100]], "u": ["$set": ["n": 2]], "multi": true],
            ], session: .test(1, 1))
        let reply = try group.run(request).body
        let errors = reply["writeErrors"]?.asArray?.compactMap(\.asDocument) ?? []
        #expect(errors.map { $0["index"] } == [0, 1])
        #expect(errors.allSatisfy { $0["code"] == 11000 })
        #expect(try group.find(["n": 2]).count == 300)
        #expect(try group.find(["_id": 99])[0]["n"] == 0)
    }

    @Test func C11_aRetryMeetsTheSameErrorAndChangesNothingTwice() throws {
        // The document with the number 99 cannot have the value that it is given.
        let taken: Document = [
            "$set": ["n": ["$add": ["$n", 1]], "u": ["$cond": [["$eq": ["$_id", 99]], 300, "$u"]]]
        ]
        let request = group.request(
            .update, [:], [["q": [:], "u": [.document(taken)], "multi": true]], session: .test(1, 1))
        for _ in 0..<3 {
            let errors = try group.run(request).body["writeErrors"]?.asArray?.compactMap(\.asDocument)
            #expect(errors?.map { $0["code"] } == [11000])
        }
        let values = try values("n")
        #expect(values.contains(1) && values.allSatisfy { $0 == 0 || $0 == 1 })
        #expect(try group.find(["_id": 99])[0]["n"] == 0)
    }

    @Test func aChangeThatComputesForLongOnEachDocumentIsRefusedSoon() throws {
        let loop: Document = ["$sum": ["$map": ["input": ["$range": [0, 400_000]], "in": ["$add": ["$$this", 1]]]]]
        func change(_ filter: Document, _ number: Int64) throws -> Document {
            try group.run(
                group.request(
                    .update, [:], [["q": .document(filter), "u": [["$set": ["n": .document(loop)]]], "multi": true]],
                    session: .test(1, number))
            ).body
        }
        let errors = try change([:], 1)["writeErrors"]?.asArray?.compactMap(\.asDocument)
        #expect(errors?.map { $0["code"] } == [50])
        #expect(try group.find(["n": ["$ne": 0]]).count <= 2)
        #expect(try change(["_id": ["$gte": 398]], 2)["nModified"] == 2, "few may")
    }

    @Test func aLongFilterIsReadWhereNobodyWaits() throws {
        let ids = BSONArray((0..<20_000).map { Value($0 * 3) })
        let request = update(["_id": ["$in": .array(ids)]], ["$inc": ["n": 1]])
        var prepared: PreparedWrite?
        #expect(try group.step(request, .cacheOnly, &prepared) == nil)
        #expect(prepared?.updates.count == 1 && prepared?.matches != nil)
        var answer: GroupAnswer?
        while answer == nil { answer = try group.step(request, .cacheOnly, &prepared) }
        #expect(try answer!.reply().body == ["n": 134, "nModified": 134])
        let wrong = update(["_id": ["$in": .array(ids)], "x": ["$nonsense": 1]], ["$inc": ["n": 1]], 2)
        let errors = try group.run(wrong).body["writeErrors"]?.asArray
        #expect(errors?.compactMap(\.asDocument).first?["code"] == 2)
    }
}

extension GroupAnswer {
    fileprivate func reply() throws -> GroupReply {
        switch self {
        case .reply(let reply): return reply
        case .failure(let failure): throw failure
        }
    }
}
