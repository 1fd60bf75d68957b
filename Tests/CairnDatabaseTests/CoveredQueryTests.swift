import CairnBSON
import CairnBase
import CairnProtocol
import CairnQuery
import CairnStorage
import CairnTestSupport
import Testing

@testable import CairnDatabase

/// Index entries tell what their documents have, or say that they do not.
@Suite struct EntryValueTests {
    private static let told: [Value] = [
        .null, .bool(true), .bool(false), .int32(0), .int32(-1), .int32(.min), .int32(.max), .int64(0), .int64(1 << 40),
        .int64(.min), .int64(.max), .int64(-7), .double(0), .double(1), .double(-2.5), .double(0.1), .double(-1e-300),
        .double(1e300), .double(0x1p63), .double(-0x1p63), .double(.infinity), .double(-.infinity), "", "a\u{0}b", "Ä",
        .objectID(ObjectID(high: 5, low: 9)), .date(milliseconds: -5), .date(milliseconds: 1 << 41),
        .timestamp(Timestamp(rawValue: 77)), .binary(Binary([0, 1, 255], subtype: .uuid)), .minKey, .maxKey,
    ]
    private static let untold: [Value] = [
        .double(-0.0), .double(.nan), .document(["a": 1]), .decimal128(Decimal128("1.00")!), .undefined,
        .regex(RegularExpression(pattern: "a", options: "")),
    ]

    private func state(_ index: IndexDescriptor) throws -> IndexState {
        try IndexState(index, of: TestGroup.collection, flags: .ready, readySince: Version(1))
    }

    private func covered(_ index: IndexState, _ document: Document, _ needs: Set<String>) throws -> Document? {
        let record = KeySpace.idKey(TestGroup.collection, id: document["_id"]!)
        let entries = try index.entries(of: document, record: record, bytesMax: 10_000).entries
        #expect(entries.count == 1)
        return try #require(Covering(index, named: needs)).document(
            key: entries[0].key[...], value: entries[0].value[...])
    }

    @Test(arguments: [1, -1])
    func valuesComeBackAsTheyWere(direction: Int) throws {
        let index = try state(.on(1, ["a": Value(direction)]))
        for (id, value) in Self.told.enumerated() {
            let document: Document = ["_id": Value(id), "a": value]
            let found = try #require(try covered(index, document, ["_id", "a"]), "\(value)")
            #expect(found.bytes.elementsEqual(document.bytes), "\(value): \(found)")
            guard ![.null, .minKey, .maxKey].contains(value) else { continue }
            let named: Document = ["_id": value, "a": 1]
            #expect(try covered(index, named, ["_id"])?.bytes.elementsEqual((["_id": value] as Document).bytes) == true)
        }
        for value in Self.untold {
            #expect(try covered(index, ["_id": 1, "a": value], ["a"]) == nil, "\(value)")
            #expect(try covered(index, ["_id": 1, "a": value], ["_id"]) == ["_id": 1], "the rest is known")
        }
    }

    @Test func fieldsKeepTheirOrderAndTheirGaps() throws {
        let index = try state(.on(1, ["a": 1, "b.c": -1, "d": 1]))
        let needs: Set<String> = ["_id", "a", "b.c", "d"]
        let documents: [Document] = [
            ["_id": 1, "a": 1, "b": ["c": 2], "d": 3], ["_id": 1, "d": 3, "b": ["c": 2.0], "a": "x"],
            ["_id": 1, "b": ["c": nil], "a": 1], ["_id": 1, "d": nil, "b": ["c": false]],
        ]
        for document in documents {
            let found = try covered(index, document, needs)
            #expect(found?.bytes.elementsEqual(document.bytes) == true, "\(document): \(found ?? [:])")
        }
        // An empty document and a number are shown differently, and have the same key.
        for other in [["_id": 1, "b": [:]], ["_id": 1, "b": 5], ["_id": 1]] as [Document] {
            #expect(try covered(index, other, needs) == nil)
            #expect(try covered(index, other, ["a", "_id"]) == ["_id": 1])
        }
        #expect(Covering(index, named: ["b"]) == nil)
        #expect(Covering(index, named: ["e"]) == nil)
        // What is where "b.c" would be has nothing to do with the order of the others.
        let gaps: [Document] = [
            ["_id": 1, "b": ["x": 1], "d": 3, "a": 1], ["_id": 1, "d": 3, "b": ["x": 1], "a": 1],
            ["_id": 1, "d": 3, "a": 1, "b": ["x": 1]],
        ]
        for gap in gaps {
            let found = try covered(index, gap, ["a", "d"])
            #expect(
                found?.bytes.elementsEqual((["d": 3, "a": 1] as Document).bytes) == true, "\(gap): \(found ?? [:])")
        }
    }

    @Test func whatCannotBeReadTellsNothing() throws {
        var random = SeededGenerator(seed: 3)
        let index = try state(.on(1, ["a": 1, "b": -1]))
        let covering = try #require(Covering(index, named: ["a", "b", "_id"]))
        for _ in 0..<20_000 {
            let key = (0..<Int.random(in: 0...40, using: &random)).map { _ in UInt8.random(in: 0...255, using: &random)
            }
            let value = (0..<Int.random(in: 0...4, using: &random)).map { _ in
                UInt8.random(in: 0...0x66, using: &random)
            }
            _ = covering.document(key: key[...], value: value[...])
        }
    }

    @Test func aTypeThatChangesIsWritten() throws {
        let group = try TestGroup()
        try group.start([.on(1, ["a": 1], unique: true)])
        try group.insert(["_id": 1, "a": 1])
        func found() throws -> Value? {
            let documents = try group.find(["a": 1], ["projection": ["a": 1, "_id": 0]])
            #expect(documents.count == 1)
            return documents.first?["a"]
        }
        #expect(try found()?.isIdentical(to: .int32(1)) == true)
        for value in [.double(1), .int64(1), .decimal128(Decimal128("1")!), .int32(1)] as [Value] {
            try group.update(["_id": 1], ["$set": ["a": value]])
            #expect(try found()?.isIdentical(to: value) == true, "\(value)")
            try group.validate()
        }
    }
}

