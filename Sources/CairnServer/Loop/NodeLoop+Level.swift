import CairnProtocol
import CairnReplica

extension NodeLoop {
    /// Raises the cluster's level when all nodes know a higher one, and tells the groups. About once a second.
    func followLevel() {
        guard let peers, let storage else { return }
        do {
            if index == 0,
                let level = try peers.levels.raise(in: shared.layout, remember: storage.acquaintances.remember)
            {
                shared.logger.notice("the cluster has risen to a new level", metadata: ["level": "\(level)"])
                // Peers that have not heard from every node learn it from this one.
                peers.ping()
            }
        } catch {
            shared.logger.error("the cluster's new level cannot be written", metadata: ["reason": "\(error)"])
        }
        adopt(peers.levels.level)
        host?.peersReadPromises = peers.levels.level >= .safeguards
        for group in replicas.groupsInOrder { group.clusterLevel = peers.levels.level }
    }
}
