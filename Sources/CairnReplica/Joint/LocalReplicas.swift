import CairnBase
public import CairnDatabase
import CairnReplication
import CairnStorage

/// The replicas that a node has, on whatever loops they live.
public protocol LocalReplicas: AnyObject {
    /// Gives what each of some replicas has, in their order, once all have applied everything up to the versions that
    /// are named.
    ///
    /// `completion` is called once, on the caller's loop, perhaps before this returns: with nil when the node does not
    /// have one of them, or when one has not come so far by `deadline` (of ``Scheduler/nanoseconds``) or a second
    /// later.
    func shares(
        of wanted: [(group: GroupID, through: Version)], deadline: UInt64, completion: @escaping ([GroupShare]?) -> Void
    )
}
