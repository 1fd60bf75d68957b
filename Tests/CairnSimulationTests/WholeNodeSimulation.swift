import CairnTestSupport
import Foundation
import Testing

/// Whole clusters under faults, a seed a run.
///
/// - `CAIRN_SEED=N` runs that one seed and tells its story.
/// - `CAIRN_SEEDS=N` runs another number of seeds.
/// - `CAIRN_SOAK_MINUTES=M` goes on with new seeds for so long.
@Suite struct WholeNodeSimulation {
    private static let environment = ProcessInfo.processInfo.environment
    private static let soaks = environment["CAIRN_SOAK_MINUTES"] != nil
    private static let count = environment["CAIRN_SEEDS"].flatMap { UInt64($0) } ?? (soaks ? 1 : 150)

    @Test(arguments: Seeds.range(count: count))
    func promisesAreKeptUnderFaultsAndLifeReturnsAfterThem(seed: UInt64) throws {
        try Self.run(seed)
    }

    @Test(arguments: Seeds.range(count: 20))
    func nodesOfTwoLevelsKeepThePromisesAndRiseTogether(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        var plan = Plan(drawnFrom: &random)
        plan.upgrades = true
        // A node that is lost, or beyond repair, is not waited for.
        (plan.membership, plan.nodes, plan.rot) = (false, 3, false)
        let failure = Simulation(seed: seed, plan: plan).run()
        #expect(failure == nil, "seed \(seed): \(plan)")
    }

    @Test(arguments: Seeds.range(count: environment["CAIRN_SEEDS"] == nil ? 12 : count))
    func F02_documentsThatGoAheadInPiecesKeepThePromises(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        var plan = Plan(drawnFrom: &random)
        (plan.ships, plan.defersReads) = (true, true)
        if seed % 4 == 1 { (plan.streams, plan.transactions, plan.clients, plan.wallJumps) = (true, true, 2, false) }
        let simulation = Simulation(seed: seed, plan: plan)
        if Seeds.only != nil { simulation.onTrace = { print($0) } }
        #expect(simulation.run() == nil, "CAIRN_SEED=\(seed): \(plan)")
        #expect(simulation.safety.entriesWithGaps > 0 || simulation.safety.entriesApplied < 1_000)
    }

    @Test(arguments: Seeds.range(count: environment["CAIRN_SEEDS"] == nil ? 12 : count))
    func F10_writesThatWaitInAHerdKeepThePromises(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        var plan = Plan(drawnFrom: &random)
        plan.hasHerds = true
        if seed % 4 == 1 { (plan.streams, plan.transactions, plan.clients, plan.wallJumps) = (true, true, 2, false) }
        let simulation = Simulation(seed: seed, plan: plan)
        if Seeds.only != nil { simulation.onTrace = { print($0) } }
        #expect(simulation.run() == nil, "CAIRN_SEED=\(seed): \(plan)")
    }

    @Test(.enabled(if: soaks))
    func promisesAreKeptForAsLongAsItTakes() throws {
        try SeededRuns("WholeNodeSimulation", count: 1).forEach(Self.run)
    }

    @Test(arguments: [3, 19, 34] as [UInt64])
    func aSeedReplaysExactly(seed: UInt64) {
        let first = Simulation(seed: seed)
        let second = Simulation(seed: seed)
        #expect(first.run() == second.run())
        #expect(first.eventHash == second.eventHash)
        #expect(first.eventCount == second.eventCount)
        #expect(first.now == second.now)
    }

    private static func run(_ seed: UInt64) throws {
        // Should the seed trap, the file is left and has its number.
        let mark = NSTemporaryDirectory() + "cairn-WholeNodeSimulation.\(seed).running"
        try Data().write(to: URL(fileURLWithPath: mark))
        defer { try? FileManager.default.removeItem(atPath: mark) }
        let simulation = Simulation(seed: seed)
        if Seeds.only != nil {
            print(simulation.plan)
            simulation.onTrace = { print($0) }
        }
        let failure = simulation.run()
        if environment["CAIRN_VERBOSE"] != nil {
            print(
                "seed \(seed): \(simulation.eventCount) events, \(simulation.workload.answers) answers, hash \(simulation.eventHash), undecided \(simulation.undecidedKeys)"
            )
        }
        if let failure { throw BrokenPromise(seed: seed, plan: simulation.plan, what: failure) }
    }

    private struct BrokenPromise: Error, CustomStringConvertible {
        let seed: UInt64
        let plan: Plan
        let what: String

        var description: String {
            """
            seed \(seed): \(what)
            \(plan)
            repeat with: CAIRN_SEED=\(seed) swift test --filter WholeNodeSimulation
            """
        }
    }
}
