import CairnBSON
import CairnBase
import CairnProtocol
import CairnStorage
import CairnTestSupport
import Testing

@testable import CairnDatabase

/// How many documents there are is noted with each change, and right whoever wrote them.
@Suite struct TotalsTests {
    private func count(_ group: TestGroup, _ more: Document = [:]) throws -> Int64? {
        try group.run(group.request(.count, more)).body["n"]?.int64Exactly
    }

    /// A group that has recorded its level, as every group of a running cluster has.
    private func started(_ indexes: [IndexDescriptor] = []) throws -> TestGroup {
        let group = try TestGroup()
        try group.start(indexes)
        group.database.record(Level.known.upperBound)
        group.propose()
        try group.applyAll()
        return group
    }

    /// What the group has noted; nil where nobody knows.
    private func noted(_ group: TestGroup) throws -> Int64? {
        // What a count has found out is a log entry, too.
        group.propose()
        try group.applyAll()
        let body = try group.run(group.request(.validate)).body
        #expect(body["valid"] == true, "\(body)")
        return body["noted"]?.int64Exactly
    }

    /// Has what was proposed since look as a build would write it that knows no totals.
    private func forgetTotals(of group: TestGroup, since first: Int = 0) throws {
        for index in group.log.indices[first...] where !group.log[index].payload.isEmpty {
            var payload = try ProposalPayload(decoding: group.log[index].payload[...])
            var batch = WriteBatch()
            payload.batch.forEach { operation in
                switch operation {
                case .put(let key, let value):
                    if key.dropFirst(4).prefix(2).elementsEqual([0xFF, 0xFB]) { return }
                    batch.put(Array(key), value)
                case .delete(let key): batch.delete(Array(key))
                case .deleteRange(let from, let to): batch.deleteRange(from: Array(from), to: Array(to))
                }
            }
            payload.batch = batch
            group.log[index].payload = payload.encoded()
        }
    }

    /// Carries out a write as a leader of an older build would.
    private func writeAsOlderBuild(_ group: TestGroup, _ request: GroupRequest) throws {
        let first = group.log.count
        _ = group.evaluate(request)
        group.propose()
        try forgetTotals(of: group, since: first)
        // A leader would apply what it has proposed, and not what the log has now.
        group.database.endTerm()
        try group.applyAll()
        group.database.beginTerm(group.term)
    }

    @Test func aCountOfAllIsALookup() throws {
        let group = try started([.on(1, ["a": 1])])
        #expect(try count(group) == 0)
        for id in 0..<50 { try group.insert(["_id": Value(id), "a": Value(id % 5)]) }
        try group.update(["a": 3], ["$set": ["text": "longer than before"]], ["multi": true])
        try group.update(["_id": 77], ["$set": ["a": 1]], ["upsert": true])
        try group.delete(["a": 1])
        #expect(try count(group) == 40 && noted(group) == 40)
        #expect(try count(group, ["skip": 35]) == 5 && count(group, ["limit": 7]) == 7)
        // Many documents are read by others; this is answered at once.
        let request = group.request(.count)
        guard case .answer = group.database.evaluate(request, group.context, mode: .cacheOnly).outcome else {
            Issue.record("a count of all waited")
            return
        }
        let pipelines: [[Value]] = [
            [["$match": [:]], ["$group": ["_id": 1, "n": ["$sum": 1]]]], [["$count": "n"]],
            [["$group": ["_id": nil, "n": ["$sum": 1]]], ["$set": ["more": true]]],
        ]
        for pipeline in pipelines {
            let reply = try group.run(group.request(.aggregate, ["pipeline": .array(BSONArray(pipeline))]))
            #expect(reply.documents.map { $0["n"] } == [40], "\(pipeline)")
        }
        let statistics = try group.run(group.request(.statistics)).body
        let bytes = try group.find([:]).reduce(0) { $0 + $1.byteCount }
        #expect(statistics["count"] == 40 && statistics["size"] == Value(bytes))
        try group.delete([:])
        #expect(try count(group) == 0)
        let none = try group.run(group.request(.aggregate, ["pipeline": .array(BSONArray(pipelines[0]))]))
        #expect(none.documents.isEmpty, "there is no group of nothing")
    }

    @Test func whatOlderBuildsStoredIsCountedOnceAndThenKnown() throws {
        let group = try started()
        for id in 0..<20 { try group.insert(["_id": Value(id)]) }
        try forgetTotals(of: group)
        let log = group.log
        let later = try TestGroup(seed: 2)
        later.log = log
        try later.lead(term: 2)
        #expect(try noted(later) == nil)
        try later.insert(["_id": 20])
        #expect(try noted(later) == nil)
        // The count is under way while others write, what they proposed before included.
        _ = later.evaluate(later.request(.insert, [:], [["_id": 21]]))
        later.propose()
        let counting = later.database.evaluate(later.request(.count), later.context, mode: .cacheOnly)
        guard case .deferred(let read) = counting.outcome else {
            Issue.record("nobody had to count")
            return
        }
        try later.applyAll()
        try later.insert(["_id": 22])
        try later.delete(["_id": 3])
        _ = later.evaluate(later.request(.insert, [:], [["_id": 23]]))
        guard case .reply(let reply) = later.database.conclude(read.run(), later.context) else {
            Issue.record("no count")
            return
        }
        #expect(reply.body["n"] == 21, "as it was when the count began")
        later.propose()
        try later.applyAll()
        #expect(try noted(later) == 23 && count(later) == 23)
    }

    @Test func totalsThatALeaderOfLevel1LeftBehindAreVoid() throws {
        let group = try TestGroup()
        try group.start()
        try group.insert(["_id": 1], ["_id": 2])
        group.database.endTerm()
        try group.lead(term: 2)
        try writeAsOlderBuild(group, group.request(.insert, [:], [["_id": 3]]))
        #expect(try noted(group) == nil, "nobody trusts what is noted")
        try group.reopen()
        try group.lead(term: 3)
        group.database.record(Level.known.upperBound)
        try group.insert(["_id": 4])
        #expect(try noted(group) == nil && count(group) == 4)
        #expect(try noted(group) == 4, "somebody has counted")
        try group.reopen()
        try group.lead(term: 4)
        try group.lead(term: 5)
        try group.reopen()
        try group.lead(term: 6)
        try group.insert(["_id": 5])
        #expect(try noted(group) == 5, "later terms keep the era")
    }

    @Test func aCountAtTheNewestVersionMakesTotalsKnown() throws {
        let group = try started()
        try group.insert(["_id": 1], ["_id": 2])
        try forgetTotals(of: group)
        let later = try TestGroup(seed: 2)
        later.log = group.log
        try later.lead(term: 2)
        // As a router asks each group of a sharded collection.
        var request = later.request(.count)
        request.readVersion = later.database.appliedVersion
        #expect(try later.run(request).body["n"] == 2)
        #expect(try noted(later) == 2)
    }

    @Test func aCountAtAVersionIsOfThatVersion() throws {
        let group = try started()
        try group.insert(["_id": 1], ["_id": 2])
        let version = Int64(bitPattern: group.database.appliedVersion.rawValue)
        try group.insert(["_id": 3])
        var request = group.request(.count)
        request.readVersion = Version(rawValue: UInt64(bitPattern: version))
        #expect(try group.run(request).body["n"] == 2)
        #expect(try count(group) == 3)
    }
}
