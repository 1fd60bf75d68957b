import CairnBase
import CairnProtocol
import CairnReplica
import CairnReplication
import Logging

/// What a ``NodeRuntime`` needs from the process around it: peers, files, tasks and a log. The server has real ones,
/// and the simulation has its own.
///
/// Every call is made on the runtime's event loop.
package protocol NodePlatform: AnyObject {
    /// The newest layout that the node has made durable.
    var layout: ClusterLayout { get }
    /// Makes a layout durable and has every loop's router and runtime adopt it, if it is newer than ``layout``.
    func publish(_ layout: ClusterLayout)

    /// The cluster's level, and the levels that peers have offered.
    var levels: ClusterLevel { get }
    /// Makes a higher level durable, and then that of ``levels``.
    func raiseLevel(to level: Level) throws

    /// The index rules that all nodes had when they last answered, kept over restarts. A write that fails is dropped.
    var sharedIndexRules: String? { get set }

    func report(of peer: NodeID) -> PeerReport
    /// Asks every peer for a sign of life, and offers it this node's levels.
    func pingPeers()

    /// Opens the replica of a group, or makes it.
    ///
    /// - Parameter isNew: whether a replica that has to be made joins a group that exists already.
    /// - Returns: the replica; the state machine that Raft is to drive, which is the replica unless a test watches it;
    ///   and whether the replica joined its group late.
    func openReplica(
        of group: GroupID, isNew: Bool
    ) throws -> (replica: DataGroup, stateMachine: any ReplicatedStateMachine, isNewcomer: Bool)

    /// Has the replicas flushed at the end of this iteration of the loop.
    func setNeedsFlush()
    /// Runs `work` as a task on the loop.
    func spawn(_ work: @escaping () async -> Void)

    func log(_ level: Logger.Level, _ message: Logger.Message, _ metadata: Logger.Metadata)
    /// What the log may say of an error whose message can quote documents.
    func reason(forLog error: any Error) -> String
}
