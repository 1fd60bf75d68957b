import CairnDefects
import CairnTestSupport
import Testing

/// The simulation of whole nodes finds each bug that they can be made to have beside those of the core.
@Suite(.enabled(if: Defects.areCompiledIn, "release builds have no deliberate bugs"))
struct DeliberateDefectsInNodes {
    private static let defects: [Defect] = [
        .voteWithoutPersisting, .acknowledgeUnsyncedAppend,
        .skipLogSync, .giveUpSegmentInUse, .purgeBeyondDurable, .omitTableFromSnapshot,
        .readFromFollower, .shareWhileBehind,
        .applyAgainAfterRestart, .answerBeforeCommit, .repeatRetriedWrite, .keepSessionsInMemory, .leaveOldIndexEntries,
    ]

    /// The seed's own plan, with the faults and settings without which the defect cannot show. A hunt is then short
    /// whatever history each seed has.
    private static func plan(_ seed: UInt64, for defect: Defect) -> Plan {
        var random = SeededGenerator(seed: seed)
        var plan = Plan(drawnFrom: &random)
        switch defect {
        case .voteWithoutPersisting, .acknowledgeUnsyncedAppend, .skipLogSync:
            // A process ends between a message and the sync that it rests on.
            (plan.crashes, plan.slowDisks, plan.transfers) = (true, true, true)
        case .purgeBeyondDurable:
            // A restarted tablet needs the purged entries.
            (plan.crashes, plan.smallLogs, plan.tabletsHaveWAL) = (true, true, false)
        case .giveUpSegmentInUse, .omitTableFromSnapshot: (plan.crashes, plan.smallLogs) = (true, true)
        case .readFromFollower, .shareWhileBehind: (plan.partitions, plan.pauses, plan.transfers) = (true, true, true)
        case .applyAgainAfterRestart, .answerBeforeCommit, .repeatRetriedWrite, .keepSessionsInMemory:
            (plan.crashes, plan.transfers) = (true, true)
        default: break
        }
        return plan
    }

    @Test(arguments: DefectHunt.chosen(from: defects)) func isFound(defect: Defect) {
        let found = DefectHunt("nodes", seedsMax: 600).hunt(defect.rawValue) { seed in
            Simulation(seed: seed, plan: Self.plan(seed, for: defect), defects: Defects(defect)).run()
        }
        #expect(found != nil, "no seed finds \(defect)")
    }
}
