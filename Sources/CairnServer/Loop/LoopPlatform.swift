import CairnBase
import CairnControl
import CairnProtocol
import CairnReplica
import CairnReplication
import Logging
import NIOCore

/// The node's real peers, data folder, tasks and log, for the `NodeRuntime` of one event loop.
///
/// - Note: not `Sendable`; its ``ClusterMember`` owns it.
final class LoopPlatform: NodePlatform {
    private unowned let loop: NodeLoop
    private let shared: NodeShared
    private let storage: NodeStorage
    private let peers: PeerNetwork

    init(loop: NodeLoop, storage: NodeStorage, peers: PeerNetwork) {
        self.loop = loop
        shared = loop.shared
        self.storage = storage
        self.peers = peers
    }

    // MARK: - What the node remembers

    var layout: ClusterLayout { shared.layout }

    /// Only on the node's first loop, so that no older layout is written over a newer one.
    func publish(_ layout: ClusterLayout) {
        guard layout.version > shared.layout.version else { return }
        do throws(ConfigurationError) { try layout.requirements.check(shared.configuration.protections) } catch {
            // With the layout in its folder, the next start is refused before a port is open.
            try? storage.store(layout)
            log(.critical, "the node ends", ["reason": "\(error)"])
            fatalExit()
        }
        do { try storage.store(layout) } catch {
            return log(.error, "the cluster's layout cannot be written", ["reason": "\(error)"])
        }
        guard shared.adopt(layout) else { return }
        log(.info, "the cluster has a new layout", ["version": "\(layout.version)"])
        peers.adopt(layout)
        peers.announce()
        for sibling in loop.assumeIsolated({ $0.siblings }) { sibling.onLoop { $0.adopt(layout) } }
    }

    var levels: ClusterLevel { peers.levels.snapshot }

    func raiseLevel(to level: Level) throws {
        try storage.acquaintances.remember(level)
        peers.levels.rise(to: level)
    }

    var sharedIndexRules: String? {
        get { storage.acquaintances.sharedRules }
        set { storage.acquaintances.remember(sharedRules: newValue) }
    }

    // MARK: - Peers

    func report(of peer: NodeID) -> PeerReport {
        PeerReport(
            lastHeard: peers.lastHeard(peer), indexRules: peers.rules(of: peer),
            protections: storage.acquaintances.protections(of: peer))
    }

    func pingPeers() { peers.ping() }

    // MARK: - The loop

    func openReplica(
        of group: GroupID, isNew: Bool
    ) throws -> (replica: DataGroup, stateMachine: any ReplicatedStateMachine, isNewcomer: Bool) {
        let (replica, isNewcomer) = try loop.assumeIsolated { [storage] loop in
            let (replica, isNewcomer) = try storage.openGroup(group, isNew: isNew, on: loop)
            replica.setExpirySleep(seconds: loop.replicas.expirySleepSeconds)
            // The routers of the other loops would else go on asking a former leader, for seconds if that is silent.
            let others = loop.siblings.filter { $0 !== loop }
            replica.onLeaderChange = { [weak loop] leader in
                // Afterwards, since the host is in the middle of the change.
                if group == .meta, let loop { loop.eventLoop.execute { loop.assumeIsolated { $0.reviewPrimary() } } }
                for other in others { other.onLoop { $0.replicas.leadersOfSiblings[group] = leader } }
            }
            return NIOLoopBound((replica, isNewcomer), eventLoop: loop.eventLoop)
        }.value
        return (replica, replica, isNewcomer)
    }

    func setNeedsFlush() { loop.assumeIsolated { $0.replicas.setNeedsFlush() } }

    func spawn(_ work: @escaping () async -> Void) {
        let work = NIOLoopBound(work, eventLoop: loop.eventLoop)
        loop.assumeIsolated { loop in
            _ = Task.immediate(executorPreference: loop.tasks) {
                // Naming the loop isolates the task to it, and keeps it alive until the work ends.
                _ = loop
                await work.value()
            }
        }
    }

    func log(_ level: Logger.Level, _ message: Logger.Message, _ metadata: Logger.Metadata) {
        shared.logger.log(level: level, message, metadata: metadata)
    }

    func reason(forLog error: any Error) -> String { shared.reason(forLog: error) }
}

extension ControlSettings {
    init(_ shared: NodeShared, loop: Int, of loopCount: Int) {
        let configuration = shared.configuration
        self.init(node: configuration.node)
        self.loop = loop
        self.loopCount = loopCount
        startedAt = shared.startedAtNanoseconds
        lostAfterNanoseconds = UInt64(configuration.rebuildAfterSeconds) * 1_000_000_000
        shardAtBytes = UInt64(configuration.spreadAtBytes)
        protections = configuration.protections
    }
}
