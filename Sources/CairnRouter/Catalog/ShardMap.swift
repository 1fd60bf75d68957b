import CairnBase
import CairnProtocol

/// The ways in which a collection's slots are given to groups.
enum ShardMap {
    /// Cuts the slots into one chunk a group, as even as the numbers allow.
    static func sharded(over groups: [GroupID]) -> [Chunk] {
        precondition(!groups.isEmpty)
        return groups.enumerated().map { index, group in
            let lower = HashSlot.count * index / groups.count
            let upper = HashSlot.count * (index + 1) / groups.count
            return Chunk(SlotRange(lower, upper), group: group)
        }
    }

    static func whole(in group: GroupID) -> [Chunk] {
        [Chunk(.all, group: group)]
    }
}

extension ClusterLayout {
    /// The slots over all data groups.
    var shardedChunks: [Chunk] { ShardMap.sharded(over: dataGroups) }
}
