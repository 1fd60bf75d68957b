import CairnProtocol

extension GroupDatabase {
    /// The collections that need indexes made by this build's rules, and which of theirs are to be replaced.
    public var outdatedIndexes: [(collection: CollectionDescriptor, indexes: [IndexID])] {
        catalog.collections.values.compactMap { collection in
            // One that a client is still building may yet turn out not to be unique.
            let outdated = collection.indexes.filter { !$0.isMaintained || $0.rules == .former && $0.isReady }
            let lacksID = collection.collation != nil && collection.descriptor.lacksCollatedID
            guard !outdated.isEmpty || lacksID, !collection.owned.isEmpty else { return nil }
            return (collection.descriptor, outdated.map(\.id))
        }
    }
}
