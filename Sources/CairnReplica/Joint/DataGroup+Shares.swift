import CairnDatabase
import CairnDefects
import CairnStorage

// A replica takes part in reads of several groups (``JointReader``), whether it leads or not, once it has applied what such a read must see.
extension DataGroup {
    struct WantedShare {
        /// What has to be applied.
        let through: Version
        /// When nobody waits any more, by the monotonic clock.
        let deadline: UInt64
        let completion: (GroupShare?) -> Void
    }

    /// Gives what this replica has once it has applied everything up to `version`: before this returns, in a later ``flush()``, or, as
    /// nil, when it is too late.
    public func share(
        through version: Version, deadline: UInt64, completion: @escaping (GroupShare?) -> Void
    ) {
        guard database.appliedVersion < version, !options.defects.contains(.shareWhileBehind) else {
            return completion(database.share)
        }
        wantedShares.append(WantedShare(through: version, deadline: deadline, completion: completion))
    }

    var hasWantedShare: Bool { wantedShares.contains { $0.through <= database.appliedVersion } }

    func giveShares() {
        guard hasWantedShare else { return }
        let applied = database.appliedVersion
        let ready = wantedShares.filter { $0.through <= applied }
        wantedShares.removeAll { $0.through <= applied }
        let share = database.share
        for wanted in ready { wanted.completion(share) }
    }

    /// To be called now and then.
    func expireWantedShares() {
        guard !wantedShares.isEmpty else { return }
        let now = clock.nanoseconds
        let late = wantedShares.filter { $0.deadline <= now }
        wantedShares.removeAll { $0.deadline <= now }
        for wanted in late { wanted.completion(nil) }
    }
}
