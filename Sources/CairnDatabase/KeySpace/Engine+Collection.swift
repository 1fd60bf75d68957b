import CairnBSON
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
    public func estimateTableBytes(
        of collection: CollectionID, through last: CollectionID? = nil, mode: ReadMode = .cacheOnly
    ) -> UInt64 {
        let (from, to) = (KeySpace.prefix(collection, .records), KeySpace.end(of: last ?? collection))
        return (try? estimateTableBytes(from: from[...], to: to[...], mode: mode)) ?? 0
    }

    /// The collections that have more than `bytes` of the tables, by id.
    ///
    /// - Parameter mode: `any` opens the tables that several collections share. They stay open.
    /// - Complexity: estimates for ranges of ids, which are halved only while they have that much.
    package func collections(largerThan bytes: UInt64, mode: ReadMode) -> [(id: CollectionID, bytes: UInt64)] {
        var found: [(id: CollectionID, bytes: UInt64)] = []
        var ranges = [0...(UInt32.max - 1)]
        while let ids = ranges.popLast() {
            let (first, last) = (ids.lowerBound, ids.upperBound)
            let size = estimateTableBytes(of: CollectionID(first), through: CollectionID(last), mode: mode)
            guard size > bytes else { continue }
            if first < last {
                let middle = first + (last - first) / 2
                ranges += [(middle + 1)...last, first...middle]
            } else {
                found.append((CollectionID(first), size))
            }
        }
        return found
    }

    /// The state of the backups, as a replica of the meta group has it; nil before the first. It may read the disk.
    package func backupState() -> BackupState? {
        let key = KeySpace.idKey(BackupState.collection, id: BackupState.id)
        return (try? get(key[...], at: nil)).map { BackupState(Document(trusted: $0).compacted()) }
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
