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

    /// Stale ones cost minutes. The table that the tests print has the present ones.
    private static let known: [String: UInt64] = [
        "voteWithoutPersisting": 13, "acknowledgeUnsyncedAppend": 113, "purgeBeyondDurable": 75, "shareWhileBehind": 3,
        "skipLogSync": 4, "omitTableFromSnapshot": 6, "readFromFollower": 3, "keepSessionsInMemory": 3,
    ]

    @Test(arguments: DefectHunt.chosen(from: defects)) func isFound(defect: Defect) {
        let found = DefectHunt("nodes", seedsMax: 600, known: Self.known).hunt(defect.rawValue) { seed in
            Simulation(seed: seed, defects: Defects(defect)).run()
        }
        #expect(found != nil, "no seed finds \(defect)")
    }
}
