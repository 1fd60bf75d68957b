import CairnDefects
import CairnTestSupport
import Foundation
import Testing

/// Whole clusters under faults with clients of transactions. `CAIRN_SEED=N` runs one seed and tells its story.
@Suite struct TransactionSimulation {
    private static func simulation(_ seed: UInt64, defects: Defects = Defects()) -> Simulation {
        var random = SeededGenerator(seed: seed)
        var plan = Plan(drawnFrom: &random)
        (plan.transactions, plan.clients) = (true, 1)
        plan.transactionsMakeCollections = seed % 3 == 0 && defects == Defects()
        // A node whose clock is ahead gives its groups versions that others refuse.
        if seed % 4 == 0, defects == Defects() { (plan.wallJumps, plan.spreads) = (true, true) }
        // Some bugs need a leader that changes in the middle of a commit.
        if defects != Defects() { (plan.crashes, plan.transfers, plan.wallJumps) = (true, true, false) }
        return Simulation(seed: seed, plan: plan, defects: defects)
    }

    /// Returns how many have committed.
    @discardableResult
    private static func run(_ seed: UInt64) -> Int {
        let simulation = simulation(seed)
        if Seeds.only != nil { simulation.onTrace = { print($0) } }
        #expect(simulation.run() == nil, "CAIRN_SEED=\(seed): \(simulation.plan)")
        return simulation.workload.transactions?.commits ?? 0
    }

    @Test(arguments: Seeds.range(count: 40))
    func C13_C14_C15_C16_C17_C18_C19_transactionsAreIsolatedAndWholeUnderFaults(seed: UInt64) { Self.run(seed) }

    @Test(.enabled(if: ProcessInfo.processInfo.environment["CAIRN_SOAK_MINUTES"] != nil))
    func theyAreForAsLongAsItTakes() throws {
        try SeededRuns("TransactionSimulation", count: 1).forEach { Self.run($0) }
    }

    @Test func enoughCommitForTheHistoriesToSayMuch() { #expect((1...3).map(Self.run).reduce(0, +) > 50) }

    @Test func aSeedReplaysExactly() {
        let (first, second) = (Self.simulation(5), Self.simulation(5))
        #expect(first.run() == second.run() && first.eventHash == second.eventHash)
    }

    private static let defects: [Defect] = [
        .overlookConflicts, .overlookLocks, .readPastStaged, .finishAtOwnVersion, .forgetStagedLocks,
        .reopenLostTransaction, .skipReadValidation, .commitWithoutAllGroups, .skipReadBarrier,
    ]

    @Test(.enabled(if: Defects.areCompiledIn), arguments: DefectHunt.chosen(from: defects))
    func aDeliberateBugIsFound(defect: Defect) {
        let found = DefectHunt("transactions", seedsMax: 600).hunt(defect.rawValue) { seed in
            Self.simulation(seed, defects: Defects(defect)).run()
        }
        #expect(found != nil, "no seed finds \(defect)")
    }
}

/// The checker itself, on the smallest history of each anomaly.
@Suite struct IsolationCheckerTests {
    private func anomaly(
        _ steps: [[AppendHistory.Step]], _ lists: [Int: [Int]], aborted: Int? = nil, isSerializable: Bool = false
    ) -> String {
        let all = steps.enumerated().map { AppendHistory.Transaction($1, $0 == aborted ? .aborted : .committed) }
        return AppendHistory(all).anomaly(given: lists, isSerializable: isSerializable) ?? "none"
    }

    @Test func eachAnomalyIsNamed() {
        let (x, y) = (1, 2)
        let both: [AppendHistory.Step] = [.append(1, to: x), .append(2, to: y)]
        #expect(anomaly([both, [.read([1], of: x), .read([2], of: y)]], [x: [1], y: [2]]) == "none")
        #expect(anomaly([both, [.append(3, to: x), .append(4, to: y)]], [x: [1, 3], y: [4, 2]]).hasPrefix("G0"))
        #expect(anomaly([both, [.read([1], of: x)]], [:], aborted: 0).hasPrefix("G1a"))
        #expect(anomaly([[.append(1, to: x), .append(2, to: x)], [.read([1], of: x)]], [x: [1, 2]]).hasPrefix("G1b"))
        let circle: [[AppendHistory.Step]] = [
            [.append(1, to: x), .read([2], of: y)], [.append(2, to: y), .read([1], of: x)],
        ]
        #expect(anomaly(circle, [x: [1], y: [2]]).hasPrefix("G1c"))
        #expect(anomaly([both, [.read([1], of: x), .read([], of: y)]], [x: [1], y: [2]]).hasPrefix("G-single"))
        #expect(anomaly([both], [x: [1]]).hasPrefix("a lost update"))
        let blind: [[AppendHistory.Step]] = [1, 2].map { [.read([], of: x), .append($0, to: x)] }
        #expect(anomaly(blind, [x: [1, 2]]).hasPrefix("G-single"))
        let fork: [[AppendHistory.Step]] = [
            [both[0]], [both[1]], [.read([1], of: x), .read([], of: y)], [.read([], of: x), .read([2], of: y)],
        ]
        #expect(anomaly(fork, [x: [1], y: [2]]).contains("long fork"))
        let skew: [[AppendHistory.Step]] = [[.read([], of: y), both[0]], [.read([], of: x), both[1]]]
        #expect(anomaly(skew, [x: [1], y: [2]]) == "none")
        #expect(anomaly(skew, [x: [1], y: [2]], isSerializable: true).hasPrefix("write skew"))
    }

    @Test func aReadMayMissOnlyWhatHadNotEndedWhenItBegan() {
        func anomaly(readAt began: UInt64, _ outcome: AppendHistory.Outcome = .committed) -> String? {
            var write = AppendHistory.Transaction([.append(1, to: 1)], outcome)
            write.ended = 10
            let read = AppendHistory.Transaction([.read([], of: 1)], .committed, began: began)
            return AppendHistory([write, read]).anomaly(given: [1: [1]], isSerializable: false)
        }
        #expect(anomaly(readAt: 9) == nil && anomaly(readAt: 11, .unknown) == nil)
        #expect(anomaly(readAt: 11)?.hasPrefix("a stale read") == true)
    }
}
