import CairnBSON
import CairnDatabase
import CairnProtocol
import CairnQuery
import CairnReplication
import Testing

@testable import CairnReplica
@testable import CairnRouter

/// Commands whose clients went, or that somebody killed: their task is cancelled.
@MainActor @Suite struct InterruptionTests {
    private let cluster: TestCluster

    init() async throws {
        cluster = try TestCluster(groups: 1)
        let inserted = try await cluster.insert("c", (0..<300).map { ["_id": .int32($0)] })
        #expect(inserted["n"] == 300)
    }

    /// Begins a command, cancels it while a group has its request, and returns its answer, if there is one without the group's.
    private func cancelled(_ body: Document, while operation: GroupOperation) async throws -> Document? {
        cluster.delays = { request, _ in request.operation == operation ? 1_000_000_000_000 : nil }
        let router = cluster.routers[0]
        var reply: Document?
        let task = routerTask {
            reply = await router.run(
                ClientCommand(name: body.first!.name.string, database: "test", body: body))
        }
        for _ in 0..<50 { await Task.yield() }
        #expect(reply == nil)
        task.cancel()
        for _ in 0..<50 { await Task.yield() }
        return reply
    }

    @Test(
        arguments: [
            (["find": "c"], .find), (["count": "c", "query": ["a": 1]], .count),
            (["aggregate": "c", "pipeline": [["$group": ["_id": 1]]], "cursor": [:]], .aggregate),
        ] as [(Document, GroupOperation)])
    func aReadIsAnsweredAtOnceAndItsGroupIsTold(command: Document, operation: GroupOperation) async throws {
        var tokens: [UInt64?] = []
        var told: [Document] = []
        cluster.onRequest = { request, _ in
            if request.operation == .interrupt { told.append(request.body) } else { tokens.append(request.token) }
        }
        let reply = try await cancelled(command, while: operation)
        #expect(reply?["code"] == 11601)
        #expect(told.count == 1)
    }

    @Test func aWriteIsWaitedForBecauseItMayHappen() async throws {
        let reply = try await cancelled(["insert": "c", "documents": [["_id": 99]]], while: .insert)
        #expect(reply == nil)
    }

    @Test func aChangeOfManyDocumentsEndsWithItsClient() async throws {
        let group = cluster.group(1)
        // The first part is done and waits for its entry.
        group.commits = false
        var reply: Document?
        let router = cluster.routers[0]
        let task = routerTask {
            reply = await router.run(
                ClientCommand(
                    name: "update", database: "test",
                    body: ["update": "c", "updates": [["q": [:], "u": ["$set": ["x": 1]], "multi": true]]]))
        }
        for _ in 0..<50 {
            await Task.yield()
            try group.turn()
        }
        #expect(reply == nil)
        task.cancel()
        for _ in 0..<50 { await Task.yield() }
        #expect(reply?["code"] == 11601)
        group.commits = true
        try group.settle()
        #expect(try await cluster.ok(["count": "c", "query": ["x": 1]])["n"] == 20)
    }

    @Test func aGroupThatIsClosedEndsItsReads() async throws {
        let replica = cluster.group(1).replica
        let descriptor = try #require(
            try await cluster.routers[0].catalog.collection(Namespace(database: "test", collection: "c"), .endless))
        var request = GroupRequest(
            .find, collection: descriptor.id, epoch: descriptor.epoch, body: ["filter": ["a": 1]])
        request.token = 77
        replica.execute(request) { _ in }
        let interruption: Interruption = try #require(replica.runner.running[77])
        let meter = WorkMeter(interruption: interruption)
        try replica.close()
        _ = meter.run { #expect(throws: QueryError.self) { try WorkMeter.count() } }
        #expect(meter.end == .interruption)
    }

    @Test func anInterruptionThatOvertakesItsReadEndsIt() async throws {
        let replica = cluster.group(1).replica
        let descriptor = try #require(
            try await cluster.routers[0].catalog.collection(Namespace(database: "test", collection: "c"), .endless))
        replica.execute(GroupRequest(.interrupt, collection: .system, body: ["token": .int64(77)])) { _ in }
        var request = GroupRequest(
            .find, collection: descriptor.id, epoch: descriptor.epoch, body: ["filter": ["a": 1]])
        var ended: [UInt64: Bool] = [:]
        for token in [UInt64(77), 78] {
            request.token = token
            replica.execute(request) {
                ended[token] = if case .failure(.error(let error)) = $0 { error.code == .interrupted } else { false }
            }
        }
        try cluster.group(1).settle()
        #expect(ended == [77: true, 78: false])
    }

    @Test func aGroupThatIsClosedAnswersTheReadsThatItHasDeferred() throws {
        let replica = cluster.group(1).replica
        var failures = 0
        replica.context.deferredReads.append(to: .system) {
            if case .failure(.unavailable) = $0 { failures += 1 }
        } resume: {
            Issue.record("a closed tablet is read")
        }
        #expect(!replica.isIdle)
        try replica.close()
        #expect(failures == 1 && replica.context.deferredReads.isEmpty)
    }

    @Test func aGroupEndsTheReadThatItIsToldOf() async throws {
        let replica = cluster.group(1).replica
        let descriptor = try #require(
            try await cluster.routers[0].catalog.collection(Namespace(database: "test", collection: "c"), .endless))
        var answer: Result<GroupReply, GroupFailure>?
        var request = GroupRequest(
            .find, collection: descriptor.id, epoch: descriptor.epoch, body: ["filter": ["a": 1]])
        request.token = 77
        replica.execute(request) { answer = $0 }
        var found: [Value?] = []
        for token in [Int64(76), 77, 77] {
            replica.execute(GroupRequest(.interrupt, collection: .system, body: ["token": .int64(token)])) {
                found.append(try? $0.get().body["found"])
            }
        }
        #expect(found == [false, true, true])
        try cluster.group(1).settle()
        guard case .failure(.error(let error))? = answer else {
            Issue.record("\(String(describing: answer))")
            return
        }
        #expect(error.code == .interrupted)
        #expect(replica.runner.running.isEmpty)
    }
}
