import CairnBSON
import CairnDatabase
import CairnProtocol
import CairnReplica
import CairnReplication
import CairnRouter
import Testing

/// A commit over three groups, cut short at each of its steps.
@MainActor
@Suite struct CommitTests {
    private let cluster: TestCluster
    private let id = SessionStamp(sessionHigh: 1, sessionLow: 2, transactionNumber: 3)
    private static let count = 12
    private let increment: Document = [
        "update": "c", "updates": [["q": [:], "u": ["$inc": ["n": 1]], "multi": true]],
    ]
    private let commit: Document = [
        "commitTransaction": 1, "autocommit": false, "recoveryToken": ["groups": [1, 2, 3]],
    ]

    /// Router 0 has the transaction open, and it has changed every document.
    init() async throws {
        cluster = try TestCluster(groups: 3, routers: 2)
        for group in cluster.groups.values { group.replica.clusterLevel = .safeguards }
        try await cluster.ok(["create": "c", "placement": "spread"])
        _ = try await cluster.insert("c", (0..<Self.count).map { ["_id": .int64(Int64($0)), "n": 0] })
        let first = increment.appending("startTransaction", true).appending("autocommit", false)
        #expect(
            try await cluster.ok(first, session: id)["recoveryToken"] == ["groups": [.int64(1), .int64(2), .int64(3)]])
    }

    private func tryCommit(at router: Int = 0) async throws -> Document {
        try await cluster.run(commit, database: "admin", session: id, router: router)
    }

    /// What leaders have the other router do once they have waited in vain.
    private func recoverTransactions() async throws {
        cluster.clock.advance(nanoseconds: 61_000_000_000)
        for _ in 0..<3 {
            _ = try await cluster.runTogether([]) { [cluster] in
                for (group, member) in cluster.groups.sorted(by: { $0.key < $1.key }) {
                    member.replica.tick()
                    await cluster.routers[1].commits.recover(member.replica.recovery, for: group)
                }
            }
            for group in cluster.groups.values { try group.settle() }
        }
    }

    /// All documents are changed, or none; nothing is locked, and nothing remembered but the outcome.
    private func expect(committed: Bool, _ location: SourceLocation = #_sourceLocation) async throws {
        try await recoverTransactions()
        let values = try await cluster.all("c", router: 1).map { $0["n"] }
        #expect(values == Array(repeating: committed ? 1 : 0, count: Self.count), sourceLocation: location)
        #expect(cluster.groups.values.allSatisfy { $0.replica.transactions.isEmpty && $0.replica.recovery.isEmpty })
        let again = try await tryCommit(at: 1)
        #expect(again["code"] == (committed ? nil : 251), "\(again)", sourceLocation: location)
        try await cluster.ok(increment, router: 1)
    }

    @Test func theClientWaitsForOneEntryInEachGroup() async throws {
        let before = (1...3).map { cluster.group($0).proposals }
        cluster.losesRequest = { request, _ in request.operation == .finish }
        #expect(try await tryCommit()["ok"] == 1.0)
        #expect((1...3).map { cluster.group($0).proposals } == before.map { $0 + 1 })
    }

    @Test(arguments: 0...3, 0...2)
    func C14_theRouterIsGoneWhenSoManyHaveStagedAndSoManyWereTold(staged: Int, told: Int) async throws {
        cluster.losesRequest = { request, group in
            Int(group.rawValue) > (request.operation == .commit ? staged : request.operation == .finish ? told : 0)
        }
        let reply = try await tryCommit()
        #expect(staged == 3 ? reply["ok"] == 1.0 : reply["errorLabels"] == ["RetryableWriteError"], "\(reply)")
        try await letTheRouterGiveUp()
        try await expect(committed: staged == 3)
    }

    private func letTheRouterGiveUp() async throws {
        while cluster.clock.advanceToNextTimer() { for group in cluster.groups.values { try group.settle() } }
        cluster.losesRequest = { _, _ in false }
    }

    @Test(arguments: [true, false]) func C14_anOpenOneLastsWhileItsRouterDoes(isThere: Bool) async throws {
        for _ in 0..<7 {
            if isThere { cluster.routers[0].tick() }
            for group in cluster.groups.values { try group.settle() }
            cluster.clock.advance(nanoseconds: 1_000_000_000)
            for group in cluster.groups.values { group.replica.tick() }
        }
        #expect(cluster.group(1).replica.transactions.count == (isThere ? 1 : 0))
        #expect(try await tryCommit()["code"] == (isThere ? nil : 251))
        try await expect(committed: isThere)
    }

    @Test func C12_whenAllAnswersAreLostTheClientIsToldThatNobodyKnows() async throws {
        cluster.losesAnswer = { _, _ in true }
        #expect(try await tryCommit()["errorLabels"] == ["RetryableWriteError"])
        cluster.losesAnswer = { _, _ in false }
        #expect(try await tryCommit(at: 1)["ok"] == 1.0)
        try await expect(committed: true)
    }

    @Test func C15_aGroupThatHasChangedItsLeaderBeforeItHasStagedAbortsAll() async throws {
        try cluster.group(2).loseOffice(losingEntries: true)
        try cluster.group(2).becomeLeader()
        #expect(try await tryCommit()["errorLabels"] == ["TransientTransactionError"])
        try await expect(committed: false)
    }

    @Test func C16_C18_whatIsStagedOutlastsLeadersAndTimeAndIsWaitedFor() async throws {
        cluster.losesRequest = { request, _ in request.operation == .finish }
        #expect(try await tryCommit()["ok"] == 1.0)
        try await letTheRouterGiveUp()
        cluster.clock.advance(nanoseconds: 7_200_000_000_000)
        for group in (1...3).map(cluster.group) {
            try group.loseOffice(losingEntries: false)
            try group.forgetBlocks()
            try group.becomeLeader()
            group.replica.tick()
        }
        for command in [["find": "c"], ["find": "c", "filter": ["_id": 1]], ["count": "c"], increment] as [Document] {
            let reply = try await cluster.run(command.appending("maxTimeMS", 100), router: 1)
            #expect(reply["code"] == 50 || reply["writeErrors"]?.asArray?[0]?.asDocument?["code"] == 50, "\(reply)")
        }
        try await expect(committed: true)
    }

    @Test(arguments: [WriteRoom.none("full"), .deletesOnly("nearly full")], [true, false])
    func aFullDiskRefusesTheCommitAndNeverItsEnd(room: WriteRoom, isStaged: Bool) async throws {
        cluster.onRequest = { [cluster] request, _ in
            if !isStaged || request.operation == .finish { cluster.group(2).room = room }
        }
        #expect(try await tryCommit()["code"] == (isStaged ? nil : 14_031))
        #expect(try await cluster.all("c").allSatisfy { $0["n"] == (isStaged ? 1 : 0) })
        cluster.onRequest = { _, _ in }
        cluster.group(2).room = .ample
        try await expect(committed: isStaged)
    }
}
