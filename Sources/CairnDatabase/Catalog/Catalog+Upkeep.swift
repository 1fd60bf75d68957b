import CairnProtocol

// The background work that a group's indexes ask of its leader.
extension Catalog {
    /// The indexes that are not filled yet, with their collection's epoch.
    package var unfinishedIndexes: [(collection: CollectionID, epoch: UInt64, index: IndexID)] {
        ownedCollections.flatMap { collection in
            collection.indexes.filter { !$0.isReady }.map { (collection.id, collection.epoch, $0.id) }
        }.sorted { ($0.0, $0.2) < ($1.0, $1.2) }
    }

    /// The TTL indexes that can be used to delete documents, with their collection's epoch.
    package var expiringIndexes: [(collection: CollectionID, epoch: UInt64, index: IndexID, afterSeconds: Int64)] {
        ownedCollections.flatMap { collection in
            (collection.indexes + [collection.idIndex].compactMap(\.self)).compactMap { index in
                guard let seconds = index.descriptor.expireAfterSeconds, index.isReady, index.isMaintained else {
                    return nil
                }
                return (collection.id, collection.epoch, index.id, seconds)
            }
        }.sorted { ($0.0, $0.2) < ($1.0, $1.2) }
    }

    /// The collections that need indexes made by this build's rules, and which of theirs are to be replaced.
    package var outdatedIndexes: [(collection: CollectionDescriptor, indexes: [IndexID])] {
        ownedCollections.compactMap { collection in
            let outdated = collection.indexes.filter { !$0.isMaintained }
            let lacksID = collection.collation != nil && collection.descriptor.lacksCollatedID
            return outdated.isEmpty && !lacksID ? nil : (collection.descriptor, outdated.map(\.id))
        }
    }

    private var ownedCollections: some Sequence<CollectionState> {
        collections.values.lazy.filter { !$0.owned.isEmpty }
    }
}
