import CairnTestSupport
import Foundation
import Testing

/// Whole clusters under faults, whose catalog changes beside long writes. `CAIRN_SEED=N` runs one seed and tells its
/// story.
@Suite struct RotationSimulation {
    @discardableResult
    private static func run(_ seed: UInt64) -> Rotations.Counts {
        var random = SeededGenerator(seed: seed)
        var plan = Plan(drawnFrom: &random)
        (plan.rotates, plan.spreads, plan.clients, plan.wallJumps) = (true, true, 1, false)
        // With these seeds, groups cut requests into short shares.
        let simulation = Simulation(seed: seed &* 4 &+ 3, plan: plan)
        if Seeds.only != nil { simulation.onTrace = { print($0) } }
        #expect(simulation.run() == nil, "CAIRN_SEED=\(seed): \(plan)")
        return simulation.workload.rotations?.counts ?? (0, 0)
    }

    @Test(arguments: Seeds.range(count: 12))
    func C22_eachStatementHappensOnceAndIsCountedBesideChangesOfTheCatalog(seed: UInt64) { Self.run(seed) }

    @Test(.enabled(if: ProcessInfo.processInfo.environment["CAIRN_SOAK_MINUTES"] != nil))
    func itDoesForAsLongAsItTakes() throws {
        try SeededRuns("RotationSimulation", count: 1).forEach { Self.run($0) }
    }

    @Test func enoughHappensForTheLedgerToSayMuch() {
        let counts = (1...2).map(Self.run)
        #expect(counts.reduce(0) { $0 + $1.renames } > 5 && counts.reduce(0) { $0 + $1.writes } > 20, "\(counts)")
    }
}
