import CairnBase

/// A way to the leaders of all groups, for a replica that has to ask them. The router of its loop is one.
public protocol GroupLeaders: AnyObject {
    /// How many groups the cluster has.
    var groupCount: Int { get }

    /// Finds the group's leader and asks it. `completion` is called once, on the caller's loop, perhaps before this
    /// returns.
    ///
    /// - Parameter deadline: when to give up, by ``Scheduler/nanoseconds``.
    func ask(
        leaderOf group: GroupID, _ request: GroupRequest, deadline: UInt64,
        completion: @escaping (Result<GroupReply, GroupFailure>) -> Void)
}
