import CairnBSON
import CairnDatabase
import CairnProtocol
import CairnRaft
import CairnRouter
import Testing

/// A copy of a write arrives after its repetition was answered and has changed nothing.
@MainActor @Suite struct LateCopyTests {
    private static let session = SessionStamp(sessionHigh: 7, sessionLow: 8, transactionNumber: 1)
    private static let deletion: Document = ["delete": "a", "deletes": [["q": ["_id": 2], "limit": 1]]]
    private let cluster: TestCluster

    init() async throws {
        cluster = try TestCluster(groups: 1, routers: 2)
        #expect(try await cluster.insert("a", [["_id": 1]])["n"] == 1)
    }

    /// Runs a command of whose request the first three copies are held up, and returns those.
    private func copiesHeldUp(of command: Document) async throws -> [GroupRequest] {
        var copies: [GroupRequest] = []
        cluster.losesRequest = { request, group in
            guard group != .meta, request.operation.isStatement, request.operation.isWrite, copies.count < 3 else {
                return false
            }
            copies.append(request)
            return true
        }
        _ = try await cluster.run(command, session: Self.session)
        try #require(copies.count == 3)
        return copies
    }

    @Test(
        arguments: [
            ["delete": "a", "deletes": [["q": ["_id": 2], "limit": 1]]],
            ["update": "a", "updates": [["q": ["_id": 2], "u": ["x": 1]]]],
            ["insert": "a", "documents": [["_id": 1]]],
            ["findAndModify": "a", "query": ["_id": 2], "remove": true],
            ["findAndModify": "a", "query": ["_id": 1, "x": 1], "update": ["$set": ["y": 1]], "upsert": true],
        ] as [Document], [false, true])
    func C12_itChangesNothingEither(command: Document, inAnotherTerm: Bool) async throws {
        let copies = try await copiesHeldUp(of: command)
        _ = try await cluster.ok(["delete": "a", "deletes": [["q": ["_id": 1], "limit": 1]]])
        _ = try await cluster.insert("a", [["_id": 2]])
        let group = cluster.group(1)
        if inAnotherTerm {
            try group.loseOffice(losingEntries: false)
            try group.becomeLeader()
        }
        for copy in copies { group.replica.execute(copy) { _ in } }
        try group.settle()
        #expect(try await cluster.all("a") == [["_id": 2]])
    }

    @Test func C12_aClientsOwnRetryPassesTheFenceAndIsDoneOnce() async throws {
        _ = try await copiesHeldUp(of: Self.deletion)
        for router in [1, 0] {
            #expect(try await cluster.insert("a", [["_id": 2]])["n"] == 1)
            #expect(try await cluster.ok(Self.deletion, session: Self.session, router: router)["n"] == 1)
        }
        #expect(try await cluster.all("a").count == 2)
    }

    @Test func aWriteThatIsSentOnceAndMatchesNothingCostsNoLogEntry() async throws {
        let before = cluster.group(1).proposals
        #expect(try await cluster.ok(Self.deletion, session: Self.session)["n"] == 0)
        #expect(cluster.group(1).proposals == before)
    }
}
