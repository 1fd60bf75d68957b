import CairnDatabase
import CairnQuery
import CairnReplication
import CairnSharding
import Logging

extension NodeLoop {
    /// Whether every node that can hold a replica has this one's rules for indexes. One that has not answered since
    /// the start is taken to be as all were when they last did.
    var nodesShareRules: Bool {
        guard let peers, let storage else { return false }
        let remembered = storage.acquaintances.sharedRules
        return shared.layout.nodes.allSatisfy { node in
            node.id == shared.configuration.node || node.state == .lost
                || (peers.rules(of: node.id) ?? remembered) == Collation.rulesVersion
        }
    }

    /// Rebuilds the indexes of other rules in the groups that are led here, one after the other. About once a second.
    func rebuildOutdatedIndexes() {
        let isAgreed = nodesShareRules
        replicas.groups[.meta]?.nodesShareRules = isAgreed
        if index == 0 { storage?.acquaintances.remember(sharedRules: isAgreed ? Collation.rulesVersion : nil) }
        guard isAgreed, clock.nanoseconds >= looksForOutdatedAt, let router else { return }
        looksForOutdatedAt = .max
        let outdated = replicas.groupsInOrder.filter(\.role.isLeader).flatMap(\.database.outdatedIndexes)
        Task.immediate(executorPreference: tasks) {
            var pause: UInt64 = 3_000_000_000
            var done: Set<CollectionID> = []
            for (collection, indexes) in outdated where done.insert(collection.id).inserted {
                var metadata: Logger.Metadata = ["collection": "\(collection.namespace)"]
                do {
                    try await router.rebuild(indexes, of: collection)
                    shared.logger.notice("indexes were rebuilt by this build's rules", metadata: metadata)
                } catch {
                    pause = 15_000_000_000
                    metadata["reason"] = "\(shared.reason(forLog: error))"
                    shared.logger.notice("indexes of other rules wait for the next try", metadata: metadata)
                }
            }
            looksForOutdatedAt = clock.nanoseconds + pause
        }
    }
}
