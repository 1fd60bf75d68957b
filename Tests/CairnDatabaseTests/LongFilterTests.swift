import CairnBSON
import CairnProtocol
import CairnQuery
import CairnTestSupport
import Testing

@testable import CairnDatabase

@Suite("Filters with many branches or values")
struct LongFilterTests {
    private func filled(_ count: Int, _ indexes: [IndexDescriptor]) throws -> TestGroup {
        let group = try TestGroup()
        try group.start(indexes)
        let documents: [Document] = (0..<count).map { ["_id": Value($0), "a": Value($0), "b": Value($0 % 7)] }
        for start in stride(from: 0, to: count, by: 1_000) {
            try group.run(group.request(.insert, [:], Array(documents[start..<min(start + 1_000, count)])))
        }
        return group
    }

    private func list(_ count: Int, _ make: (Int) -> Document) -> Value {
        .array(BSONArray((0..<count).map { .document(make($0)) }))
    }

    @Test("What the index scan of a branch has found is not asked whether it satisfies the others")
    func stepsOfBranches() throws {
        let group = try filled(4_000, [.on(1, ["a": 1])])
        let collection = try #require(group.database.catalog[TestGroup.collection])
        let view = ReadView(engine: group.engine, version: group.engine.lastVersion)
        let branches = list(1_000) { ["a": ["$gte": Value(4 * $0), "$lt": Value(4 * $0 + 2)], "b": ["$ne": 3]] }
        for more in [[:], ["b": ["$lt": 6]]] as [Document] {
            let filter = try Filter(parsing: more.appending("$or", branches))
            let plan = try Planner(collection: collection, view: view).plan(filter, sort: nil, hint: nil)
            let source = RecordSource(view: view, collection: collection, access: plan.access)
            let meter = WorkMeter(steps: 1_000_000)
            let (found, stepsLeft) = try meter.run { () throws in
                var found = 0
                while try source.next(matching: filter) { found += 1 }
                return (found, meter.stepsLeft)
            }
            let expected = (0..<4_000).count { $0 % 4 < 2 && $0 % 7 != 3 && (more.isEmpty || $0 % 7 < 6) }
            #expect(found == expected && source.documentsExamined == 2_000)
            #expect(stepsLeft > 900_000, "each of 2,000 documents was asked for 1,000 branches")
        }
    }

    @Test("An $or beside other conditions finds what a scan finds, whatever its branches have an index for")
    func agreement() throws {
        let group = try filled(300, [.on(1, ["a": 1]), .on(2, ["b": 1, "a": 1])])
        var random = SeededGenerator(seed: 3)
        func number(_ bound: Int) -> Value { Value(Int.random(in: 0..<bound, using: &random)) }
        for _ in 0..<60 {
            let branches = list(Int.random(in: 2...40, using: &random)) { _ in
                switch Int.random(in: 0..<5, using: &random) {
                case 0: ["a": number(300)]
                case 1: ["b": number(7), "a": ["$lt": number(300)]]
                case 2: ["_id": number(300), "b": number(7)]
                case 3: ["a": ["$in": [number(300), number(300)]], "b": ["$ne": number(7)]]
                default: ["a": ["$gt": number(300), "$lt": number(300)]]
                }
            }
            var filter: Document = ["$or": branches]
            if Bool.random(using: &random) { filter = filter.appending("c", .null) }
            if Bool.random(using: &random) {
                filter = ["$and": [.document(filter), ["$or": [["b": number(7)], ["a": ["$lt": number(300)]]]]]]
            }
            let scanned = try group.ids(filter, ["hint": ["$natural": 1]])
            #expect(try Set(group.ids(filter)) == Set(scanned), "\(filter)")
            #expect(try group.ids(filter).count == scanned.count)
        }
    }

    @Test("A long list of values goes by an index where that leaves much less to look at than there is")
    func longLists() throws {
        let group = try filled(24_000, [.on(1, ["a": 1])])
        func filter(_ count: Int) -> Document {
            ["a": ["$in": .array(BSONArray((0..<count).map { Value(($0 * 7_919) % 24_000) }))]]
        }
        #expect(try group.plan(filter(4_000)).index == "a_1")
        #expect(try group.ids(filter(4_000)).count == 4_000)
        #expect(try group.plan(filter(12_000)).stage == "COLLSCAN")
        #expect(try group.ids(filter(12_000)).count == 12_000)
    }
}
