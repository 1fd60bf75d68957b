import CairnRaft
import Testing

@testable import CairnReplication

@Suite struct CatchingUpTests {
    @Test func groupsThatHaveMuchToApplyTakeTurns() throws {
        let cluster = try SimulatedCluster(seed: 1, groups: 4) { $0.raft.committedBytesMax = 1 }
        try #require(try cluster.run { cluster.hasAllLeaders })
        let host = try #require(cluster.nodes[0].host)
        host.isTurnOver = { true }
        try cluster.load(milliseconds: 20, writesPerMillisecond: 8)
        let applied = { host.replicas.map { $0.stateMachine.appliedIndex } }
        var served: Set<Int> = []
        for _ in cluster.groups {
            let before = applied()
            host.flush()
            let after = applied()
            let moved = before.indices.filter { before[$0] != after[$0] }
            #expect(moved.count == 1 && host.hasMore)
            served.formUnion(moved)
        }
        #expect(served.count == cluster.groups.count)
        try cluster.expectLevel()
    }
}
