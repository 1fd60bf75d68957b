import CairnProtocol
import CairnStorage

extension Engine {
    /// Merges the tables that have documents or index entries of a collection down to the last level, and forgets there what nobody
    /// can see any more. It takes as long as that takes, on the calling thread; reads and writes go on.
    public func compact(_ collection: CollectionID) throws(StorageError) {
        let next = CollectionID(collection.rawValue &+ 1)
        try compactRange(
            from: KeySpace.prefix(collection, .records)[...],
            to: next > collection ? KeySpace.prefix(next, .records)[...] : nil)
    }

    /// About how many bytes of tables a collection has at least, indexes included, as far as that can be told without a look at the disk.
    ///
    /// - Parameter last: counts all collections up to this one, too.
    public func estimateTableBytes(of collection: CollectionID, through last: CollectionID? = nil) -> UInt64 {
        let (from, to) = (KeySpace.prefix(collection, .records), KeySpace.end(of: last ?? collection))
        return (try? estimateTableBytes(from: from[...], to: to[...], mode: .cacheOnly)) ?? 0
    }

    /// The sequence that the next document of a capped collection gets; nil when it is not in memory.
    package func cappedNext(_ collection: CollectionID) -> UInt64? {
        guard case .value(let value)? = try? getCached(CappedOrder.stateKey(collection)[...], at: nil) else {
            return nil
        }
        guard let value else { return 1 }
        return try? CappedOrder.State(decoding: value).next
    }
}
