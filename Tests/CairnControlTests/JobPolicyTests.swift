import CairnBase
import CairnProtocol
import CairnQuery
import Testing

@testable import CairnControl

@Suite struct JobTests {
    private var controller = ClusterController { $0.shardAtBytes = 1 << 20 }
    private let stranded = ReplicaReport(needTransactionRecovery: [GroupID(2)])

    @Test mutating func noJobStartsWhileItRuns() {
        #expect(
            controller.jobs(NodeReport(at: 100), stranded) == [
                .recoverTransactions(GroupID(2)), .reviewLayout, .repairCatalog, .shardCollections, .rebuildIndexes,
            ])
        #expect(controller.jobs(NodeReport(at: 900), stranded) == [])
        let both = ReplicaReport(needTransactionRecovery: [GroupID(1), GroupID(2)])
        #expect(controller.jobs(NodeReport(at: 901), both) == [.recoverTransactions(GroupID(1))])
    }

    @Test mutating func aLoopStartsOnlyTheJobsThatConcernIt() {
        controller = ClusterController { ($0.loop, $0.loopCount, $0.shardAtBytes) = (1, 2, 1 << 20) }
        var report = NodeReport(at: 100, .founded(nodes: 3, dataGroups: 1))
        report.leadsMeta = false
        #expect(controller.jobs(report) == [.rebuildIndexes])
    }

    @Test mutating func nothingIsShardedWithoutALimit() {
        controller = ClusterController()
        #expect(!controller.jobs(NodeReport(at: 100)).contains(.shardCollections))
    }

    /// For how many seconds after its end a job stays away.
    private func pause(of job: ControlJob, taking seconds: UInt64, fails: Bool = false) -> UInt64? {
        var controller = controller
        _ = controller.jobs(NodeReport(at: 100), stranded)
        let end = 100 + seconds
        controller.finish(job, at: end * second, longestFailure: fails ? seconds * second : nil)
        return (0...1_000).first { controller.jobs(NodeReport(at: end + $0), stranded).contains(job) }
    }

    @Test func theLayoutAndTransactionsAreLookedAfterAtEveryTick() {
        #expect(pause(of: .reviewLayout, taking: 2) == 0)
        #expect(pause(of: .recoverTransactions(GroupID(2)), taking: 2) == 0)
    }

    @Test func aSlowCatalogIsReadLessOftenButEveryTenSeconds() {
        #expect([0, 1, 4, 20].map { pause(of: .repairCatalog, taking: $0) } == [0, 9, 6, 0])
    }

    @Test func failedCopiesTakeATenthOfTheTimeAtMost() {
        #expect(pause(of: .shardCollections, taking: 30) == 10)
        #expect([1, 30].map { pause(of: .shardCollections, taking: $0, fails: true) } == [60, 270])
    }

    @Test func aFailedRebuildWaitsLonger() {
        #expect([false, true].map { pause(of: .rebuildIndexes, taking: 1, fails: $0) } == [3, 15])
    }
}

@Suite struct ShardingTests {
    private var controller = ClusterController { $0.shardAtBytes = 64 << 20 }

    private mutating func shards(mebibytes: UInt64, freeMebibytes: UInt64 = 1 << 20) -> Bool {
        let descriptor = CollectionDescriptor(
            id: CollectionID(7), uuid: Array(repeating: 0, count: 16), database: "shop", name: "orders",
            chunks: [Chunk(.all, group: GroupID(1))])
        let outgrown = OutgrownCollection(
            descriptor: descriptor, tableBytes: mebibytes << 20, documentBytes: mebibytes << 20)
        return !controller.collectionsToShard(of: [outgrown], freeBytes: freeMebibytes << 20).isEmpty
    }

    @Test mutating func aCollectionIsShardedWhenItsBulkLoadEnds() {
        #expect([100, 132, 163].map { shards(mebibytes: $0) } == [false, false, true])
    }

    @Test mutating func aBulkLoadIsWaitedForUpToSixteenTimesTheLimit() {
        #expect([900, 1_024].map { shards(mebibytes: $0) } == [false, true])
    }

    @Test mutating func aCopyNeedsThreeTimesItsSizeOnTheDisk() {
        #expect([6_000, 6_003].map { shards(mebibytes: 2_000, freeMebibytes: $0) } == [false, true])
    }
}

@Suite struct IndexRulesTests {
    private func rebuilds(_ report: NodeReport) -> Bool {
        var controller = ClusterController()
        let actions = controller.tick(report, ReplicaReport())
        let rebuilds = actions.contains(.start(.rebuildIndexes))
        #expect(actions.contains(.recordIndexRules(areShared: rebuilds)))
        return rebuilds
    }

    @Test func aPeerOfOtherRulesHoldsRebuildsUpUntilItIsLost() throws {
        var report = NodeReport(at: 100)
        report.peers[NodeID(4)] = PeerReport(indexRules: "other")
        #expect(!rebuilds(report))
        report.layout = try report.layout.applying(.markLost(NodeID(4)))
        #expect(rebuilds(report))
    }

    @Test func aSilentPeerCountsWithTheRulesThatWereLastShared() {
        var report = NodeReport(at: 100, .founded(nodes: 2))
        #expect(rebuilds(report))
        report.sharedIndexRules = nil
        #expect(!rebuilds(report))
        report.peers[NodeID(2)] = PeerReport(indexRules: Collation.rulesVersion)
        #expect(rebuilds(report))
    }
}
