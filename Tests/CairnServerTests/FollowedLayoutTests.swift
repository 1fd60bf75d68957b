import CairnBSON
import CairnBase
import CairnClient
import CairnDatabase
import CairnProtocol
import CairnRouter
import NIOConcurrencyHelpers
import Testing

/// Groups move to nodes that a client has not heard of.
@Suite struct FollowedLayoutTests {
    @Test func aClientThatIsSentToANewNodeFindsItAtOnce() async throws {
        let layout = NIOLockedValueBox<ClusterLayout?>(nil)
        let refusals = NIOLockedValueBox(0)
        @Sendable func answer(_ command: Document, _ failure: GroupFailure) -> Document? {
            if command["cairnGroupCall"] != nil {
                return ["ok": 1.0, "answer": .binary(Binary(GroupAnswer.failure(failure).encoded()))]
            }
            guard command["cairnLayout"] != nil, var reply = layout.withLockedValue({ $0?.document }) else {
                return ["ok": 1.0]
            }
            reply.set("ok", .double(1))
            return reply
        }
        let former = try await FakeNode.start { command in
            if command["cairnGroupCall"] != nil { refusals.withLockedValue { $0 += 1 } }
            return answer(command, .notLeader(hint: NodeID(2)))
        }
        let new = try await FakeNode.start { answer($0, .error(QueryError(.badValue, "the new node's answer"))) }

        let before = ClusterLayout.spread(nodes: [former.description], dataGroups: 1, replicas: 1)
        layout.withLockedValue { $0 = before }
        let client = try await CairnClient.connect(to: former.address)
        let after = try before.applying(
            .add(clientAddress: new.address, peerAddress: "127.0.0.1:3", httpAddress: "127.0.0.1:4"))
        layout.withLockedValue { $0 = after }
        let error = await #expect(throws: ClientError.self) {
            try await client.database("hill").collection("stones").findOne(["_id": 1])
        }
        #expect("\(error, default: "none")".contains("the new node's answer"))
        // A client that looks every few seconds only asks the former node thirty times.
        #expect(refusals.withLockedValue { $0 } <= 10)
        await client.close()
        try await former.stop()
        try await new.stop()
    }
}
