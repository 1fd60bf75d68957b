import CairnBSON
import CairnBase
import CairnProtocol
import CairnQuery
import CairnSimulator
import CairnStorage
import CairnTestSupport
import Testing

@testable import CairnDatabase

/// Scans by columns, cached or not, answer as scans document by document do.
@Suite struct ColumnCacheTests {
    private typealias Question = (operation: GroupOperation, body: Document)

    private func group(_ cache: ColumnCache, layout: RecordLayout = .byBirth, indexes: [IndexDescriptor] = []) throws
        -> TestGroup
    {
        var options = GroupDatabaseOptions()
        options.columnCache = cache
        var engineOptions = EngineOptions()
        // Stretches end where blocks do.
        engineOptions.blockBytes = 1 << 10
        let group = try TestGroup(options: options, engineOptions: engineOptions)
        try group.start(indexes, layout: layout)
        // Without a level no totals are kept.
        group.database.record(Level.known.upperBound)
        return group
    }

    private func flush(_ group: TestGroup) {
        group.engine.requestFlush()
        group.background.runAll()
    }

    /// The answer to the byte, or its error.
    ///
    /// - Parameter byDocuments: whether it is asked as an event loop asks, which never goes by columns.
    private func answer(
        _ question: Question, in group: TestGroup, at version: Version? = nil, byDocuments: Bool = false
    ) throws -> [Document] {
        var options = group.options
        if byDocuments { options.documentsReadAtOnce = .max }
        var query = Query(
            engine: group.engine, group: 1, options: options,
            collection: try #require(group.database.catalog[TestGroup.collection]),
            request: group.request(question.operation, question.body.appending("batchSize", 1_000_000)),
            context: group.context, version: version ?? group.engine.lastVersion)
        query.usesTotals = true
        do {
            switch try query.run() {
            case .reply(let reply): return [reply.body]
            case .firstBatch(let documents, _, _): return documents
            }
        } catch let error as QueryError {
            return [["error": .int32(error.code.rawValue)]]
        }
    }

    private static func aggregate(_ stages: Document...) -> Question {
        (.aggregate, ["pipeline": .array(BSONArray(stages.map(Value.document)))])
    }

    private static let values: [Value] = [
        0, 1, 1.0, 2, .int64(2), 2.5, -3, "a", "A", "b", .null, .undefined, true, [1, 2], [], ["a", .null], ["x": 1],
        ["x": 2, "y": "a"], ["y": 1, "x": ["z": 1]], ["x": [1, 3]], [["x": 1], ["x": 2], ["y": 1]], ["0": 2],
    ]

    private static func document(_ id: Int, _ random: inout SeededGenerator) -> Document {
        var document: Document = ["_id": Value(id), "pad": Value(String(repeating: "p", count: 40))]
        for name in ["a", "b", "c"].shuffled(using: &random) where Int.random(in: 0..<6, using: &random) > 0 {
            document.set(name, values.randomElement(using: &random)!)
        }
        return document.appending("n", Value(Int.random(in: 0..<40, using: &random)))
    }

