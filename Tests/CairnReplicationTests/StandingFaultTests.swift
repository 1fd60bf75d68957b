import CairnBase
import CairnRaft
import CairnTestSupport
import Testing

@testable import CairnReplication

/// A majority that is in touch has to work while the fault of the others lasts. Tests that mend everything before they
/// look would miss a deadlock that the returning node ends.
@Suite struct StandingFaultTests {
    private enum Fault: CaseIterable {
        case deaf, mute, cutOff, hangingDisk, dead
    }

    @Test(arguments: SimulatedCluster.seeds(6))
    func A10_aMajorityWorksWhileTheOthersDoNot(seed: UInt64) throws {
        let cluster = try SimulatedCluster(seed: seed, nodes: seed % 3 == 0 ? 5 : 3)
        cluster.preferredLeaders = true
        for node in cluster.nodes { try node.followLayout() }
        for round in 0..<8 {
            // The next fault meets catching up, handovers and silences at any stage.
            try pass(milliseconds: Int.random(in: 0..<900, using: &cluster.random), in: cluster)
            let nodes = cluster.nodes.shuffled(using: &cluster.random)
            let (victims, sound) = (nodes[..<(nodes.count / 2)], nodes[(nodes.count / 2)...])
            let faults = victims.map { _ in Fault.allCases.shuffled(using: &cluster.random)[0] }
            for (victim, fault) in zip(victims, faults) { strike(victim, with: fault, in: cluster) }
            try pass(milliseconds: Int.random(in: 0..<900, using: &cluster.random), in: cluster)
            for node in sound {
                try #require(
                    try writesToAllGroups(through: node, reaching: sound.map(\.id), in: cluster),
                    "round \(round), \(victims.map(\.id)) are \(faults)\n\(cluster.describe())")
            }
            cluster.heal()
            for victim in victims {
                victim.logHangs = false
                if !victim.isUp { try victim.start() }
            }
        }
        try cluster.expectLevel()
    }

    private func strike(_ victim: SimulatedNode, with fault: Fault, in cluster: SimulatedCluster) {
        switch fault {
        case .deaf: for other in cluster.founders { cluster.cut(from: other, to: victim.id) }
        case .mute: for other in cluster.founders { cluster.cut(from: victim.id, to: other) }
        case .cutOff: cluster.isolate(victim.id)
        case .hangingDisk: victim.logHangs = true
        case .dead: victim.cutPower()
        }
    }

    /// Some writes, or none, and then nothing.
    private func pass(milliseconds: Int, in cluster: SimulatedCluster) throws {
        if cluster.random.oneIn(2) { try cluster.load(milliseconds: 10) }
        try cluster.run(milliseconds: milliseconds)
    }

    /// Asks as that node's router does: only the leader that its own replica names, and nobody across a cut.
    ///
    /// - Returns: whether each group has acknowledged a write within twenty election timeouts.
    private func writesToAllGroups(
        through node: SimulatedNode, reaching sound: [NodeID], in cluster: SimulatedCluster
    ) throws -> Bool {
        let before = cluster.ledger.mapValues(\.count)
        for _ in 0..<100 {
            let waiting = cluster.groups.filter { cluster.ledger[$0]?.count == before[$0] }
            if waiting.isEmpty { return true }
            for group in waiting {
                guard let leader = node.host?.leader(of: group).map(cluster.node),
                    sound.contains(leader.id) || leader.logHangs
                else { continue }
                _ = leader.propose(key: cluster.random.next(), value: 0, in: group, padding: 0)
            }
            try cluster.run(milliseconds: 30)
        }
        return false
    }
}
