import CairnBase
import CairnProtocol

/// What a ``ClusterController`` has its runtime do. The actions of one tick are carried out in their order.
enum ControlAction: Hashable {
    /// Make the cluster's new level durable, and then work at it.
    case raiseLevel(Level)
    /// Open the replicas that the layout has on this loop.
    case openReplicas
    /// Delete the files of the retired replicas.
    case deleteRetired
    /// Stop hosting a replica. If it `isLost`, an empty one takes its place once its files are deleted.
    case retire(GroupID, isLost: Bool)
    /// Tell the meta group and the disk whether all nodes have this build's index rules.
    case recordIndexRules(areShared: Bool)
    /// Run a job, and report its end to ``ClusterController/finish(_:at:longestFailure:)``.
    case start(ControlJob)
}

/// Work that waits for other nodes. A loop runs each job at most once at a time.
enum ControlJob: Hashable {
    /// Read the layout from the meta group and, on that group's leader, change it as the controller says.
    case reviewLayout
    /// Finish or undo the catalog changes of routers that are gone.
    case repairCatalog
    /// Finish or forget the group's transactions whose routers are gone.
    case recoverTransactions(GroupID)
    /// Shard the collections that have outgrown a group that is led on this loop.
    case shardCollections
    /// Rebuild the indexes that other rules have made, in the groups that are led on this loop.
    case rebuildIndexes
}