@Suite struct CoveredQueryTests {
    private func filled() throws -> TestGroup {
        let group = try TestGroup()
        try group.start([.on(1, ["a": 1, "b": 1])])
        for id in 0..<40 { try group.insert(["_id": Value(id), "b": Value(id), "a": Value(id % 4), "pad": "x"]) }
        return group
    }

    private func explain(_ group: TestGroup, _ name: String, _ command: Document) throws -> Document {
        let body: Document = [
            "command": .document(Document([(name, .document(command))])), "verbosity": "executionStats",
        ]
        let explained = try group.run(group.request(.explain, body)).body
        return explained["stages"]?.asArray?[0]?.asDocument?["$cursor"]?.asDocument ?? explained
    }

    private func isCovered(_ group: TestGroup, _ name: String, _ command: Document) throws -> Bool {
        let explained = try explain(group, name, command)
        let plan = explained["queryPlanner"]?.asDocument?["winningPlan"]
        let isShown = "\(plan ?? .null)".contains("PROJECTION_COVERED") && !"\(plan ?? .null)".contains("FETCH")
        let statistics = explained["executionStats"]?.asDocument
        #expect(!isShown || (statistics?["totalDocsExamined"] == 0 && statistics?["totalKeysExamined"] != 0))
        return isShown
    }

    @Test func documentsAreNotLookedAtWhereEntriesSuffice() throws {
        let group = try filled()
        let covered: [Document] = [
            ["projection": ["a": 1, "b": 1, "_id": 0]], ["projection": ["b": 1]], ["projection": ["_id": 1]],
            ["projection": ["b": 1], "sort": ["b": -1], "limit": 3],
        ]
        for query in covered { #expect(try isCovered(group, "find", query.appending("filter", ["a": 1])), "\(query)") }
        let filtered: Document = ["filter": ["a": 1, "b": ["$mod": [3, 0]]], "projection": ["b": 1]]
        #expect(try isCovered(group, "find", filtered), "the filter is asked of entries too")
        let others: [Document] = [
            [:], ["projection": ["pad": 1]], ["projection": ["pad": 0]], ["projection": ["a": 1], "sort": ["pad": 1]],
            ["projection": ["a": ["$add": ["$a", 1]]]],
        ]
        for query in others { #expect(try !isCovered(group, "find", query.appending("filter", ["a": 1])), "\(query)") }
        #expect(
            try group.find(["a": 1, "b": ["$lt": 8]], ["projection": ["a": 1, "b": 1]])
                == [["_id": 1, "b": 1, "a": 1], ["_id": 5, "b": 5, "a": 1]], "in the documents' order of fields")
    }

    @Test func distinctAndPipelinesToo() throws {
        let group = try filled()
        #expect(try isCovered(group, "distinct", ["key": "b", "query": ["a": ["$gte": 2]]]))
        #expect(
            try group.run(group.request(.distinct, ["key": "a", "query": ["a": ["$gt": 1]]])).body["values"] == [2, 3])
        let stages: [Document] = [["$match": ["a": 3]], ["$group": ["_id": "$a", "sum": ["$sum": "$b"]]]]
        let pipeline: Document = ["pipeline": .array(BSONArray(stages.map { .document($0) }))]
        #expect(try isCovered(group, "aggregate", pipeline))
        #expect(try group.run(group.request(.aggregate, pipeline)).documents == [["_id": 3, "sum": 210]])
        let shard = try Pipeline(parsing: stages).split().shard
        #expect(try isCovered(group, "aggregate", ["pipeline": .array(BSONArray(shard.map { .document($0) }))]))
        let whole: Document = ["pipeline": [["$match": ["a": 3]], ["$group": ["_id": "$pad"]]]]
        #expect(try !isCovered(group, "aggregate", whole))
    }

