import CairnBSON
import CairnProtocol
import CairnQuery

// Indexes whose entries depend on a build's rules (``IndexDescriptor/rules``).
extension CatalogStore {
    /// The version of the collation rules for a new index: that of the nodes, or this router's while theirs differ.
    func sharedRules(_ context: CommandContext) async throws(QueryError) -> String {
        let reply = try await ask(.members, CatalogCollections.collections, context)
        return MembersReply(reply.body).sharedRules ?? Collation.rulesVersion
    }
}

extension Indexes {
    /// Replaces indexes by ones of this build's rules while clients use the collection. Each step can be repeated, by
    /// any number of nodes at once.
    package func rebuild(_ outdated: [IndexID], of collection: CollectionDescriptor) async throws(QueryError) {
        let namespace = Namespace(collection)
        func change(_ step: (inout CollectionDescriptor) -> Void) async throws(QueryError) -> CollectionDescriptor {
            guard let entry = try await catalog.settledEntry(namespace, caller.ownStep), entry.state == .ready else {
                throw QueryError(.conflictingOperationInProgress, "\(namespace) is being copied or dropped")
            }
            let (descriptor, isChanged) = try await catalog.changeCollection(namespace, for: .endless) {
                (current) throws(QueryError) in
                var new = current
                if current.id == collection.id { step(&new) }
                return new == current ? nil : new
            }
            // Whoever made the change may have died before the groups heard of it.
            if !isChanged { try await store.install(descriptor, caller.ownStep) }
            return descriptor
        }
        var descriptor = try await change {
            $0.addSuccessors(of: outdated)
            $0.addCollatedID(isLate: true)
        }
        for index in descriptor.indexes where index.isInternal && index.rules == index.wantedRules() {
            try await fill(index, of: descriptor)
            if index.predecessor != nil { descriptor = try await change { $0.promote(index) } }
        }
    }
}
