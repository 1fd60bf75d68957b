/// Where the documents of a collection live that one group has, as a router knows it by now.
package struct CollectionHome: Sendable {
    package let collection: CollectionID
    package let epoch: UInt64
    package let group: GroupID
    package let leader: NodeID
}

extension Router {
    /// - Returns: nil for a collection that the router has not met, and for one that is spread over groups.
    package func home(of namespace: Namespace) -> CollectionHome? {
        guard let descriptor = shardMap[namespace], let chunk = descriptor.soleOwner,
            let leader = caller.leader(of: chunk.group)
        else { return nil }
        return CollectionHome(collection: chunk.id, epoch: descriptor.epoch, group: chunk.group, leader: leader)
    }
}
