import CairnDefects
import CairnTestSupport
import Foundation
import Testing

/// Whole clusters under faults, whose changes are watched. `CAIRN_SEED=N` runs one seed and tells its story.
@Suite struct StreamSimulation {
    private static func simulation(_ seed: UInt64, defects: Defects = Defects()) -> Simulation {
        var random = SeededGenerator(seed: seed)
        var plan = Plan(drawnFrom: &random)
        // What a group writes while its clock is far ahead comes only when that time has.
        (plan.streams, plan.transactions, plan.clients, plan.wallJumps) = (true, true, 2, false)
        if seed % 2 == 1 || defects.contains(.watchFormerGroups) { plan.spreads = true }
        return Simulation(seed: seed, plan: plan, defects: defects)
    }

    /// Returns how many events the watcher of all has seen.
    @discardableResult
    private static func run(_ seed: UInt64) -> Int {
        let simulation = simulation(seed)
        if Seeds.only != nil { simulation.onTrace = { print($0) } }
        #expect(simulation.run() == nil, "CAIRN_SEED=\(seed): \(simulation.plan)")
        return simulation.workload.watchers?.eventCount ?? 0
    }

    @Test(arguments: Seeds.range(count: 8))
    func C28_collectionsAreRebuiltFromTheirEventsUnderFaults(seed: UInt64) { Self.run(seed) }

    @Test(.enabled(if: ProcessInfo.processInfo.environment["CAIRN_SOAK_MINUTES"] != nil))
    func theyAreForAsLongAsItTakes() throws {
        try SeededRuns("StreamSimulation", count: 1).forEach { Self.run($0) }
    }

    @Test func thereAreEnoughEventsForThatToSayMuch() { #expect((1...2).map(Self.run).reduce(0, +) > 200) }

    @Test func aSeedReplaysExactly() {
        let (first, second) = (Self.simulation(5), Self.simulation(5))
        #expect(first.run() == second.run() && first.eventHash == second.eventHash)
    }

    private static let defects: [Defect] = [
        .recordNoTransactions, .resolvePastStaged, .resolveWithoutPromise, .watchFormerGroups,
    ]

    @Test(.enabled(if: Defects.areCompiledIn), arguments: DefectHunt.chosen(from: defects))
    func aDeliberateBugIsFound(defect: Defect) {
        let found = DefectHunt("streams", seedsMax: 40).hunt(defect.rawValue) { seed in
            Self.simulation(seed, defects: Defects(defect)).run()
        }
        #expect(found != nil, "no seed finds \(defect)")
    }
}
