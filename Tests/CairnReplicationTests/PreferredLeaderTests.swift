import CairnBase
import CairnRaft
import Testing

@testable import CairnReplication

/// The office goes to the node that is named for it, whenever each of the nodes hears of that.
@Suite struct PreferredLeaderTests {
    private let cluster: SimulatedCluster
    private let group = GroupID(0)

    init() throws {
        let cluster = try SimulatedCluster(seed: 4, groups: 1)
        try #require(try cluster.run { cluster.hasAllLeaders })
        self.cluster = cluster
    }

    private var leader: NodeID? { cluster.leader(of: group)?.id }

    private func follower() throws -> NodeID { try #require(cluster.founders.first { $0 != leader }) }

    private func name(_ preferred: NodeID, on nodes: [NodeID]? = nil) {
        for node in nodes ?? cluster.founders {
            cluster.node(node).host?.place(group, voters: cluster.founders, preferredLeader: preferred)
        }
    }

    @Test func A49_aNodeIsNamedWhileItsGroupFallsSilent() throws {
        // The group falls silent 300 ms after its last write.
        for pause in stride(from: 200, to: 400, by: 7) {
            cluster.write(to: group)
            try cluster.run(milliseconds: pause)
            let target = try follower()
            name(target)
            #expect(try cluster.run(limit: 200) { leader == target }, "named after \(pause) ms")
        }
    }

    /// - Parameter phase: milliseconds since the leader looked after its groups, which it does every 100.
    @Test(arguments: [0, 25, 50, 75]) func A49_aNamedNodeComesBackWhileItsGroupFallsSilent(phase: Int) throws {
        for pause in stride(from: 200, to: 400, by: 7) {
            try cluster.run(milliseconds: phase)
            let target = try follower()
            cluster.write(to: group)
            try cluster.run(milliseconds: 20)
            cluster.cut(from: target, to: try #require(leader))
            try cluster.run(milliseconds: 160)
            name(target)
            try cluster.run(milliseconds: pause - 180)
            cluster.heal()
            #expect(try cluster.run(limit: 3_000) { leader == target }, "back after \(pause) ms")
        }
    }

    @Test func A49_aNodeThatHasNotHeardOfItsNamingKeepsTheOffice() throws {
        let old = try #require(leader)
        let target = try follower()
        name(old)
        try cluster.run(milliseconds: 500)
        name(target, on: [old])
        try #require(try cluster.run(limit: 200) { leader == target })
        #expect(try !cluster.run(limit: 250) { leader != target })
    }

    @Test func A49_aHandoverThatFailsIsRepeatedSoonAndThenLessOften() throws {
        let host = try #require(cluster.leader(of: group)?.host)
        let replica = try #require(host.index[group])
        let target = try follower()
        name(target)
        // The target hears nothing for as long as a handover lasts.
        cluster.tap = { $0.to == target && replica.core.transferTarget != nil ? nil : $0 }
        var attempts: [UInt64] = []
        for _ in 0..<6 {
            try #require(try cluster.run { replica.core.transferTarget != nil })
            attempts.append(cluster.now / SimulatedCluster.millisecond)
            try #require(try cluster.run { replica.core.transferTarget == nil })
        }
        let pauses = zip(attempts.dropFirst(), attempts).map { $0 - $1 }
        #expect(pauses[0] <= 700 && pauses == pauses.sorted() && (1_500...1_700).contains(pauses[4]), "\(pauses)")
        cluster.tap = nil
        #expect(try cluster.run(limit: 2_000) { leader == target })
    }
}
