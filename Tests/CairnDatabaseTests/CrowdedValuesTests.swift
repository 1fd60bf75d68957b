import CairnBSON
import CairnProtocol
import CairnTestSupport
import Testing

@testable import CairnDatabase

/// Values of a unique index that many deleted documents have had.
@Suite struct CrowdedValuesTests {
    private let group: TestGroup

    /// A new leader, which knows nothing of the values "a" to "f" yet.
    init() throws {
        group = try TestGroup()
        try group.start([.on(1, ["name": 1], unique: true)])
        for id in 0..<20 {
            try group.insert(["_id": Value(id), "name": ["a", "b", "c", "d", "e", "f"]])
            try group.delete(["_id": Value(id)], limit: 1)
        }
        group.database.endTerm()
        try group.lead(term: 2)
    }

    private func insertion(_ id: Int, _ name: Value = "a") -> GroupRequest {
        group.request(.insert, [:], [["_id": Value(id), "name": name]])
    }

    private func deferred(_ request: GroupRequest) -> DeferredRead? {
        let outcome = group.database.evaluate(request, group.context, mode: .cacheOnly).outcome
        if case .deferred(let read) = outcome { return read }
        return nil
    }

    /// How many documents the request has written, once it is answered.
    private func finish(_ request: GroupRequest, _ prepared: PreparedWrite? = nil) throws -> Value? {
        var prepared = prepared
        for _ in 0..<20 {
            if case .reply(let reply)? = try group.step(request, .cacheOnly, &prepared) { return reply.body["n"] }
        }
        return nil
    }

    @Test func F10_theDeletionsArePassedOnceAndOnAnotherThread() throws {
        let read = try #require(deferred(insertion(100)))
        #expect(read.isLong)
        #expect(try finish(insertion(100), read.run().preparedWrite) == 1)
        for id in 100..<110 {
            try group.delete(["_id": Value(id)], limit: 1)
            #expect(deferred(insertion(id + 1)) == nil)
            group.propose()
            try group.applyAll()
            #expect(try finish(insertion(0)) == 0)
        }
        #expect(try group.ids([:]) == [110])
        try group.validate()
    }

    @Test(arguments: [false, true]) func whatIsWrittenAfterTheSurveyHasRunCounts(isTakenAtFirst: Bool) throws {
        if isTakenAtFirst {
            _ = group.evaluate(insertion(50))
            group.propose()
            try group.applyAll()
            group.database.endTerm()
            try group.lead(term: 3)
        }
        let prepared = try #require(deferred(insertion(100))).run().preparedWrite
        if isTakenAtFirst { try group.delete(["_id": 50], limit: 1) } else { try group.run(insertion(50)) }
        #expect(try finish(insertion(100), prepared) == (isTakenAtFirst ? 1 : 0))
        try group.validate()
    }

    @Test func aDocumentWithManyOfThemIsWritten() throws {
        #expect(try finish(insertion(100, ["a", "b", "c", "d", "e", "f"])) == 1)
        for name in ["a", "f"] as [Value] { #expect(try finish(insertion(101, name)) == 0) }
    }

    /// Writes are evaluated against others that are not applied yet, and leaders change.
    @Test(arguments: 1...20 as ClosedRange<UInt64>) func aValueHasOneDocumentAtMost(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        var names: [Int: Value] = [:]
        for _ in 0..<400 {
            let (id, name) = (Int(random.next() % 12), (["a", "b", "c"] as [Value])[Int(random.next() % 3)])
            let isFree = !names.contains { $0.key != id && $0.value == name }
            let request: GroupRequest
            let succeeds: Bool
            switch random.next() % 4 {
            case 0:
                (request, succeeds) = (insertion(id, name), isFree && names[id] == nil)
                if succeeds { names[id] = name }
            case 1:
                request = group.request(.update, [:], [["q": ["_id": Value(id)], "u": ["name": name], "upsert": true]])
                succeeds = isFree
                if succeeds { names[id] = name }
            default:
                request = group.request(.delete, [:], [["q": ["_id": Value(id)], "limit": 1]])
                succeeds = names.removeValue(forKey: id) != nil
            }
            if random.oneIn(4) {
                #expect(try finish(request) == (succeeds ? 1 : 0))
                if random.oneIn(10) {
                    group.database.endTerm()
                    try group.lead(term: group.term + 1)
                }
            } else if case .answer(.reply(let reply)) = group.evaluate(request).outcome {
                #expect(reply.body["n"] == (succeeds ? 1 : 0))
                if random.oneIn(2) { group.propose() }
                if random.oneIn(3) { try group.applyAll() }
            } else {
                Issue.record("no answer to \(request.operation)")
            }
        }
        try group.validate()
    }
}