    private static func question(_ random: inout SeededGenerator) -> Question {
        func pick<Element>(_ elements: [Element]) -> Element { elements.randomElement(using: &random)! }
        func path() -> String { pick(["a", "b", "c", "n", "a.x", "a.y", "b.x", "b.x.z", "c.0", "_id"]) }
        func field() -> Value { Value("$" + path()) }
        func condition() -> Document {
            let value = pick(values.filter { $0.type != .undefined })
            let test: Document = pick([
                ["$eq": value], ["$ne": value], ["$gte": value], ["$lt": 20], ["$exists": false], ["$size": 2],
                ["$type": "object"], ["$elemMatch": ["x": 2]], ["$in": [value, 1]],
            ])
            return Document([(path(), .document(test))])
        }
        let filter: Document = pick([
            [:], [:], condition(), ["$and": [.document(condition()), .document(condition())]],
            ["$or": [.document(condition()), .document(condition())]], ["$expr": ["$gt": [field(), field()]]],
            // Fails at some documents, perhaps behind the limit.
            ["$expr": ["$gt": [["$divide": [9, "$n"]], 1]]],
        ])
        let inputs: [Value] = [
            field(), field(), 1, ["$cond": [["$gt": [field(), 1]], field(), "$n"]], ["$ifNull": [field(), field()]],
            ["$cond": [["$and": ["$n", ["$isNumber": "$a"]]], ["$multiply": ["$a", ["$divide": [4, 1]], "$n"]], 0]],
            ["$let": ["vars": ["x": field()], "in": ["$cmp": ["$$x", field()]]]],
            ["$eq": [["$map": ["input": [field()], "in": ["$type": "$$this"]]], [["$type": field()]]]],
        ]
        let input = pick(inputs)
        let accumulator = pick(["$sum", "$avg", "$min", "$max", "$first", "$last", "$push", "$addToSet"])
        let keys: [Value] = [
            .null, field(), ["u": field(), "v": field()], ["$type": field()],
            ["u": ["$type": field()], "v": [field(), 1, ["$ifNull": [field(), 1.0]]]],
        ]
        let group: Document = [
            "_id": pick(keys), "n": ["$sum": 1],
            "r": .document(Document([(accumulator, input)])),
            "t": ["$topN": ["n": 2, "sortBy": .document(Document([(path(), Value.int32(1))])), "output": field()]],
        ]
        let changes: [Document] = [
            ["$unwind": ["path": field(), "preserveNullAndEmptyArrays": true, "includeArrayIndex": "c"]],
            ["$unwind": field()], ["$set": .document(Document([(path(), field())]))], ["$unset": Value(path())],
            ["$project": ["a": ["x": 1], "b": 1, "n": ["$type": field()]]], ["$match": .document(condition())],
            ["$replaceWith": ["a": field(), "b": ["x": field()]]],
        ]
        let orderless: Document = [
            "_id": field(), "n": ["$sum": 1], "mean": ["$avg": field()], "set": ["$addToSet": field()],
        ]
        var sort = Document([(path(), pick([Value.int32(1), .int32(-1)]))])
        for _ in 0..<pick([0, 1, 2]) { sort.set(path(), 1) }
        let (skip, limit) = (Value(pick([0, 0, 3])), Value(pick([1, 5, 60])))
        var question: Question = pick([
            (.find, ["filter": .document(filter), "limit": pick([0, limit])]),
            (.find, ["filter": .document(filter), "sort": .document(sort), "skip": skip, "limit": limit]),
            (.count, ["query": .document(filter), "skip": skip, "limit": pick([0, limit])]),
            (.distinct, ["key": Value(path()), "query": .document(filter)]),
            aggregate(["$match": .document(filter)], ["$group": .document(group)]),
            aggregate(["$match": .document(filter)], ["$group": .document(group)]),
            aggregate(["$match": .document(filter)], ["$sort": .document(sort)], ["$limit": limit]),
            aggregate(["$match": .document(filter)], ["$unwind": "$a"], ["$count": "n"]),
            aggregate(["$match": .document(filter)], pick(changes), ["$group": .document(orderless)]),
            aggregate(pick(changes), pick(changes), ["$group": .document(orderless)]),
            aggregate(["$match": .document(filter)], ["$unwind": pick(["$a", "$b"])], ["$group": .document(group)]),
            aggregate(["$unwind": "$a"], ["$match": .document(filter)], ["$group": .document(group)]),
        ])
        if pick([true, false, false]) { question.body.set("collation", ["locale": "en", "strength": 2]) }
        return question
    }

    @Test(arguments: 1...12)
    func columnsChangeNoAnswerAtAnySnapshot(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        // In some runs so little that it is full now and then.
        let bytesMax = seed % 3 == 0 ? 40_000 : 1 << 30
        let cache = ColumnCache(bytesMax: bytesMax, rowsMax: seed % 2 == 0 ? 7 : 100)
        let group = try group(cache, layout: seed % 4 == 1 ? .byID : .byBirth)
        try group.run(group.request(.insert, [:], (0..<300).map { Self.document($0, &random) }))
        if seed % 6 != 5 { flush(group) }
        var versions = [group.engine.lastVersion]
        var asked: [Question] = []
        for step in 0..<150 {
            let id = Int.random(in: 0..<400, using: &random)
            switch Int.random(in: 0..<12, using: &random) {
            case 0: try group.delete(["_id": Value(id)])
            case 1...3: try group.update(["_id": Value(id)], .document(Self.document(id, &random)), ["upsert": true])
            case 4 where step % 5 == 0: flush(group)
            default: break
            }
            versions.append(group.engine.lastVersion)
            asked.append(step % 3 == 2 ? asked.randomElement(using: &random)! : Self.question(&random))
            let version = Bool.random(using: &random) ? versions.randomElement(using: &random) : nil
            let found = try answer(asked[step], in: group, at: version)
            let expected = try answer(asked[step], in: group, at: version, byDocuments: true)
            #expect(found == expected, "seed \(seed), step \(step): \(asked[step])")
            #expect(cache.byteCount <= bytesMax)
        }
        #expect(cache.byteCount > 0)
    }

    private static let sums = aggregate(["$group": ["_id": "$few", "sum": ["$sum": "$n"]]])

    private func filled(_ cache: ColumnCache, count: Int = 4_000, indexes: [IndexDescriptor] = []) throws -> TestGroup {
        let group = try group(cache, indexes: indexes)
        for start in stride(from: 0, to: count, by: 500) {
            let documents: [Document] = (start..<start + 500).map {
                ["_id": Value($0), "few": Value($0 % 3), "n": Value($0 % 10), "text": Value("\($0)")]
            }
            try group.run(group.request(.insert, [:], documents))
        }
        flush(group)
        return group
    }

    /// Of 32.
    private func stretchesLacking(_ name: BSONString, in group: TestGroup) throws -> Int {
        let collection = try #require(group.database.catalog[TestGroup.collection])
        return Int(32 * group.options.columnCache.uncachedShare(of: [ColumnPath([name])], collection, in: group.engine))
    }

