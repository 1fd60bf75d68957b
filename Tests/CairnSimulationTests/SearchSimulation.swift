import CairnTestSupport
import Testing

/// Whole clusters under faults, whose registers are read by every ``RegisterSearch``. `CAIRN_SEED=N` runs one seed and
/// tells its story.
@Suite struct SearchSimulation {
    @Test(arguments: Seeds.range(count: 8))
    func searchesAreLinearizableBesideFaultsFullDisksAndMoves(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        var plan = Plan(drawnFrom: &random)
        plan.searches = true
        if seed % 2 == 1 { plan.spreads = true }
        if seed % 4 == 0 { plan.fullDisks = true }
        let simulation = Simulation(seed: seed, plan: plan)
        if Seeds.only != nil { simulation.onTrace = { print($0) } }
        #expect(simulation.run() == nil, "CAIRN_SEED=\(seed): \(plan)")
    }
}
