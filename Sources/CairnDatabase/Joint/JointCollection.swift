import CairnBase
import CairnProtocol
import CairnStorage

/// A collection as the replicas of several groups have it.
struct JointCollection: Sendable {
    struct Part: Sendable {
        let engine: Engine
        let collection: CollectionState
    }

    /// Those that have documents of it.
    let parts: [Part]
    /// What holds for all of them, as if one group had every document: what a plan for all has to go by.
    let whole: CollectionState

    /// A group that nothing was written to yet may not know the collection. Before it could lose slots it would have to.
    ///
    /// - Throws: ``GroupFailure`` when a replica knows the collection by another epoch, while it moves, or
    ///   while a transaction over several groups writes to it.
    init(
        _ id: CollectionID, epoch: UInt64, in shares: [GroupShare], at version: Version
    ) throws(GroupFailure) {
        var parts: [Part] = []
        for share in shares {
            guard let collection = share.catalog[id] else {
                if share.catalog.dropped.contains(id) { throw .droppedCollection }
                continue
            }
            guard collection.epoch == epoch else { throw .staleEpoch(current: collection.epoch) }
            // Its leader knows how to wait for them.
            guard !share.unsettled.concern(id, at: version) else { throw .staleEpoch(current: epoch) }
            if !collection.owned.isEmpty {
                parts.append(Part(engine: share.engine, collection: collection))
            } else if collection.descriptor.groups.contains(share.group) {
                throw .staleEpoch(current: epoch)
            }
        }
        guard let first = parts.first?.collection else { throw .needsDescriptor(have: nil) }
        // After a recovery one epoch may have been given twice, until the catalog is repaired.
        guard parts.allSatisfy({ $0.collection.indexes.count == first.indexes.count }) else {
            throw .staleEpoch(current: epoch)
        }
        let indexes = first.indexes.indices.map { place in
            var flags: IndexFlags = []
            // One that a group has made since is not used for what was there before.
            if parts.allSatisfy({ $0.collection.indexes[place].isReady(at: version) }) { flags.insert(.ready) }
            for part in parts { flags.formUnion(part.collection.indexes[place].flags.intersection(.anyMultikey)) }
            return IndexState(first.indexes[place], flags: flags)
        }
        self.parts = parts
        // Of several each has what it owns looked at for itself.
        whole = CollectionState(first, indexes: indexes, owned: parts.count > 1 ? .all : nil)
    }
}

extension IndexState {
    fileprivate func isReady(at version: Version) -> Bool { isReady && isMaintained && readySince <= version }
}
