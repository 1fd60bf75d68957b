import CairnBase
import CairnRaft
import CairnTestSupport
import Testing

@testable import CairnReplication

@Suite("the speed of snapshots")
struct SnapshotSpeedTests {
    private static let bytesPerSecond: UInt64 = 2_500
    private let cluster: SimulatedCluster
    private let host: GroupHost

    private var senders: [SnapshotSender] { host.replicas.flatMap(\.senders) }

    /// Node 1 leads two groups whose logs are purged. Node 4 has no replica yet.
    init() throws {
        let cluster = try SimulatedCluster(seed: 3, nodes: 4, founders: 3, groups: 2) { options in
            options.logEntriesKept = 10
            options.snapshotBytesPerSecond = Self.bytesPerSecond
            // More than a tick allows.
            options.snapshotChunkBytes = 500
            options.snapshotRetryNanoseconds = 200 * SimulatedCluster.millisecond
            options.snapshotTimeoutNanoseconds = 300 * SimulatedCluster.millisecond
        }
        try cluster.run { cluster.hasAllLeaders }
        try cluster.load(milliseconds: 3_000)
        let first = cluster.nodes[0]
        for group in cluster.groups where cluster.leader(of: group) !== first {
            try cluster.leader(of: group)?.host?.transferLeadership(group, to: first.id)
        }
        try #require(try cluster.run { cluster.groups.allSatisfy { cluster.leader(of: $0) === first } })
        self.cluster = cluster
        host = try #require(first.host)
    }

    private func replaceThirdNode(in groups: some Collection<GroupID>) throws {
        for group in groups { try cluster.move(group, to: [NodeID(1), NodeID(2), NodeID(4)]) }
        try #require(try cluster.run { senders.count == groups.count })
    }

    @Test func F12_chunksThatAreLargerThanATickAllowsKeepToTheSpeed() throws {
        try replaceThirdNode(in: cluster.groups.prefix(1))
        let (sender, began) = (senders[0], cluster.now)
        try #require(try cluster.run { sender.acknowledged == sender.totalBytes })
        let speed = Double(sender.totalBytes) * 1e9 / Double(cluster.now - began)
        #expect((0.8...1.3).contains(speed / Double(Self.bytesPerSecond)), "\(sender.totalBytes) bytes")
    }

    @Test func F12_aSnapshotThatWaitsBehindAnotherIsNotGivenUp() throws {
        try replaceThirdNode(in: cluster.groups)
        let begun = senders
        try #require(begun[0].totalBytes > Self.bytesPerSecond, "the second has to wait for longer than its timeout")
        try #require(try cluster.run(limit: 180_000) { cluster.isPlaced })
        #expect(begun.map(\.acknowledged) == begun.map(\.totalBytes))
        try cluster.expectLevel()
    }

    @Test func F12_aSnapshotThatCommitsWaitForGoesFirstAndAtFullSpeed() throws {
        let (moved, stuck) = (cluster.groups[0], cluster.groups[1])
        cluster.isolate(NodeID(2))
        let end = cluster.now + 3_000 * SimulatedCluster.millisecond
        try cluster.run(limit: 4_000) {
            cluster.write(to: stuck)
            return cluster.now > end
        }
        try replaceThirdNode(in: [moved])
        cluster.heal()
        try #require(try cluster.run { senders.count == 2 })
        let (other, vital) = (senders[0], senders[1])
        #expect(host.outgoingSnapshots.bytesPerSecond == Self.bytesPerSecond)

        cluster.nodes[2].kill()
        try #require(try cluster.run(limit: 1_000) { host.outgoingSnapshots.bytesPerSecond == Self.bytesPerSecond * 4 })
        try #require(try cluster.run { vital.acknowledged == vital.totalBytes })
        #expect(other.acknowledged < other.totalBytes)
        #expect(try cluster.run(limit: 1_000) { host.outgoingSnapshots.bytesPerSecond <= Self.bytesPerSecond })
    }
}
