import CairnBase
import CairnDatabase
import CairnDefects
import CairnStorage

// A replica takes part in reads of several groups (``JointReader``), whether it leads or not, once it has applied what
// such a read must see.
extension DataGroup {
    /// Gives what this replica has once it has applied everything up to `version`: before this returns, in a later
    /// ``flush()``, or, as nil, when it is too late.
    public func share(
        through version: Version, deadline: UInt64, completion: @escaping (GroupShare?) -> Void
    ) {
        guard database.appliedVersion < version, !options.defects.contains(.shareWhileBehind) else {
            return completion(database.share)
        }
        _ = room.add(
            WaitingRoom.Watch(
                deadline: deadline, needsOffice: false, isMet: { [database] in database.appliedVersion >= version },
                resume: { [database] ending in completion(ending == .met ? database.share : nil) }))
    }
}