    @Test func aWriteTakesOutItsOwnStretchAlone() throws {
        let group = try filled(ColumnCache())
        let before = try answer(Self.sums, in: group)
        #expect(try stretchesLacking("n", in: group) == 0)
        try group.update(["_id": 2_000], ["$inc": ["n": 1]])
        try group.insert(["_id": 9_000, "few": 0, "n": 5])
        #expect(try stretchesLacking("n", in: group) == 2)
        let after = try answer(Self.sums, in: group)
        #expect(try after != before && after == answer(Self.sums, in: group, byDocuments: true))
        #expect(try stretchesLacking("n", in: group) == 0)
    }

    @Test func aScanOfMoreThanFitsKeepsItsBeginningAndTakesTheRoomFromBlocks() throws {
        let blocks = BlockCache(capacityBytes: 120_000)
        let group = try filled(ColumnCache(within: blocks))
        _ = try answer(Self.sums, in: group)
        let first = try stretchesLacking("n", in: group)
        _ = try answer(Self.sums, in: group)
        #expect(try (1..<32).contains(first) && stretchesLacking("n", in: group) == first)
        #expect((20_000...30_000).contains(blocks.pinnedBytes))
        // Columns that nobody asks for make room.
        _ = try answer((.count, ["query": ["text": "7"]]), in: group)
        #expect(try stretchesLacking("n", in: group) == 32 && stretchesLacking("text", in: group) < 32)
    }

    @Test func anIndexIsLeftForColumnsOnceTheyAreCached() throws {
        let group = try filled(ColumnCache(), count: 48_000, indexes: [.on(1, ["n": 1])])
        let stages: Value = [["$match": ["n": ["$lt": 2]]], ["$group": ["_id": "$few", "n": ["$sum": 1]]]]
        func scans() throws -> Bool {
            let body: Document = ["command": ["aggregate": ["pipeline": stages]], "verbosity": "queryPlanner"]
            let first = try answer((.explain, body), in: group)[0]["stages"]?.asArray?[0]
            let path = ["$cursor", "queryPlanner", "winningPlan", "stage"]
            return try #require(path.reduce(first) { $0?.asDocument?[$1] }) == "COLLSCAN"
        }
        let byIndex = try answer((.aggregate, ["pipeline": stages]), in: group)
        #expect(try !scans())
        _ = try answer(Self.sums, in: group)
        #expect(try scans() && answer((.aggregate, ["pipeline": stages]), in: group) == byIndex)
    }

    @Test func aColumnOfLongValuesIsLeftToTheDocuments() throws {
        let group = try filled(ColumnCache())
        try group.update(["_id": 2_000], ["$set": ["few": Value(String(repeating: "x", count: 2 << 20))]])
        for question in [Self.sums, Self.sums, (.find, ["filter": ["few": ["$ne": 1], "n": 0]])] {
            #expect(try answer(question, in: group) == answer(question, in: group, byDocuments: true))
        }
        #expect(group.options.columnCache.byteCount < 1 << 20)
    }

    @Test func theElementsOfASegmentMayBeMoreThanABatchOrADictionaryTakes() throws {
        let group = try filled(ColumnCache())
        let question = Self.aggregate(
            ["$unwind": "$few"], ["$group": ["_id": "$n", "sum": ["$sum": "$few"], "last": ["$last": "$few"]]])
        for (count, distinct) in [(40_000, 100), (70_000, 70_000)] {
            let elements = BSONArray((0..<count).map { Value($0 % distinct) })
            try group.update(["_id": 2_000], ["$set": ["few": .array(elements)]])
            #expect(try answer(question, in: group) == answer(question, in: group, byDocuments: true))
        }
    }

    @Test func groupsSpillInTheMiddleOfABatch() throws {
        let group = try filled(ColumnCache())
        group.options.spill = try SpillFolder(in: "/spill", group.files, reserveBytes: 0)
        let question = Self.aggregate(
            ["$group": ["_id": "$n", "all": ["$push": "$few"], "last": ["$last": "$_id"], "set": ["$max": "$text"]]],
            ["$sort": ["_id": 1]])
        let expected = try answer(question, in: group, byDocuments: true)
        group.options.stageMemory.groupBytesMax = 5_000
        #expect(try expected.count == 10 && answer(question, in: group) == expected)
        group.options.spill = nil
        #expect(try answer(question, in: group) == [["error": 292]])
    }

    @Test func aSampleTakesEachDocumentAsOftenAsAnother() throws {
        let group = try filled(ColumnCache())
        var counts = [Int](repeating: 0, count: 8)
        for _ in 0..<40 {
            group.advance(1)
            let ids = try answer(Self.aggregate(["$sample": ["size": 100]]), in: group).compactMap {
                $0["_id"]?.intExactly
            }
            #expect(Set(ids).count == 100 && ids != ids.sorted())
            for id in ids { counts[id / 500] += 1 }
        }
        // Five standard deviations.
        #expect(counts.allSatisfy { (395...605).contains($0) }, "\(counts)")
        #expect(group.options.columnCache.byteCount > 0)
    }
}
