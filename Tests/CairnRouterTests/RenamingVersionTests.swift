import CairnBSON
import CairnDatabase
import CairnProtocol
import CairnReplica
import CairnReplication
import CairnRouter
import Testing

/// Snapshots of a collection that got its name while the versions of one of its groups were far ahead.
@MainActor
@Suite struct RenamingVersionTests {
    private static let count = 12
    /// More than other groups follow, and less than the history that the group keeps.
    private static let aheadMilliseconds: Int64 = 70_000
    private let cluster: TestCluster

    init() async throws {
        cluster = try TestCluster(groups: 3, routers: 2)
        for group in cluster.groups.values { group.replica.clusterLevel = .safeguards }
        try await cluster.ok(["create": "everywhere", "placement": "spread"])
    }

    private func fill(_ name: String, placement: Value) async throws {
        try await cluster.ok(["create": .text(name), "placement": placement])
        _ = try await cluster.insert(name, (0..<Self.count).map { ["_id": .int64(Int64($0))] })
    }

    /// Through the other router, so that the first one has never believed that time.
    private func putOneGroupAhead() async throws {
        cluster.clock.wallOffsetMilliseconds = Self.aheadMilliseconds
        try await cluster.ok(["insert": "everywhere", "documents": [["_id": 0]]], router: 1)
        cluster.clock.wallOffsetMilliseconds = 0
    }

    /// For each document a transaction that reads it first, so that its group chooses the snapshot, and then all.
    ///
    /// - Returns: how many documents each has found, or the reply that refused it.
    private func scans(transactionNumber: Int64) async throws -> [Value] {
        var outcomes: [Value] = []
        for number in 0..<Self.count {
            let id = SessionStamp(sessionHigh: 1, sessionLow: UInt64(number), transactionNumber: transactionNumber)
            let all: Document = ["find": "c", "autocommit": false]
            let one = all.appending("filter", ["_id": .int64(Int64(number))]).appending("startTransaction", true)
            var reply = try await cluster.run(one, session: id)
            if reply["ok"] == 1.0 { reply = try await cluster.run(all, session: id) }
            let found = reply["cursor"]?.asDocument?["firstBatch"]?.asArray
            outcomes.append(found.map { .int64(Int64($0.count)) } ?? .document(reply))
        }
        return outcomes
    }

    private func expectNoPartialScan() async throws {
        for outcome in try await scans(transactionNumber: 1) {
            #expect(outcome == .int64(Int64(Self.count)) || outcome.asDocument?["code"] == 2, "\(outcome)")
        }
        cluster.clock.wallOffsetMilliseconds = Self.aheadMilliseconds + 1_000
        #expect(try await scans(transactionNumber: 2).allSatisfy { $0 == .int64(Int64(Self.count)) })
    }

    @Test func A22_oneThatWasSpreadIsReadWholeOrNotAtAll() async throws {
        try await fill("c", placement: "single")
        try await putOneGroupAhead()
        try await cluster.ok(["shardCollection": "test.c", "key": ["_id": "hashed"]], database: "admin")
        try await expectNoPartialScan()
    }

    @Test(arguments: [false, true])
    func A22_oneThatWasFilledAndRenamedIsReadWholeOrNotAtAll(replacesAnother: Bool) async throws {
        if replacesAnother { try await fill("c", placement: "spread") }
        try await putOneGroupAhead()
        try await fill("new", placement: "spread")
        try await cluster.ok(["renameCollection": "test.new", "to": "test.c", "dropTarget": true], database: "admin")
        try await expectNoPartialScan()
    }
}
