import CairnBSON
import CairnBase
import CairnClient
import CairnDatabase
import CairnProtocol
import CairnRaft
import CairnReplication
import CairnRouter
import CairnWire
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix
import Testing

/// A process that was stopped keeps its connections: it takes whatever is sent and answers nothing.
@Suite struct SilentNodeTests {
    @Test func aClientPassesOverAHostThatAnswersNothing() async throws {
        let silent = try await FakeNode.start { _ in nil }
        let layout = ClusterLayout.spread(
            nodes: [silent.description], dataGroups: 1, replicas: 1)
        let other = try await FakeNode.start { command in
            guard command["cairnLayout"] != nil else { return nil }
            var reply = layout.document
            reply.set("ok", .double(1))
            return reply
        }
        let client = try await CairnClient.connect(to: "\(silent.address),\(other.address)")
        #expect(try await client.nodeAddresses() == [silent.address])
        await client.close()
        try await silent.stop()
        try await other.stop()
    }

    @Test func aCommandForANodeGoesToOneThatIsAliveAndIsNotRepeatedElsewhere() async throws {
        let asked = NIOLockedValueBox(0)
        let layout = NIOLockedValueBox(Document())
        var nodes: [FakeNode] = []
        for isAlive in [false, true, true] {
            let node = try await FakeNode.start { command in
                if command["fsync"] != nil { asked.withLockedValue { $0 += isAlive ? 1 : 100 } }
                guard isAlive, command["fsync"] == nil else { return nil }
                return layout.withLockedValue { $0 }.appending("ok", .double(1))
            }
            nodes.append(node)
        }
        let descriptions = nodes.enumerated().map { place, node in
            NodeDescription(
                id: NodeID(UInt64(place + 1)), clientAddress: node.address, peerAddress: "127.0.0.1:\(place + 1)",
                httpAddress: "127.0.0.1:\(place + 11)")
        }
        layout.withLockedValue { $0 = ClusterLayout.spread(nodes: descriptions, dataGroups: 1, replicas: 3).document }
        let client = try await CairnClient.connect(to: nodes[1].address)
        await #expect(throws: ClientError.self) {
            try await client.database("admin").run(["fsync": 1], timeout: .seconds(2))
        }
        #expect(asked.withLockedValue { $0 } == 1)
        await client.close()
        for node in nodes { try await node.stop() }
    }

    @Test func aCallToANodeThatFallsSilentEndsLongBeforeItsDeadline() async throws {
        let asked = NIOLockedValueBox<NIODeadline?>(nil)
        let silent = try await FakeNode.start { _ in
            asked.withLockedValue { $0 = $0 ?? .now() }
            return nil
        }
        let ended = NIOLockedValueBox<NIODeadline?>(nil)
        let answer = try await call(silent.address, within: .seconds(60), ended: ended)
        #expect(answer.contains("unavailable"))
        // Both on the event loop: other tests may keep this one from going on for minutes.
        let times = (try #require(asked.withLockedValue { $0 }), try #require(ended.withLockedValue { $0 }))
        #expect(times.1 - times.0 < .seconds(20))
        try await silent.stop()
    }

    @Test func aCallThatTakesLongIsWaitedForWhileItsNodeGivesSignsOfLife() async throws {
        let slow = try await FakeNode.start { command in command["ping"] != nil ? ["ok": 1.0] : nil }
        let began = NIODeadline.now()
        let answer = try await call(slow.address, within: .seconds(5))
        #expect(answer.contains("given up"))
        #expect(NIODeadline.now() - began >= .seconds(5))
        try await slow.stop()
    }

    @Test func aGatewayThatIsClosedWhileItConnectsAnswersItsCallers() async throws {
        let silent = try await FakeNode.start { _ in nil }
        let answer = try await call(silent.address, within: .seconds(60)) { $0.close() }
        #expect(answer.contains("unavailable"))
        try await silent.stop()
    }

    /// Asks the node's only data group for something, and tells what became of it.
    private func call(
        _ address: String, within timeout: TimeAmount, ended: NIOLockedValueBox<NIODeadline?>? = nil,
        then act: @escaping @Sendable (ClusterGateway) -> Void = { _ in }
    ) async throws -> String {
        let layout = ClusterLayout.spread(nodes: [FakeNode.description(of: address)], dataGroups: 1, replicas: 1)
        let eventLoop = MultiThreadedEventLoopGroup.singleton.next()
        return try await eventLoop.flatSubmit {
            let promise = eventLoop.makePromise(of: String.self)
            let gateway = ClusterGateway(layout: layout, eventLoop: eventLoop)
            gateway.call(
                GroupRequest(.find, collection: CollectionID(rawValue: 7)), to: layout.groups[1].id,
                at: layout.nodes[0].id, deadline: (NIODeadline.now() + timeout).uptimeNanoseconds
            ) {
                ended?.withLockedValue { $0 = .now() }
                promise.succeed("\($0)")
                gateway.close()
            }
            act(gateway)
            return promise.futureResult
        }.get()
    }
}
