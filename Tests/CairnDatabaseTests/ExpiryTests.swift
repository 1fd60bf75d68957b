import CairnBSON
import CairnProtocol
import Testing

@testable import CairnDatabase

@Suite struct ExpiryTests {
    private static func expiring(
        _ key: Document = ["t": 1], after seconds: Int64 = 0, partial: Document? = nil
    ) -> IndexDescriptor {
        var index = IndexDescriptor.on(1, key, partial: partial)
        index.options = ["expireAfterSeconds": .int64(seconds)]
        return index
    }

    private func step(_ group: TestGroup, before: Int64, limit: Int = 1_000, index: Int = 1) throws -> Document {
        let body: Document = [
            "index": Value(index), "before": .date(milliseconds: before), "limit": Value(limit),
        ]
        return try group.run(group.request(.expireDocuments, body)).body.removing("next")
    }

    @Test(arguments: [1, -1])
    func whatIsPastGoesAndTheRestStays(direction: Int) throws {
        let group = try TestGroup()
        try group.start([Self.expiring(["t": Value(direction)]), .on(2, ["n": 1])])
        for id in 0..<20 {
            try group.insert(["_id": Value(id), "t": .date(milliseconds: Int64(id) * 1_000), "n": Value(id)])
        }
        #expect(try step(group, before: 9_000) == ["n": 10, "more": false])
        #expect(try group.ids([:], ["sort": ["_id": 1]]) == (10..<20).map { Value($0) })
        #expect(try step(group, before: 9_000) == ["n": 0, "more": false])
        try group.validate()
    }

    @Test func documentsOfAClusteredCollectionGoByTheirID() throws {
        let group = try TestGroup()
        try group.start([.on(1, ["n": 1])], layout: .byID)
        group.descriptor.options = [
            "clusteredIndex": ["key": ["_id": 1], "unique": true], "expireAfterSeconds": .int64(5),
        ]
        group.descriptor.epoch += 1
        try group.install()
        #expect(group.database.catalog.expiringIndexes.map(\.index) == [.records])
        #expect(group.database.catalog.expiringIndexes.map(\.afterSeconds) == [5])
        for id in 0..<20 { try group.insert(["_id": .date(milliseconds: Int64(id) * 1_000), "n": Value(id)]) }
        try group.insert(["_id": 1], ["_id": "1970"])
        #expect(try step(group, before: 9_000, limit: 4, index: 0) == ["n": 4, "more": true])
        #expect(try step(group, before: 9_000, index: 0) == ["n": 6, "more": false])
        #expect(try group.find(["n": ["$gte": 0]]).count == 10 && group.find([:]).count == 12)
        try group.validate()
    }

    @Test func anArrayGoesByItsEarliestDate() throws {
        let group = try TestGroup()
        try group.start([Self.expiring()])
        try group.insert(
            ["_id": 1, "t": [.date(milliseconds: 9_000), .date(milliseconds: 100), "text"]],
            ["_id": 2, "t": [.date(milliseconds: 9_000), .date(milliseconds: 8_000)]])
        #expect(try step(group, before: 1_000)["n"] == 1)
        #expect(try group.ids([:]) == [2])
    }

    @Test func whatIsNoDateNeverExpires() throws {
        let group = try TestGroup()
        try group.start([Self.expiring()])
        try group.insert(
            ["_id": 1, "t": 5], ["_id": 2, "t": nil], ["_id": 3], ["_id": 4, "t": "1970"], ["_id": 5, "t": []],
            ["_id": 6, "t": .timestamp(Timestamp(rawValue: 1))], ["_id": 7, "t": [1, "x"]])
        #expect(try step(group, before: .max) == ["n": 0, "more": false])
        #expect(try group.find([:]).count == 7)
    }

    @Test func aStepIsBounded() throws {
        let group = try TestGroup()
        try group.start([Self.expiring()])
        for id in 0..<25 { try group.insert(["_id": Value(id), "t": .date(milliseconds: 1)]) }
        #expect(try step(group, before: 5, limit: 10) == ["n": 10, "more": true])
        #expect(try step(group, before: 5, limit: 10) == ["n": 10, "more": true])
        #expect(try step(group, before: 5, limit: 10) == ["n": 5, "more": false])
        #expect(try group.find([:]).isEmpty)
    }

    /// Dates are alike in fives, so steps end amid them. What comes to lie before the last step is the next pass's.
    @Test(arguments: [1, -1]) func aStepGoesOnWhereTheLastHasEnded(direction: Int) throws {
        let group = try TestGroup()
        try group.start([Self.expiring(["t": Value(direction)])])
        for id in 0..<25 { try group.insert(["_id": Value(id), "t": .date(milliseconds: Int64(10 + id / 5))]) }
        var (counts, resume): ([Int64], Binary?) = ([], nil)
        repeat {
            let body = ExpireDocumentsBody(index: IndexID(1), beforeMilliseconds: 99, documentsMax: 7, resume: resume)
            let reply = ExpireDocumentsReply(try group.run(group.request(.expireDocuments, body.document)).body)
            if counts.isEmpty { try group.insert(["_id": "late", "t": .date(milliseconds: 1)]) }
            counts.append(reply.deleted)
            resume = reply.next
        } while resume != nil && counts.count < 10
        #expect(try counts == [7, 7, 7, 4] && group.ids([:]) == ["late"], "\(counts)")
        #expect(try step(group, before: 99) == ["n": 1, "more": false])
    }

    @Test func aPartialIndexExpiresOnlyWhatIsInIt() throws {
        let group = try TestGroup()
        try group.start([Self.expiring(partial: ["done": true])])
        try group.insert(
            ["_id": 1, "t": .date(milliseconds: 1), "done": true], ["_id": 2, "t": .date(milliseconds: 1)])
        #expect(try step(group, before: 5)["n"] == 1)
        #expect(try group.ids([:]) == [2])
    }

    @Test func aHiddenIndexStillExpires() throws {
        let group = try TestGroup()
        var index = Self.expiring(after: 7)
        index.options.set("hidden", true)
        try group.start([index])
        try group.insert(["_id": 1, "t": .date(milliseconds: 1)])
        #expect(group.database.catalog.expiringIndexes.map(\.afterSeconds) == [7])
        #expect(try step(group, before: 5)["n"] == 1)
    }

    @Test func anIndexThatDeletesNothingIsLeftAlone() throws {
        let group = try TestGroup()
        try group.start([.on(1, ["t": 1])])
        try group.insert(["_id": 1, "t": .date(milliseconds: 1)])
        #expect(group.database.catalog.expiringIndexes.isEmpty)
        #expect(try step(group, before: 5) == ["n": 0, "more": false])
        #expect(try step(group, before: 5, index: 9) == ["n": 0, "more": false], "nor is one that is gone")
        #expect(try group.find([:]).count == 1)
    }

    @Test func aFollowerDeletesNothing() throws {
        let group = try TestGroup()
        try group.start([Self.expiring()])
        try group.insert(["_id": 1, "t": .date(milliseconds: 1)])
        group.database.endTerm()
        let request = group.request(.expireDocuments, ["index": 1, "before": .date(milliseconds: 5)])
        guard case .failure(.notLeader) = try group.answer(request) else {
            Issue.record("a follower took a write")
            return
        }
    }
}
