import CairnBase
import CairnProtocol
import Testing

@testable import CairnControl

@Suite struct LostNodeTests {
    private var controller = ClusterController { $0.lostAfterNanoseconds = 5 * second }

    /// Reviews once a second while nodes 2 and 3 answer, and returns the seconds at which node 4 is declared lost.
    private mutating func verdicts(_ seconds: ClosedRange<UInt64>, lastHeard: UInt64? = nil) -> [UInt64] {
        seconds.filter { now in
            var heard: [UInt64: UInt64] = [2: now, 3: now]
            heard[4] = lastHeard
            let changes = controller.membershipChanges(NodeReport(at: now, heard: heard))
            #expect(changes.allSatisfy { $0 == .markLost(NodeID(4)) })
            return !changes.isEmpty
        }
    }

    @Test mutating func aNodeIsLostOnceItsSilenceExceedsTheLimit() {
        #expect(verdicts(100...102) == [])
        #expect(verdicts(103...110, lastHeard: 103) == [109, 110])
    }

    @Test mutating func silenceCountsFromWhenThisNodeTookTheLead() {
        #expect(verdicts(100...104, lastHeard: 1) == [])
        var follower = NodeReport(at: 105)
        follower.leadsMeta = false
        #expect(controller.membershipChanges(follower) == [])
        #expect(verdicts(106...112, lastHeard: 1) == [112])
    }

    @Test mutating func aLeaderThatWasSuspendedWaitsAnew() {
        #expect(verdicts(100...104) == [])
        #expect(verdicts(108...114) == [114])
    }

    @Test mutating func noNodeIsLostWithoutALimit() {
        controller = ClusterController()
        #expect(verdicts(100...200) == [])
    }

    @Test mutating func aLostNodeIsTakenBackOnlyWhileItAnswers() throws {
        let layout = try ClusterLayout.founded(nodes: 4).applying(.markLost(NodeID(4)))
        #expect(controller.membershipChanges(NodeReport(at: 100, layout, heard: [4: 97])) == [])
        #expect(controller.membershipChanges(NodeReport(at: 101, layout, heard: [4: 99])) == [.activate(NodeID(4))])
    }

    @Test mutating func aDrainingNodeIsLeftToTheOperator() throws {
        let layout = try ClusterLayout.founded(nodes: 4).applying(.drain(NodeID(4)))
        for now: UInt64 in 100...120 {
            let heard: [UInt64: UInt64] = [2: now, 3: now, 4: min(now, 105)]
            #expect(controller.membershipChanges(NodeReport(at: now, layout, heard: heard)) == [])
        }
    }
}

@Suite struct ReplicaCountTests {
    private let controller = ClusterController()
    private let grown: ClusterLayout

    init() throws {
        grown = try [2, 3].reduce(.founded(nodes: 1)) {
            try $0.applying(.add(clientAddress: "n\($1):1", peerAddress: "n\($1):2", httpAddress: "n\($1):3"))
        }
    }

    @Test func theMetaLeaderOfASingleFounderTakesThreeReplicasOnceThreeNodesAnswer() {
        #expect(controller.replicaCountChange(NodeReport(at: 100, grown, heard: [2: 100, 3: 90])) == nil)
        var report = NodeReport(at: 100, grown, heard: [2: 100, 3: 99])
        #expect(controller.replicaCountChange(report) == .replicas(3))
        report.leadsMeta = false
        #expect(controller.replicaCountChange(report) == nil)
    }

    @Test func anOperatorsCountStays() throws {
        let report = NodeReport(at: 100, try grown.applying(.replicas(1)), heard: [2: 100, 3: 100])
        #expect(controller.replicaCountChange(report) == nil)
    }
}

@Suite struct RequirementsTests {
    private let controller = ClusterController {
        $0.protections = [.users, .tls]
        $0.startedAt = 100 * second
    }

    private func report(at seconds: UInt64, third: PeerReport?) -> NodeReport {
        var report = NodeReport(at: seconds, .founded(nodes: 3))
        report.peers[NodeID(2)] = PeerReport(protections: [.users, .tls, .encryption])
        report.peers[NodeID(3)] = third
        return report
    }

