import CairnBase
import CairnRaft
import Testing

@testable import CairnReplication

@Suite struct CatchingUpTests {
    @Test func groupsThatHaveMuchToApplyTakeTurns() throws {
        let cluster = try SimulatedCluster(seed: 1, groups: 4) { $0.raft.committedBytesMax = 1 }
        try #require(try cluster.run { cluster.hasAllLeaders })
        let host = try #require(cluster.nodes[0].host)
        host.isSliceSpent = { true }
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

    @Test func aFollowerGivesNewEntriesToItsLogBeforeItAppliesCommittedOnes() throws {
        let cluster = try SimulatedCluster(seed: 1, groups: 1)
        let group = cluster.groups[0]
        try #require(try cluster.run { cluster.hasAllLeaders })
        try cluster.load(milliseconds: 50)
        let follower = try #require(cluster.nodes.first { $0 !== cluster.leader(of: group) })
        let (host, tablet) = (try #require(follower.host), try #require(follower.tablets[group] as? TestTablet))
        let former = tablet.onApply
        var (applied, aheadOfTheLog) = (0, 0)
        tablet.onApply = { [unowned host] entry in
            former?(entry)
            applied += 1
            if host.logPipeline.hasUnsubmitted { aheadOfTheLog += 1 }
        }
        for _ in 0..<200 {
            try cluster.load(milliseconds: 1)
            // Nothing is left to a later turn.
            #expect(tablet.appliedIndex == host.status(of: group)?.commitIndex)
        }
        #expect(applied > 150 && aheadOfTheLog == 0)
        tablet.onApply = former
        try cluster.expectLevel()
    }

    @Test func F02_entriesStayInTheLogWhileATabletGetsReadyAndItsLeaderStays() throws {
        let cluster = try SimulatedCluster(seed: 1, groups: 1)
        let group = cluster.groups[0]
        try #require(try cluster.run { cluster.hasAllLeaders })
        let leader = try #require(cluster.leader(of: group))
        let (host, tablet) = (try #require(leader.host), try #require(leader.tablets[group] as? TestTablet))
        tablet.unready = LogIndex(10)
        try cluster.load(milliseconds: 2_000)
        #expect(tablet.appliedIndex == LogIndex(9) && host.replicas[0].unapplied.count < 20)
        #expect(cluster.leader(of: group) === leader && host.space.state == .ample)
        tablet.unready = nil
        host.resumeApplying(in: group)
        host.flush()
        #expect(tablet.appliedIndex > LogIndex(1_000))
        try cluster.expectLevel()
    }

    /// One group whose log is whole and has some hundred entries of a kilobyte that the node `behind` lacks.
    private func cluster(
        withLearner: Bool, _ configure: @escaping (inout GroupHostOptions) -> Void
    ) throws -> (SimulatedCluster, leader: SimulatedNode, behind: NodeID) {
        let cluster = try SimulatedCluster(seed: 1, nodes: 4, founders: 3, groups: 1) { options in
            options.raft.appendBytesMax = 4_000
            configure(&options)
        }
        try #require(try cluster.run { cluster.hasAllLeaders })
        let leader = try #require(cluster.leader(of: cluster.groups[0]))
        let behind = withLearner ? NodeID(4) : try #require(cluster.founders.first { $0 != leader.id })
        if !withLearner { cluster.isolate(behind) }
        cluster.padding = 1_000
        try cluster.load(milliseconds: 300)
        try cluster.run(milliseconds: 50)
        return (cluster, leader, behind)
    }

    /// The most bytes that go to a follower that catches up within one millisecond.
    private func largestBurst(catchUpBytes: Int, isSliceSpent: Bool) throws -> Int {
        let (cluster, leader, behind) = try cluster(withLearner: false) { $0.raft.catchUpBytesMax = catchUpBytes }
        leader.host?.isSliceSpent = { isSliceSpent }
        var bytes: [UInt64: Int] = [:]
        cluster.tap = { [unowned cluster] flight in
            if flight.to == behind { bytes[cluster.now, default: 0] += flight.frame.count }
            return flight
        }
        cluster.heal()
        try cluster.run(milliseconds: 1_000)
        try cluster.expectLevel()
        #expect(bytes.values.reduce(0, +) > 250_000)
        return bytes.values.max() ?? 0
    }

    @Test func F12_aFollowerThatIsBehindGetsTheLogInSlices() throws {
        #expect(try largestBurst(catchUpBytes: .max, isSliceSpent: false) > 200_000)
        #expect(try largestBurst(catchUpBytes: .max, isSliceSpent: true) < 50_000)
        #expect(try largestBurst(catchUpBytes: 20_000, isSliceSpent: false) < 50_000)
    }

    @Test(arguments: [(100_000, true, 1), (1_000_000, true, 0), (100_000, false, 0)])
    func F12_aNewReplicaGetsASnapshotInsteadOfALongLog(logBytes: Int, snapshotsArrive: Bool, snapshots: Int) throws {
        let (cluster, leader, learner) = try cluster(withLearner: true) { options in
            options.logBytesForLearners = logBytes
            options.snapshotTimeoutNanoseconds = 1_000_000_000
        }
        cluster.tap = { $0.channel == .bulk && !snapshotsArrive ? nil : $0 }
        let other = try #require(cluster.founders.first { $0 != leader.id })
        try cluster.move(cluster.groups[0], to: [leader.id, other, learner].sorted())
        #expect(try cluster.run { cluster.isPlaced }, "\(cluster.describe())")
        #expect(cluster.node(learner).host?.statistics.snapshotsInstalled == UInt64(snapshots))
        try cluster.expectLevel()
    }
}
