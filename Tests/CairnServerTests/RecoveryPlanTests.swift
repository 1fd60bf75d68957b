import CairnBase
import CairnProtocol
import CairnRaft
import Testing

@testable import CairnServer

@Suite("What a recovery makes of each group")
struct RecoveryPlanTests {
    private typealias Replica = SurvivorReport.Replica

    private let layout = ClusterLayout.spread(
        nodes: (1...5).map {
            NodeDescription(id: NodeID($0), clientAddress: "n\($0):1", peerAddress: "n\($0):2", httpAddress: "n\($0):3")
        }, dataGroups: 1, replicas: 3)

    private func position(_ term: UInt64, _ index: UInt64) -> LogPosition {
        LogPosition(term: Term(term), index: LogIndex(index))
    }

    private func copy(_ term: UInt64, _ index: UInt64, voters: [UInt64], outgoing: [UInt64] = []) -> Replica {
        Replica(
            last: position(term, index), votingPosition: position(term, index), term: Term(term),
            configuration: Configuration(voters: voters.map { NodeID($0) }, outgoing: outgoing.map { NodeID($0) }))
    }

    private func reports(_ replicas: [UInt64: Replica]) -> [SurvivorReport] {
        replicas.map { node, replica in
            SurvivorReport(
                node: NodeID(node), link: LinkName(cluster: "c", life: .first), mark: node, layout: layout,
                replicas: [GroupID(1): replica])
        }
    }

    private func fate(_ replicas: [UInt64: Replica]) throws -> RecoveryPlan.Fate {
        try RecoveryPlan(reports(replicas)).groups[1].fate
    }

    @Test func A53_aGroupThatCanElectIsLeftAlone() throws {
        #expect(try fate([3: copy(2, 9, voters: [2, 3, 4]), 4: copy(2, 7, voters: [2, 3, 4])]) == .keepsMajority)
    }

    @Test func A53_aLaterTermCountsForMoreThanALongerLog() throws {
        let all: [UInt64] = [1, 2, 3, 4, 5]
        let replicas = [UInt64(4): copy(2, 90, voters: all), 5: copy(3, 50, voters: all)]
        #expect(try fate(replicas) == .goesOn(from: NodeID(5), last: position(3, 50)))
        #expect(try RecoveryPlan(reports(replicas)).groups[1].term == Term(4))
    }

    @Test func A53_aMoveThatWasUnderWayNeedsBothMajorities() throws {
        let moving = copy(2, 9, voters: [3, 4, 5], outgoing: [1, 2, 3])
        #expect(try fate([3: moving, 4: moving]) != .keepsMajority)
        #expect(try fate([2: moving, 3: moving, 4: moving]) == .keepsMajority)
    }

    @Test func A53_aVoteThatIsPromisedToALongerLogMakesNoMajority() throws {
        var promised = copy(2, 5, voters: [2, 3, 4])
        promised.votingPosition = position(2, 20)
        #expect(
            try fate([3: copy(2, 9, voters: [2, 3, 4]), 4: promised]) == .goesOn(from: NodeID(3), last: position(2, 9)))
    }

    @Test func A53_aDamagedCopyIsPassedOverAndTheOnlyOneIsNotGivenUp() throws {
        var damaged = copy(2, 20, voters: [2, 3, 4])
        damaged.problem = "its tablet is damaged"
        #expect(
            try fate([3: copy(2, 9, voters: [2, 3, 4]), 4: damaged]) == .goesOn(from: NodeID(3), last: position(2, 9)))
        guard case .stuck = try fate([4: damaged, 5: Replica()]) else {
            Issue.record("the group goes on")
            return
        }
    }

    @Test func A53_survivorsBeginOneLifeOnlyByTheSameReports() throws {
        let all = reports([3: copy(2, 9, voters: [1, 2, 3]), 4: Replica(), 5: Replica()])
        let read = all.compactMap { SurvivorReport(document: $0.document) }
        #expect(read == all)
        #expect(try RecoveryPlan(read.reversed()).life == RecoveryPlan(all).life)
        #expect(try RecoveryPlan(Array(all.dropLast())).life != RecoveryPlan(all).life)
        var mixed = all
        mixed[0].link.life = try RecoveryPlan(all).life
        #expect(throws: ConfigurationError.self) { try RecoveryPlan(mixed) }
    }
}