    @Test func whatAllNodesHaveIsRequiredOnce() throws {
        var report = report(at: 100, third: PeerReport(protections: [.users]))
        #expect(controller.requirementsChange(report) == .observe([.users]))
        report.layout = try report.layout.applying(.observe([.users]))
        #expect(controller.requirementsChange(report) == nil)
    }

    @Test func aNodeThatIsDownIsWaitedForOnlyJustAfterTheStart() {
        #expect(controller.requirementsChange(report(at: 104, third: nil)) == nil)
        #expect(controller.requirementsChange(report(at: 105, third: nil)) == .observe([.users, .tls]))
    }

    @Test func aNodeThatRunsAndNamesNoProtectionsIsWaitedFor() {
        #expect(controller.requirementsChange(report(at: 900, third: PeerReport(lastHeard: 200 * second))) == nil)
    }
}

@Suite struct LevelTests {
    private static let newest = Level.known.upperBound
    private static let previous = Level(rawValue: newest.rawValue - 1)

    @Test func theFirstLoopRaisesTheLevelOnceAllNodesKnowIt() throws {
        var report = NodeReport(at: 100, .founded(nodes: 3))
        report.levels = ClusterLevel(node: NodeID(1), known: Level.known, level: Self.previous, release: "test")
        func raises(loop: Int) -> Bool {
            var controller = ClusterController { ($0.loop, $0.loopCount) = (loop, 2) }
            return controller.tick(report, ReplicaReport()).contains(.raiseLevel(Self.newest))
        }
        let offer = LevelOffer(known: Level.known, cluster: Self.previous, release: "test")
        try report.levels.hear(offer, from: NodeID(2))
        #expect(!raises(loop: 0))
        try report.levels.hear(offer, from: NodeID(3))
        #expect(raises(loop: 0) && !raises(loop: 1))
    }
}

@Suite struct HostingTests {
    private func actions(_ replicas: ReplicaReport, _ layout: ClusterLayout = .founded(nodes: 4)) -> [ControlAction] {
        var controller = ClusterController { ($0.loop, $0.loopCount) = (1, 2) }
        return controller.tick(NodeReport(at: 100, layout), replicas).filter {
            if case .start = $0 { false } else { true }
        }
    }

    @Test func aLoopHostsThoseOfItsGroupsThatBelongOnTheNodeOrAreOnItsDisk() {
        // Of four nodes, node 1 has the groups 0, 2 and 3.
        func hosted(loop: Int, onDisk: Bool) -> [UInt32] {
            ClusterController { ($0.loop, $0.loopCount) = (loop, 2) }
                .groupsToHost(in: .founded(nodes: 4)) { _ in onDisk }.map(\.id.rawValue)
        }
        #expect(hosted(loop: 0, onDisk: false) == [0, 2])
        #expect(hosted(loop: 1, onDisk: false) == [3])
        #expect(hosted(loop: 1, onDisk: true) == [1, 3])
    }

    @Test func retiredReplicasAreDeletedBeforeOthersRetire() {
        let replicas = ReplicaReport(movedAway: [GroupID(1)], released: [GroupID(3)], canDeleteRetired: true)
        #expect(
            actions(replicas) == [
                .deleteRetired, .openReplicas, .retire(GroupID(3), isLost: true), .retire(GroupID(1), isLost: false),
            ])
    }

    @Test func aReplicaThatCouldNotBeOpenedIsTriedAgain() {
        #expect(actions(ReplicaReport()) == [])
        #expect(actions(ReplicaReport(isIncomplete: true)) == [.openReplicas])
    }

    @Test func aRemovedNodeGivesUpItsFollowers() throws {
        let replicas = ReplicaReport(followers: [GroupID(3)])
        let without = try ClusterLayout.founded(nodes: 4).applying(.drain(NodeID(1))).applying(.remove(NodeID(1)))
        #expect(actions(replicas) == [])
        #expect(actions(replicas, without) == [.retire(GroupID(3), isLost: false)])
    }
}
