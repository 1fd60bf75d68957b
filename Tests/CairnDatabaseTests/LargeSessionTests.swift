import CairnBSON
import CairnProtocol
import CairnStorage
import Testing

@testable import CairnDatabase

/// Sessions whose records hold a document each.
@Suite struct LargeSessionTests {
    private let group: TestGroup

    init() throws {
        var options = GroupDatabaseOptions()
        options.cachedSessionBytes = 1 << 20
        group = try TestGroup(options: options)
        try group.start()
        try group.insert(["_id": 1, "n": 0, "text": .text(String(repeating: "a", count: 300_000))])
        for session in UInt64(1)...10 { try group.run(increment(session, 5)) }
    }

    private func increment(_ session: UInt64, _ number: Int64) -> GroupRequest {
        group.request(
            .findAndModify, ["query": ["_id": 1], "update": ["$inc": ["n": 1]]], [], session: .test(session, number))
    }

    private func expiry(after last: Binary? = nil) -> GroupRequest {
        let body = ExpireSessionsBody(resultsBefore: Int64(group.now) - 1, sessionsBefore: 0, resume: last)
        return GroupRequest(.expireSessions, collection: .system, body: body.document)
    }

    @Test func F12_theyExpireAMegabyteAtATime() throws {
        group.advance(60_000)
        var (counts, last) = ([Int64?](), Binary?.none)
        repeat {
            let reply = try group.run(expiry(after: last)).body
            counts.append(reply["expired"]?.int64Exactly)
            last = ExpireSessionsReply(reply).resume
        } while last != nil
        #expect(counts == [4, 4, 2])
        for session in UInt64(1)...10 {
            #expect(try group.error(increment(session, 5)).code == .incompleteTransactionHistory)
        }
    }

    @Test func C11_oneThatWritesAfterItWasFoundOldKeepsItsResult() throws {
        group.advance(60_000)
        let request = expiry()
        var prepared = PreparedWrite()
        let view = ReadView(engine: group.database.engine, version: nil)
        prepared.oldSessions = try SessionExpiry(ExpireSessionsBody(request.body), in: view)
        #expect(prepared.oldSessions?.due.count == 4)
        for session in UInt64(1)...10 { try group.run(increment(session, 6)) }
        #expect(!group.database.evaluate(request, group.context, mode: .any, prepared: prepared).wrote)
        for session in UInt64(1)...10 { try group.run(increment(session, 6)) }
        #expect(try group.find([:]).first?["n"] == 20)
    }

    @Test func F02_theLeaderKeepsFewOfThemAndAnswersForAll() throws {
        let cache = try #require(group.database.evaluator).sessions
        #expect((300_000..<1_400_000).contains(cache.byteCount) && cache[SessionID(.test(1, 5))] == nil)
        #expect(try group.run(increment(1, 5)).body["value"]?.asDocument?["n"] == 0)
        #expect(try group.error(increment(1, 4)).code == .transactionTooOld)
        #expect(try group.run(increment(1, 6)).body["value"]?.asDocument?["n"] == 10)
    }

    @Test func aFullCacheKeepsTheStatementsThatAreUnderWay() {
        var cache = SessionCache()
        for session in UInt64(1)...50 {
            var record = SessionRecord(transactionNumber: 1, milliseconds: 0)
            record.add(0, StatementResult(after: [1]))
            if session > 1 { record.add(0, StatementResult()) }
            cache.store(record, of: SessionID(.test(session, 1)), countMax: 10, bytesMax: .max)
        }
        #expect(cache[SessionID(.test(1, 1))] != nil && Array(cache.all).count <= 10)
        #expect(cache.byteCount == cache.all.reduce(0) { $0 + $1.byteCount })
    }
}