    @Test func distinctGoesFromValueToValue() throws {
        let group = try TestGroup()
        try group.start([.on(1, ["a": -1, "b": 1])])
        let documents: [Document] = (0..<900).map { ["_id": Value($0), "a": Value($0 % 3), "b": Value($0)] }
        try group.run(group.request(.insert, [:], documents))
        try group.insert(["_id": 1_000], ["_id": 1_001], ["_id": 1_002, "a": nil], ["_id": 1_003, "a": ["x": 1]])
        let explained = try explain(group, "distinct", ["key": "a"])
        #expect("\(explained["queryPlanner"] ?? .null)".contains("DISTINCT_SCAN"))
        let statistics = explained["executionStats"]?.asDocument
        #expect(statistics?["totalKeysExamined"]?.int64Exactly ?? 900 < 10)
        #expect(statistics?["totalDocsExamined"] == 1, "of the one that is no number")
        func values(_ query: Document) throws -> Set<Value> {
            let body: Document = ["key": "a", "query": .document(query)]
            return Set(try group.run(group.request(.distinct, body)).body["values"]?.asArray ?? [])
        }
        #expect(try values([:]) == [0, 1, 2, nil, ["x": 1]])
        #expect(try values(["a": ["$gte": 1]]) == [1, 2])
        #expect(try values(["b": ["$lt": 2]]) == [0, 1])
    }

    @Test(arguments: [10, 3_000])
    func largeDocumentsAreNotWalkedOver(padding: Int) throws {
        let group = try TestGroup()
        try group.start([.on(1, ["a": 1])])
        let pad = Value(String(repeating: "x", count: padding))
        for id in 0..<20 { try group.insert(["_id": Value(id), "a": Value(id % 4), "pad": pad]) }
        let pipeline: Document = ["pipeline": [["$group": ["_id": "$a", "n": ["$sum": 1]]], ["$sort": ["_id": 1]]]]
        #expect(try isCovered(group, "aggregate", pipeline) == (padding > 1_000))
        // It would show the index's order.
        #expect(try !isCovered(group, "find", ["projection": ["a": 1]]))
        #expect(try group.run(group.request(.aggregate, pipeline)).documents.map { $0["n"] } == [5, 5, 5, 5])
    }

    /// Entries that were written before they told anything have no value.
    @Test func olderEntriesHaveTheirDocumentsLookedUp() throws {
        let group = try filled()
        let index = try #require(group.database.catalog[TestGroup.collection]?.indexes.first)
        let iterator = try group.engine.makeIterator(
            lower: index.prefix[...], upper: ByteOrder.successor(ofPrefix: index.prefix)![...])
        try iterator.seekToFirst()
        var batch = WriteBatch()
        while iterator.isValid {
            #expect(!iterator.value.isEmpty)
            batch.put(Array(iterator.key), [])
            try iterator.next()
            if iterator.isValid { try iterator.next() }
        }
        let version = Version(rawValue: group.engine.lastVersion.rawValue + 1)
        try group.engine.apply(batch, at: version, mark: group.engine.mark, durability: .buffered)
        let query: Document = ["filter": ["a": 1], "projection": ["b": 1]]
        let statistics = try explain(group, "find", query)["executionStats"]?.asDocument
        #expect(statistics?["totalDocsExamined"] == 5 && statistics?["nReturned"] == 10)
        let expected = stride(from: 1, to: 40, by: 4).map { (id: Int) -> Document in
            ["_id": Value(id), "b": Value(id)]
        }
        #expect(try group.find(["a": 1], ["projection": ["b": 1]]) == expected)
        try group.validate("a silent entry is no wrong one")
    }

    @Test func anArrayAnywhereEndsIt() throws {
        let group = try filled()
        try group.insert(["_id": 100, "a": 1, "b": [1, 2]])
        #expect(try !isCovered(group, "find", ["filter": ["a": 1], "projection": ["b": 1]]))
        #expect(try group.find(["a": 1, "b": 2], ["projection": ["b": 1]]) == [["_id": 100, "b": [1, 2]]])
    }
}

extension Covering {
    init?(_ index: IndexState, named needs: Set<String>) {
        self.init(index, needs: Set(needs.map(FieldPath.init(unchecked:))))
    }
}
