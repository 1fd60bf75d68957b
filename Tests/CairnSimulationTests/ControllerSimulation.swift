import CairnBase
import CairnProtocol
import CairnTestSupport
import Testing

/// Whole clusters in the situations that their controllers are for. A scenario brings its situation about and waits for
/// the decision, and the clients' histories are then checked as in any other run.
@Suite struct ControllerSimulation {
    private static func run(_ seed: UInt64, _ plan: Plan, scenario: ((Simulation) -> Void)? = nil) {
        let simulation = Simulation(seed: seed, plan: plan)
        if Seeds.only != nil { simulation.onTrace = { print($0) } }
        #expect(simulation.run(scenario: scenario) == nil, "CAIRN_SEED=\(seed): \(plan)")
    }

    @Test(arguments: Seeds.range(count: 4))
    func theReplicasOfASilentNodeAreRebuiltElsewhereAndTheNodeIsTakenBack(seed: UInt64) {
        var plan = Plan()
        (plan.nodes, plan.membership, plan.clients) = (4, true, 1)
        Self.run(seed, plan) { simulation in
            let silent = simulation.machines[Int(seed % 4)]
            silent.kill()
            simulation.wait(until: "the node is lost") { simulation.layout.node(silent.id)?.state == .lost }
            simulation.wait(until: "every group has three other voters") {
                simulation.layout.groups.allSatisfy { group in
                    let voters = simulation.replicas(of: group.id).map(\.status.voters)
                    return voters.count == 3 && voters.allSatisfy { $0.count == 3 && !$0.contains(silent.id) }
                }
            }
            silent.start()
            simulation.wait(until: "the node is active") { simulation.layout.node(silent.id)?.state == .active }
        }
    }

    @Test(arguments: Seeds.range(count: 2))
    func aCollectionThatOutgrowsItsGroupIsSharded(seed: UInt64) {
        var plan = Plan()
        plan.shardsBySize = true
        Self.run(seed, plan) { simulation in
            func groupCounts() -> [Int] {
                simulation.layout.dataGroups.flatMap(simulation.replicas).flatMap(\.group.database.descriptors)
                    .filter { $0.name == Workload.ledger }.map(\.groups.count)
            }
            simulation.wait(until: "the ledger is in one group") { groupCounts().max() == 1 }
            simulation.wait(until: "the ledger is in both groups") { groupCounts().contains(2) }
        }
    }

    @Test(arguments: Seeds.range(count: 8))
    func shardingBySizeKeepsThePromisesUnderFaults(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        var plan = Plan(drawnFrom: &random)
        (plan.spreads, plan.shardsBySize) = (false, true)
        Self.run(seed, plan)
    }

    @Test func theClusterRequiresWhatAllNodesHave() {
        var plan = Plan()
        (plan.encrypts, plan.clients) = (true, 1)
        Self.run(1, plan) { simulation in
            simulation.wait(until: "all nodes require encryption") {
                simulation.machines.allSatisfy { $0.process?.layout.requirements.required == [.encryption] }
            }
        }
    }
}

extension Simulation {
    fileprivate func wait(until situation: String, _ holds: () -> Bool) {
        if !pump(limit: 30_000_000_000, until: holds) { fail("liveness: it is never so that \(situation)") }
    }
}
