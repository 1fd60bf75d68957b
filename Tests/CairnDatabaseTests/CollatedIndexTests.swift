import CairnBSON
import CairnProtocol
import CairnQuery
import Testing

@testable import CairnDatabase

@Suite struct CollatedIndexTests {
    private static let loose: Document = ["locale": "en", "strength": 1]

    private static func index(_ key: Document = ["a": 1], unique: Bool = false) throws -> IndexDescriptor {
        var index = IndexDescriptor.on(1, key, unique: unique)
        index.name = "c"
        index.options = ["collation": .document(try #require(try Collation.parse(loose)).document)]
        return index.underRules()
    }

    private func filled(_ indexes: [IndexDescriptor]) throws -> TestGroup {
        let group = try TestGroup()
        try group.start(indexes)
        for (id, text) in ["a", "B", "A", "á", "b", "c", "Z"].enumerated() {
            try group.insert(["_id": Value(id), "a": .string(BSONString(text))])
        }
        try group.insert(["_id": "n", "a": 5])
        return group
    }

    /// A group with the documents `{_id: 0, a: "a"}` and `{_id: 1, a: "Ａ"}` in a unique index of those rules.
    private func outdated(rules: Value?) throws -> TestGroup {
        var index = try Self.index(unique: true)
        if let rules { index.options.set("$rules", rules) } else { index.options = index.options.removing("$rules") }
        let group = try TestGroup()
        // Bytes stand in for rules that tell the two apart.
        try group.start([.on(1, ["a": 1], unique: true)])
        #expect(try group.insert(["_id": 0, "a": "a"], ["_id": 1, "a": "Ａ"])["n"] == 2)
        try change(group) { $0.indexes[0] = index }
        return group
    }

    /// The code with which a document is refused; 6 when the group has the router try again, nil when it is stored.
    private func refusal(of document: Document, by group: TestGroup) throws -> Value? {
        do {
            return try group.insert(document)["writeErrors"]?.asArray?[0]?.asDocument?["code"]
        } catch GroupFailure.unavailable {
            return 6
        }
    }

    private func change(_ group: TestGroup, _ step: (inout CollectionDescriptor) -> Void) throws {
        step(&group.descriptor)
        group.descriptor.epoch += 1
        try group.install()
    }

    @Test(arguments: [Value?.none, "icu-1.0"])
    func anIndexOfOtherRulesServesNothingWrongAtAnyStepOfItsRebuild(rules: Value?) throws {
        let group = try outdated(rules: rules)
        func check(refusal: Value, usesIndex: Bool = false) throws {
            try group.reopen()
            try group.lead(term: group.descriptor.epoch + 1)
            #expect(try group.ids(["a": "A"], Self.with()) == [0, 1])
            #expect(try group.ids(["a": "A"], Self.with(["hint": "c"])) == [0, 1])
            #expect(try (group.plan(["a": "A"], Self.with()).index != nil) == usesIndex)
            #expect(try self.refusal(of: ["_id": 2, "a": "á"], by: group) == refusal)
            try group.validate()
        }
        try check(refusal: rules == nil ? 6 : 117)
        let outdated = try #require(group.database.catalog.outdatedIndexes.first).indexes
        for _ in 0..<2 { try change(group) { $0.addSuccessors(of: outdated) } }
        try check(refusal: rules == nil ? 6 : 117)
        try group.run(group.request(.buildIndex, ["index": 2]))
        try change(group) { _ in }
        try check(refusal: rules == nil ? 6 : 11000)
        try change(group) { $0.promote($0.indexes[1]) }
        try check(refusal: 11000, usesIndex: true)
        #expect(group.descriptor.indexes.count == 1 && group.database.catalog.outdatedIndexes.isEmpty)
    }

    @Test(arguments: [false, true])
    func aSparseIndexThatRecordsNoRulesIsRebuiltAndHoldsUpWritesOnlyIfUnique(isUnique: Bool) throws {
        let group = try TestGroup()
        // Like a sparse index without rules, this one has a key for the array that leads to nothing.
        try group.start([.on(1, ["a.b": 1], unique: isUnique)])
        try group.insert(["_id": 0, "a": [["c": 1]]], ["_id": 1, "a": [["b": 1]]])
        try change(group) { $0.indexes[0].isSparse = true }
        #expect(try group.plan(["a.b": 1]).index == nil && group.ids(["a.b": 1]) == [1])
        #expect(try refusal(of: ["_id": 2, "a": [["b": 2]]], by: group) == (isUnique ? 6 : nil))
        let outdated = try #require(group.database.catalog.outdatedIndexes.first).indexes
        try change(group) { $0.addSuccessors(of: outdated) }
        try group.run(group.request(.buildIndex, ["index": 2]))
        try change(group) { $0.promote($0.indexes[1]) }
        #expect(try group.plan(["a.b": 1]).index != nil && group.ids(["a.b": 2]) == (isUnique ? [] : [2]))
        #expect(try refusal(of: ["_id": 3, "a": [["c": 1]]], by: group) == nil)
        #expect(try refusal(of: ["_id": 4, "a": [["b": 1]]], by: group) == (isUnique ? 11000 : nil))
        try group.validate()
    }

    @Test func aUniqueIndexThatWasNeverFilledHoldsUpNoWritesAndIsNotRebuiltOverDuplicates() throws {
        let group = try filled([])
        var index = try Self.index(unique: true)
        index.options = index.options.removing("$rules")
        try change(group) { ($0.indexes, $0.nextIndexID) = ([index], 2) }
        #expect(try refusal(of: ["_id": 10, "a": "x"], by: group) == nil)
        let outdated = try #require(group.database.catalog.outdatedIndexes.first).indexes
        try change(group) { $0.addSuccessors(of: outdated) }
        let failure = #expect(throws: GroupFailure.self) { try group.run(group.request(.buildIndex, ["index": 2])) }
        guard case .error(let error)? = failure else { throw try #require(failure) }
        #expect(error.code == .duplicateKey)
    }

    @Test func anIndexThatALeaderWrotePastIsNotReadByThoseWhoHaveItsRules() throws {
        let group = try outdated(rules: "icu-1.0")
        try group.delete(["_id": 1])
        try change(group) { $0.indexes[0] = $0.indexes[0].underRules() }
        #expect(
            try group.plan(["a": "a"], Self.with()).index == nil && group.database.catalog.outdatedIndexes.count == 1)
    }

    @Test(arguments: [("a", "\u{301}b"), ("2024", "total")])
    func anOldIndexOnAPathWithACombiningMarkOrANumberServesNothingUntilItIsRebuilt(head: String, name: String) throws {
        let path = "\(head).\(name)"
        let group = try TestGroup()
        try group.start([IndexDescriptor.on(1, Document().appending(path, 1))])
        try group.insert(["_id": 0, head: .document(Document().appending(name, 5))])
        let filter = Document().appending(path, 5)
        #expect(try group.plan(filter).index == nil && group.ids(filter) == [0])
        let outdated = try #require(group.database.catalog.outdatedIndexes.first).indexes
        try change(group) { $0.addSuccessors(of: outdated) }
        try group.run(group.request(.buildIndex, ["index": 2]))
        try change(group) { $0.promote($0.indexes[1]) }
        #expect(try group.plan(filter).index != nil && group.ids(filter) == [0])
        try group.validate()
    }

    private static func with(_ more: Document = [:]) -> Document {
        var body = more
        body.set("collation", .document(loose))
        return body
    }

    @Test func itIsUsedForStringsOnlyUnderItsOwnCollation() throws {
        let group = try filled([Self.index()])
        #expect(try group.plan(["a": "A"], Self.with()).index == "c")
        #expect(try group.plan(["a": "A"]).stage == "COLLSCAN")
        let other: Document = ["collation": ["locale": "en", "strength": 2]]
        #expect(try group.plan(["a": "A"], other).stage == "COLLSCAN")
        #expect(try group.plan(["a": 5]).index == "c", "numbers compare alike everywhere")
        #expect(Set(try group.ids(["a": "A"], Self.with())) == [0, 2, 3])
        #expect(try group.ids(["a": "A"]) == [2])
        #expect(Set(try group.ids(["a": "A"], other)) == [0, 2])
        try group.validate()
    }

    @Test func rangesAndSortsFollowIt() throws {
        let group = try filled([Self.index()])
        #expect(try group.plan([:], Self.with(["sort": ["a": 1]])).index == "c")
        #expect(try group.plan([:], ["sort": ["a": 1]]).stage == "COLLSCAN")
        #expect(Set(try group.ids(["a": ["$gte": "b", "$lt": "C"]], Self.with())) == [1, 4])
        let found = try group.ids([:], Self.with(["sort": ["a": -1]]))
        #expect(Array(found.prefix(2)) == [6, 5])
        #expect(found.last == "n")
        let unindexed = try filled([])
        let sorted = try unindexed.ids([:], Self.with(["sort": ["a": 1, "_id": 1]]))
        #expect(sorted == ["n", 0, 2, 3, 1, 4, 5, 6])
        #expect(Set(try group.ids(["a": ["$regex": "^A"]], Self.with())) == [2], "patterns know no collation")
    }

    @Test func uniquenessFollowsIt() throws {
        let group = try TestGroup()
        try group.start([Self.index(unique: true)])
        try group.insert(["_id": 1, "a": "Straße"])
        let error = try group.insert(["_id": 2, "a": "STRASSE"])["writeErrors"]?.asArray?[0]?.asDocument
        #expect(error?["code"] == 11000)
        #expect(error?["keyValue"] == ["a": "STRASSE"])
    }

    @Test func hashedAndWildcardIndexesFollowIt() throws {
        for key: Document in [["a": "hashed"], ["$**": 1]] {
            let group = try filled([Self.index(key)])
            #expect(try group.plan(["a": "A"], Self.with()).index == "c")
            #expect(Set(try group.ids(["a": "A"], Self.with())) == [0, 2, 3], "\(key)")
            #expect(try group.plan(["a": "A"]).stage == "COLLSCAN")
            try group.validate()
        }
    }

    @Test func aCollectionsDefaultHoldsUntilACommandSaysOtherwise() throws {
        let group = try TestGroup()
        group.descriptor.options = ["collation": .document(Self.loose)]
        try group.lead()
        group.descriptor.indexes = [try Self.index()]
        group.descriptor.nextIndexID = 2
        try group.install()
        for (id, text) in ["a", "B", "A"].enumerated() {
            try group.insert(["_id": Value(id), "a": .string(BSONString(text))])
        }
        #expect(try group.plan(["a": "A"]).index == "c")
        #expect(Set(try group.ids(["a": "A"])) == [0, 2])
        #expect(try group.ids(["a": "A"], ["collation": ["locale": "simple"]]) == [2])
        #expect(try group.run(group.request(.count, ["query": ["a": "A"]])).body["n"] == 2)
        #expect(try group.run(group.request(.distinct, ["key": "a"])).body["values"]?.asArray?.count == 2)
        try group.update(["a": "b"], ["$set": ["hit": true]])
        #expect(try group.ids(["hit": true]) == [1])
        try group.delete(["a": "A"])
        #expect(try group.ids([:]) == [1])
        try group.validate()
    }

    @Test func anIDUnderACollationIsNotLookedUp() throws {
        let group = try TestGroup()
        try group.start()
        try group.insert(["_id": "a"], ["_id": "A"], ["_id": 1])
        #expect(try group.plan(["_id": "a"]).stage == "EXPRESS_IXSCAN")
        #expect(try group.plan(["_id": "a"], Self.with()).stage == "COLLSCAN")
        #expect(Set(try group.ids(["_id": "a"], Self.with())) == ["a", "A"])
        #expect(try group.plan(["_id": 1], Self.with()).stage == "EXPRESS_IXSCAN")
    }

    @Test func explainShowsTheIndexesCollation() throws {
        let group = try filled([Self.index()])
        let command = Self.with(["filter": ["a": "x"]])
        let body = try group.run(
            group.request(.explain, ["command": ["find": .document(command)], "verbosity": "queryPlanner"])
        ).body
        let plan = body["queryPlanner"]?.asDocument?["winningPlan"]?.asDocument
        #expect(plan?["inputStage"]?.asDocument?["collation"]?.asDocument?["strength"] == 1, "\(body)")
    }
}
