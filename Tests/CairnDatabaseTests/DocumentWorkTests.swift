import CairnBSON
import CairnProtocol
import Testing

@testable import CairnDatabase

private protocol HasInput { var input: Document { get } }

extension Computed: HasInput {}

/// Writes whose expressions take long for one document.
@Suite struct DocumentWorkTests {
    let group: TestGroup

    /// Comes to `n`, in at least as many steps.
    private static let count: Value = [
        "$reduce": ["input": ["$range": [0, "$n"]], "initialValue": 0, "in": ["$add": ["$$value", 1]]]
    ]
    private static let failing: Value = ["$divide": [1, ["$subtract": [count, "$n"]]]]
    private static let n: Value = 30_000

    init() throws {
        var options = GroupDatabaseOptions()
        options.stepsOfDocumentAtOnce = 25_000
        group = try TestGroup(options: options)
    }

    private func start() throws {
        try group.start()
        for id in 0..<3 { try group.insert(["_id": Value(id), "n": Self.n]) }
    }

    /// Carries a write out as a node does.
    ///
    /// - Returns: its reply, and what other threads have worked out for it, with the `_id` of each document.
    private func run(
        _ operation: GroupOperation, _ statements: [Document], body: Document = [:], meanwhile: () throws -> Void = {}
    ) throws -> (reply: Document, elsewhere: [String: Set<Value>]) {
        let request = group.request(operation, body, statements, session: .test(1, 1))
        var prepared: PreparedWrite?
        var elsewhere: [String: Set<Value>] = [:]
        for _ in 0..<100 {
            switch try group.step(request, .cacheOnly, &prepared) {
            case .reply(let reply): return (reply.body, elsewhere)
            case .failure(let failure): throw failure
            case nil: try meanwhile()
            }
            for slot in (prepared?.done ?? [:]).values.flatMap({ Mirror(reflecting: $0).children }) {
                guard let kind = slot.label, let done = slot.value as? any HasInput else { continue }
                elsewhere[kind, default: []].insert(done.input["_id"] ?? .null)
            }
        }
        throw DatabaseError(.malformed, "the write does not end")
    }

    @Test(arguments: ["v", "n"])
    func F03_eachOfManyDocumentsIsTestedAndChangedElsewhere(field: String) throws {
        try start()
        var change = Document()
        change.set(field, Self.count)
        let (reply, elsewhere) = try run(
            .update, [["q": ["$expr": Self.count], "u": [["$set": .document(change)]], "multi": true]])
        #expect(reply["n"] == 3 && reply["nModified"] == (field == "v" ? 3 : 0))
        #expect(elsewhere == ["match": [0, 1, 2], "change": [0, 1, 2]])
        #expect(try group.find([:]).allSatisfy { $0[field] == Self.n })
    }

    @Test func anUpsertIsMadeElsewhereAndWhatCameBeforeItHappensOnce() throws {
        try start()
        let (reply, elsewhere) = try run(
            .update,
            [
                ["q": ["_id": 0], "u": ["$inc": ["k": 1]]],
                ["q": ["n": Self.n, "new": true], "u": [["$set": ["v": Self.count]]], "upsert": true],
            ])
        #expect(reply["n"] == 2 && elsewhere["upsert"] != nil)
        #expect(try group.ids(["v": Self.n]) == [reply["upserted"]?.asArray?[0]?.asDocument?["_id"]])
        #expect(try group.ids(["k": 1]) == [0])
    }

    @Test func newDocumentsAreValidatedElsewhere() throws {
        try group.start(validator: ["$expr": ["$eq": [Self.count, Self.n]]])
        let (reply, elsewhere) = try run(.insert, [["_id": 0, "n": Self.n], ["_id": 1, "n": 30_001]])
        #expect(reply["n"] == 1 && reply["writeErrors"]?.asArray?[0]?.asDocument?["code"] == 121)
        #expect(elsewhere == ["validation": [0, 1]])
    }

    @Test func F10_aLongArrayIsChangedElsewhere() throws {
        try group.start()
        try group.insert(["_id": 1, "a": .array(BSONArray((0..<50_000).map { Value($0) }))])
        let (reply, elsewhere) = try run(.update, [["q": ["_id": 1], "u": ["$push": ["a": -1]]]])
        #expect(reply["nModified"] == 1 && elsewhere == ["change": [1]])
        #expect(try group.ids(["a.50000": -1]) == [1])
    }

    @Test func F10_aLongArrayIsSortedByAPush() throws {
        try group.start()
        try group.insert(["_id": 1, "a": .array(BSONArray((0..<80_021).map { Value($0 * 7_919 % 80_021) }))])
        let change: Value = ["$push": ["a": ["$each": [-1], "$sort": 1]]]
        let (reply, elsewhere) = try run(.update, [["q": ["_id": 1], "u": change]])
        #expect(reply["nModified"] == 1 && elsewhere == ["change": [1]])
        #expect(try group.ids(["a.0": -1, "a.80021": 80_020]) == [1])
    }

