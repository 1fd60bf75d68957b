import CairnRaft
import Testing

@testable import CairnReplication

/// Nodes whose loops stand still while their deputies speak. The election timeout is 150 to 300 ms.
@Suite struct HeldLoopTests {
    private func makeCluster(seed: UInt64, isQuiet: Bool = false) throws -> (SimulatedCluster, leader: SimulatedNode) {
        let cluster = try SimulatedCluster(seed: seed, groups: 1) { options in
            options.logStallNanoseconds = 2_000 * SimulatedCluster.millisecond
            if !isQuiet { options.raft.quietAfter = .zero }
        }
        try #require(try cluster.run { cluster.hasAllLeaders })
        try cluster.load(milliseconds: 100)
        try #require(try cluster.run { cluster.isLevel && cluster.isQuiet == isQuiet })
        return (cluster, try #require(cluster.leader(of: .meta)))
    }

    @Test(arguments: [false, true], [false, true])
    func F02_aLeaderStaysWhileItOrAllOthersAreHeld(holdsLeader: Bool, isQuiet: Bool) throws {
        for seed in SimulatedCluster.seeds(5) {
            let (cluster, leader) = try makeCluster(seed: seed, isQuiet: isQuiet)
            let term = leader.host?.status(of: .meta)?.term
            for _ in 0..<3 {
                for node in cluster.nodes { node.isHeld = (node === leader) == holdsLeader }
                try cluster.run(milliseconds: 500)
                #expect(leader.host?.leaseReadIndex(.meta, now: leader.clock) == nil, "an excuse is no lease")
                for node in cluster.nodes { node.isHeld = false }
                try cluster.run(milliseconds: 100)
            }
            try cluster.expectLevel()
            #expect(cluster.leader(of: .meta)?.host?.status(of: .meta)?.term == term, "seed \(seed)")
        }
    }

    @Test(arguments: [false, true])
    func aLeaderThatHangsIsReplacedWhateverItsWatchdogSays(isQuiet: Bool) throws {
        for seed in SimulatedCluster.seeds(5) {
            let (cluster, leader) = try makeCluster(seed: seed, isQuiet: isQuiet)
            leader.isHeld = true
            #expect(try cluster.run(limit: 1_300) { cluster.leader(of: .meta) !== leader }, "seed \(seed)")
            try cluster.load(milliseconds: 100)
            try cluster.expectLevel()
        }
    }

    @Test func aLeaderWhoseFollowersHangResigns() throws {
        let (cluster, leader) = try makeCluster(seed: 1)
        for node in cluster.nodes { node.isHeld = node !== leader }
        #expect(try cluster.run(limit: 900) { !cluster.hasAllLeaders })
        try cluster.expectLevel()
    }
}
