import CairnRaft
import Testing

/// Leases in groups whose replicas have different election timeouts.
@Suite struct PromiseScenarios {
    private static func options(timeout: Int, promiseMax: Int? = nil) -> RaftOptions {
        var options = RaftOptions()
        options.electionTimeout = .milliseconds(timeout)
        options.promiseMax = promiseMax.map { .milliseconds($0) }
        return options
    }

    /// Cuts node 1 off, and lets time pass until another leads.
    private func expectNoLeaseBesideTheNextLeader(_ cluster: TestCluster) {
        cluster.isolate(1)
        cluster.pause(1)
        cluster.run(milliseconds: 20_000) { cluster.leaders.contains { $0 != 1 } }
        #expect(cluster.leaders.contains { $0 != 1 })
        #expect(!cluster[1].leaseValid(now: cluster.now))
    }

    @Test func A17_aLeaseIsNoLongerThanWhatTheVotersHavePromised() {
        let cluster = TestCluster(voters: [1, 2, 3], options: Self.options(timeout: 1_000))
        cluster.crash(1)
        cluster.options = Self.options(timeout: 10_000)
        cluster.start(1)
        cluster.campaign(1)
        cluster.deliver()
        cluster.run(milliseconds: 200)
        #expect(cluster[1].leaseValid(now: cluster.now))
        expectNoLeaseBesideTheNextLeader(cluster)
    }

    @Test func A17_aPromiseOutlastsARestartWithAShorterTimeout() {
        let cluster = TestCluster.led(3, options: Self.options(timeout: 10_000, promiseMax: 2_000))
        #expect(cluster[1].leaseValid(now: cluster.now + 1_000_000_000))
        cluster.options = Self.options(timeout: 300, promiseMax: 2_000)
        for node: UInt64 in [2, 3] {
            cluster.crash(node)
            cluster.start(node)
        }
        expectNoLeaseBesideTheNextLeader(cluster)
    }
}