    @Test(arguments: [false, true])
    func F10_othersWaitForACostlyChangeThatTheyHaveSpoiledTwice(areAboutMany: Bool) throws {
        try start()
        let costly = group.request(.update, [:], [["q": ["_id": 1], "u": [["$set": ["v": Self.count]]]]])
        var prepared: PreparedWrite?
        var sent: Int64 = 0
        /// Whether it is done. A replica takes no large document while a write that has the room is away.
        func increment(_ id: Value) throws -> Bool {
            sent += 1
            let statement: Document = ["q": ["_id": id], "u": ["$inc": ["k": 1]], "multi": .bool(areAboutMany)]
            let slice = WriteSlice(now: { 0 }, endsAt: .max, takesLargeDocument: prepared?.holdsReservation != true)
            let request = group.request(.update, [:], [statement], session: .test(2, sent))
            let evaluation = group.database.evaluate(request, group.context, mode: .cacheOnly, slice: slice)
            group.propose()
            try group.applyAll()
            return evaluation.wrote
        }
        var outcomes: [Bool] = []
        while outcomes.count < 10, try group.step(costly, .cacheOnly, &prepared) == nil {
            outcomes.append(try increment(1))
            #expect(try increment(2))
        }
        #expect(outcomes == [true, true, false])
        #expect(try increment(1))
        #expect(try group.ids(["v": Self.n, "k": 3]) == [1])
    }

    @Test func F02_aTrialKeepsFewLargeDocuments() throws {
        try group.start()
        // Larger ones are changed one at a time, without a trial.
        let text = Value(String(repeating: "x", count: WritePreparation.keptBytesMax / 6))
        for id in 0..<8 { try group.insert(["_id": Value(id), "n": Self.n, "t": text]) }
        let statements: [Document] = (0..<8).map { ["q": ["_id": Value($0)], "u": [["$set": ["v": Self.count]]]] }
        let request = group.request(.update, [:], statements, session: .test(1, 1))
        var prepared: PreparedWrite?
        var kept: [Int] = []
        while kept.count < 100, try group.step(request, .cacheOnly, &prepared) == nil {
            kept.append(prepared?.done.count ?? 0)
        }
        #expect(kept.max() == 3)
        #expect(try group.ids(["v": Self.n]).count == 8)
    }

    @Test func F02_longValuesAreSortedElsewhere() throws {
        try group.start()
        for id in 0..<2 { try group.insert(["_id": Value(id), "t": Value(String(repeating: "x", count: 1 << 20))]) }
        let request = group.request(.find, ["sort": ["t": 1], "projection": ["_id": 1]])
        let outcome = group.database.evaluate(request, group.context, mode: .cacheOnly).outcome
        guard case .deferred(let read) = outcome else { throw DatabaseError(.malformed, "sorted on the loop") }
        group.database.abandon(read)
    }

    @Test(arguments: [false, true])
    func theImageOfAFindAndModifyIsMadeElsewhere(isNew: Bool) throws {
        try start()
        let body: Document = [
            "query": ["_id": 1], "update": ["$inc": ["n": 1]], "fields": ["v": Self.count], "new": .bool(isNew),
        ]
        let (reply, elsewhere) = try run(.findAndModify, [], body: body)
        #expect(reply["value"] == ["_id": 1, "v": isNew ? 30_001 : 30_000] && elsewhere["image"] == [1])
        #expect(try group.ids(["n": 30_001]) == [1])
    }

    @Test func anErrorIsAResultToo() throws {
        try start()
        let (reply, elsewhere) = try run(.update, [["q": ["_id": 1], "u": [["$set": ["v": Self.failing]]]]])
        #expect(reply["n"] == 0 && reply["writeErrors"]?.asArray?.count == 1)
        #expect(elsewhere == ["change": [1]])
    }

    @Test(arguments: [false, true])
    func aFilterFailsOnlyWhileTheDocumentThatFailedItIsThere(isDeleted: Bool) throws {
        try start()
        var rounds = 0
        let (reply, _) = try run(.update, [["q": ["$expr": Self.failing], "u": ["$set": ["v": 1]]]]) {
            rounds += 1
            if isDeleted { try group.delete([:]) }
        }
        #expect(reply["n"] == 0 && (reply["writeErrors"]?.asArray?.count ?? 0) == (isDeleted ? 0 : 1))
        #expect(isDeleted || rounds == 1, "the search is not repeated")
    }

    @Test func F10_aDocumentThatKeepsChangingLosesNoChangeAndStarvesNobody() throws {
        try start()
        var changes = 0
        let (reply, _) = try run(.update, [["q": ["_id": 1], "u": [["$set": ["v": Self.count]]]]]) {
            try group.update(["_id": 1], ["$inc": ["k": 1]])
            changes += 1
        }
        #expect(reply["nModified"] == 1 && changes >= WritePreparation.roundsMax)
        #expect(try group.ids(["v": Self.n, "k": Value(changes)]) == [1])
    }
}
