import CairnBase
import CairnProtocol
import Testing

@testable import CairnServer

/// What a cluster requires of its nodes: their protections, and their addresses.
@Suite struct RequirementsTests {
    private func configuration(_ ports: [Int]) throws -> NodeConfiguration {
        var result = NodeConfiguration(standaloneIn: "data")
        result.nodes = try zip(1..., ports).map { number, port in
            try NodeAddress(parsing: "\(number) client=a:\(port) peer=a:\(port + 100) http=a:\(port + 1000)")
        }
        return result
    }

    @Test func riseWithTheLastNodeAndSinkOnlyByACommand() throws {
        var layout = try configuration([1, 2, 3]).layout
        #expect(try layout.applying(.observe([])) == layout)
        let steps: [(LayoutChange, required: Set<Protection>, lowered: Set<Protection>)] = [
            (.observe([.users, .tls]), [.users, .tls], []),
            (.observe([.encryption]), [.users, .tls, .encryption], []),
            (.lower([.tls]), [.users, .encryption], [.tls]),
            // No node has been restarted yet.
            (.observe([.users, .tls, .encryption]), [.users, .encryption], [.tls]),
            (.observe([.users, .encryption]), [.users, .encryption], []),
            (.observe([.users, .tls, .encryption]), [.users, .tls, .encryption], []),
        ]
        for (change, required, lowered) in steps {
            layout = try layout.applying(change)
            #expect(layout.requirements.required == required && layout.requirements.lowered == lowered)
            #expect(ClusterLayout(document: layout.document) == layout)
        }
    }

    @Test func requirementsAndAddressesMoveNoLeader() throws {
        let led = try configuration([1, 2, 3]).layout.applying(.replicas(3))
            .applying(.lead(GroupID(1), NodeID(1))).applying(.lead(GroupID(2), NodeID(1)))
        let next = try led.applying(.observe([.users]))
            .applying(.move(NodeID(2), clientAddress: "a:2", peerAddress: "b:102", httpAddress: "b:1002"))
        #expect(next.groups == led.groups && next.version == led.version + 2)
        #expect(next.node(NodeID(2))?.peerAddress == "b:102")
    }

    @Test func anEditOfAddressesIsRefusedUnlessItMovesAllOrHasNoEffect() throws {
        let nodes = try configuration([1, 2, 3]).nodes
        for areOfLayout in [false, true] {
            let known = KnownAddresses(nodes: nodes, areOfLayout: areOfLayout)
            #expect(try !known.areReplaced(by: configuration([1, 2, 3])))
            #expect(try known.areReplaced(by: configuration([4, 5, 6])))
            #expect(throws: ConfigurationError.self) { try known.areReplaced(by: configuration([4, 5, 3])) }
            #expect((try? known.areReplaced(by: configuration([1, 5, 3]))) == (areOfLayout ? false : nil))
        }
    }
}
