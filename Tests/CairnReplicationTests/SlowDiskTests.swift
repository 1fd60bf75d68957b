import CairnBase
import CairnRaft
import Testing

@testable import CairnReplication

/// Disks whose syncs outlast an election timeout (150 ms here), and do not count as hung.
@Suite struct SlowDiskTests {
    private let group = GroupID(0)

    private func cluster(seed: UInt64) throws -> SimulatedCluster {
        // Four election timeouts, as on a node.
        let cluster = try SimulatedCluster(seed: seed, nodes: seed % 2 == 0 ? 5 : 3, groups: 1) {
            $0.logStallNanoseconds = 600 * SimulatedCluster.millisecond
        }
        try #require(try takesWrite(cluster))
        return cluster
    }

    /// Within thirty election timeouts, which is how long a router waits.
    private func takesWrite(_ cluster: SimulatedCluster) throws -> Bool {
        let before = cluster.acknowledgedCount
        for _ in 0..<90 where cluster.acknowledgedCount == before {
            cluster.write(to: group)
            try cluster.run(milliseconds: 50)
        }
        return cluster.acknowledgedCount > before
    }

    @Test(arguments: [160, 300, 500] as [UInt64], SimulatedCluster.seeds(4))
    func A39_aLeaderIsReplacedThoughAllDisksAreSlow(milliseconds: UInt64, seed: UInt64) throws {
        let cluster = try cluster(seed: seed)
        for node in cluster.nodes { node.slownessMilliseconds = milliseconds }
        try #require(cluster.leader(of: group)).kill()
        #expect(try takesWrite(cluster), "\(cluster.describe())")
        try cluster.expectLevel()
    }

    @Test(arguments: [160, 300, 500] as [UInt64], SimulatedCluster.seeds(4))
    func A39_aHandoverOnSlowDisksEndsWithALeader(milliseconds: UInt64, seed: UInt64) throws {
        let cluster = try cluster(seed: seed)
        for node in cluster.nodes { node.slownessMilliseconds = milliseconds }
        let host = try #require(cluster.leader(of: group)?.host)
        try host.transferLeadership(group, to: nil)
        try #require(try cluster.run { host.role(of: group)?.isLeader == false })
        #expect(try takesWrite(cluster), "\(cluster.describe())")
        try cluster.expectLevel()
    }

    @Test(arguments: [300, 500] as [UInt64], SimulatedCluster.seeds(4))
    func A39_aCandidateWaitsForTheSlowVoterThatItNeeds(milliseconds: UInt64, seed: UInt64) throws {
        let cluster = try cluster(seed: seed)
        let leader = try #require(cluster.leader(of: group))
        let followers = cluster.nodes.filter { $0 !== leader }
        // With the shorter log it cannot win itself.
        cluster.isolate(followers[0].id)
        try #require(try takesWrite(cluster))
        followers[0].slownessMilliseconds = milliseconds
        for node in [leader] + followers.dropFirst(cluster.nodes.count / 2 + 1) { node.kill() }
        cluster.heal()
        #expect(try takesWrite(cluster), "\(cluster.describe())")
        try cluster.expectLevel()
    }
}
