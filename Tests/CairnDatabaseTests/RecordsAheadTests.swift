import CairnBSON
import CairnStorage
import Testing

@testable import CairnDatabase

/// Documents that an index leads to, which are looked up several at a time.
@Suite struct RecordsAheadTests {
    let group: TestGroup
    private let count = 700

    init() throws {
        var engineOptions = EngineOptions()
        engineOptions.blockCache = BlockCache(capacityBytes: 8 << 20)
        engineOptions.blockBytes = 1_024
        group = try TestGroup(engineOptions: engineOptions)
        try group.start([.on(1, ["a": 1]), .on(2, ["tags": 1])])
        // Neighbours in the index are none among the records.
        for start in stride(from: 0, to: count, by: 50) {
            let documents = (start..<start + 50).map { id -> Document in
                [
                    "_id": Value(id), "a": Value(id * 37 % count), "odd": Value(id % 2),
                    "tags": [Value(id % 5), Value(id % 7 + 3)],
                ]
            }
            try group.run(group.request(.insert, [:], documents))
        }
        group.engine.requestFlush()
        group.background.runAll()
    }

    private func statistics(_ find: Document) throws -> (keys: Value?, documents: Value?) {
        let request = group.request(
            .explain, ["command": ["find": .document(find)], "verbosity": "executionStats"])
        let found = try group.run(request).body["executionStats"]?.asDocument
        return (found?["totalKeysExamined"], found?["totalDocsExamined"])
    }

    @Test(arguments: [1, -1])
    func comeInTheOrderOfTheIndex(direction: Int) throws {
        for limit in [1, 2, 50, 127, 128, 129, 300, 0] {
            let found = try group.find(
                ["a": ["$gte": 100]], ["sort": ["a": Value(direction)], "limit": Value(limit), "skip": 3])
            let all = direction > 0 ? Array(103..<count) : (100..<count - 3).reversed()
            #expect(found.map { $0["a"]!.intExactly! } == (limit == 0 ? all : Array(all.prefix(limit))))
            #expect(found.allSatisfy { ($0["_id"]!.intExactly! * 37) % count == $0["a"]!.intExactly! })
        }
    }

    @Test func areThoseOfTheCursorsVersionWhateverIsWrittenMeanwhile() throws {
        let first = try group.run(
            group.request(.find, ["filter": ["a": ["$gte": 0]], "sort": ["a": 1], "batchSize": 10]))
        try group.delete(["a": ["$gte": 5, "$lt": 400]])
        try group.update(["a": ["$gte": 400]], ["$set": ["odd": 7]], ["multi": true])
        group.engine.requestFlush()
        group.background.runAll()
        let rest = try group.run(group.request(.getMore, ["cursor": first.body["cursor"]!, "batchSize": 5_000]))
        let found = first.documents + rest.documents
        #expect(found.map { $0["a"]!.intExactly! } == Array(0..<count))
        #expect(found.allSatisfy { $0["odd"] != 7 })
    }

    @Test func areTakenFewAtATimeWhenTheyAreLarge() throws {
        let group = try TestGroup()
        try group.start()
        let text = Value(String(repeating: "x", count: 100_000))
        for id in 0..<20 { try group.insert(["_id": Value(id), "pad": text]) }
        let collection = try #require(group.database.catalog[group.descriptor.id])
        let source = RecordSource(
            view: ReadView(engine: group.engine, version: group.engine.lastVersion), collection: collection,
            access: .collection(descending: false))
        #expect(try source.next())
        var found = [source.document]
        var before = 0
        while found.count > before {
            #expect(found.count - before <= 3)
            before = found.count
            try source.takeFound(100, to: &found)
        }
        #expect(Set(found.map { $0["_id"]!.intExactly! }) == Set(0..<20) && found.count == 20)
    }

    @Test func areGivenOutOnceThoughSeveralOfTheirEntriesAreRead() throws {
        let found = try group.ids(["tags": ["$gte": 0]])
        #expect(found.count == count && Set(found).count == count)
    }

    @Test func areFoundWhetherTheirRangesAreNearOrFar() throws {
        for step in [1, 2, 5, 6, 7, 8, 40, 333] {
            let wanted = Array(stride(from: 0, to: count, by: step)) + [5_000]
            let found = try group.find(["a": ["$in": .array(BSONArray(wanted.map { Value($0) }))]])
            #expect(found.map { $0["a"]!.intExactly! }.sorted() == Array(wanted.dropLast()), "every \(step)")
        }
    }

    @Test func areCountedWhenTheyAreAskedForAndNotWhenTheyAreRead() throws {
        // Every second document matches, so the tenth match is the nineteenth or twentieth that was looked at.
        let filter: Document = ["a": ["$gte": 0], "odd": 1]
        let found = try group.find(filter, ["sort": ["a": 1], "limit": 10])
        let last = found.last!["a"]!.intExactly!
        let some = try statistics(["filter": .document(filter), "sort": ["a": 1], "limit": 10])
        #expect(some.keys == Value(last + 1) && some.documents == Value(last + 1))
        let all = try statistics(["filter": ["a": ["$gte": 100]]])
        #expect(all.keys == Value(count - 100) && all.documents == Value(count - 100))
    }

    @Test func endWithTheTimeOfTheQuery() throws {
        let request = group.request(.find, ["filter": ["a": ["$gte": 0], "odd": 9]])
        guard case .deferred(let read) = group.database.evaluate(request, group.context, mode: .cacheOnly).outcome
        else {
            Issue.record("so many documents are not looked at on the spot")
            return
        }
        read.interruption?.raise()
        guard case .failure(.error(let error))? = group.database.conclude(read.run(), group.context) else {
            Issue.record("the query was carried out")
            return
        }
        #expect(error.code == .interrupted)
    }

    @Test func thatAWriteUnderWayDeletesAreNotSeenByTheNext() throws {
        let delete = group.request(.delete, [:], [["q": ["a": ["$lt": 300]], "limit": 0]])
        let all = group.request(.update, [:], [["q": ["a": ["$gte": 0]], "u": ["$set": ["odd": 3]], "multi": true]])
        guard case .answer(.reply(let deleted)) = group.evaluate(delete).outcome,
            case .answer(.reply(let updated)) = group.evaluate(all).outcome
        else {
            Issue.record("the writes were refused")
            return
        }
        #expect(deleted.body["n"] == 300 && updated.body["n"] == Value(count - 300))
        #expect(try group.find(["a": ["$gte": 0]]).count == count, "nothing is applied yet")
        group.propose()
        try group.applyAll()
        #expect(try group.find(["a": ["$gte": 0]]).count == count - 300)
        try group.validate()
    }
}
