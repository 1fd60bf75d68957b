import CairnBSON
import CairnProtocol
import Testing

@testable import CairnDatabase

/// All is in memory and there is one document, but many that were deleted lie before and behind it.
@Suite struct DeletedDocumentsTests {
    private let group: TestGroup
    private static let count = 6_000
    private static let left = count / 2

    init() throws {
        var options = GroupDatabaseOptions()
        options.documentsReadAtOnce = 200
        options.stepsAtOnce = 2_000
        // Fewer than there are deletions, for which no write is to be refused.
        options.writeStepsMax = 4_000
        group = try TestGroup(options: options)
        var expiring = IndexDescriptor.on(1, ["t": 1])
        expiring.options = ["expireAfterSeconds": .int64(0)]
        try group.start([expiring])
        for id in 0..<Self.count { try group.insert(["_id": Value(id), "t": .date(milliseconds: Int64(id))]) }
        for id in 0..<Self.count where id != Self.left { try group.delete(["_id": Value(id)], limit: 1) }
    }

    private func deferred(_ request: GroupRequest) throws -> DeferredRead {
        let outcome = group.database.evaluate(request, group.context, mode: .cacheOnly).outcome
        guard case .deferred(let read) = outcome else { throw DatabaseError(.malformed, "not deferred: \(outcome)") }
        return read
    }

    @Test(arguments: [[:], ["sort": ["t": 1]], ["sort": ["t": -1]], ["sort": ["$natural": -1]]] as [Document])
    func aScanIsLeftToAReader(more: Document) throws {
        _ = try deferred(group.request(.find, more))
        for _ in 0..<2 { #expect(try group.ids([:], more) == [Value(Self.left)]) }
    }

    @Test(arguments: [0, 1]) func soIsTheSearchOfADeletion(limit: Int) throws {
        let statement: Document = ["q": ["t": ["$gte": .date(milliseconds: 0)]], "limit": Value(limit)]
        let session = SessionStamp(sessionHigh: 1, sessionLow: 1, transactionNumber: 1)
        let request = group.request(.delete, [:], [statement], session: session, statements: [0])
        _ = try deferred(request)
        #expect(try group.run(request).body["n"] == 1)
        #expect(try group.find([:]).isEmpty)
    }

    @Test(arguments: [false, true]) func soIsThatOfWhatHasExpired(isRenewedMeanwhile: Bool) throws {
        let request = group.request(
            .expireDocuments, ["index": 1, "before": .date(milliseconds: Int64(Self.count)), "limit": 10])
        var prepared = try deferred(request).run().preparedWrite
        #expect(prepared?.expired?.records.count == 1)
        if isRenewedMeanwhile {
            try group.update(["_id": Value(Self.left)], ["$set": ["t": .date(milliseconds: 1_000_000)]])
        }
        guard case .reply(let reply)? = try group.step(request, .cacheOnly, &prepared) else {
            throw DatabaseError(.malformed, "the step was not carried out")
        }
        #expect(reply.body["n"] == (isRenewedMeanwhile ? 0 : 1))
        #expect(try group.find([:]).count == (isRenewedMeanwhile ? 1 : 0))
    }
}
