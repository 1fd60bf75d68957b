import CairnBSON
import CairnProtocol
import CairnQuery

// Indexes whose entries depend on a build's rules (``IndexDescriptor/rules``). Any node may come to lead a group, so
// new rules are taken only once all nodes have them.
extension CatalogStore {
    /// The version of the collation rules that all nodes have; nil while they are upgraded one by one.
    ///
    /// - Parameter collations: those that are about to be stored.
    /// - Throws: code 117 when a node of an earlier build might not be able to read one of them.
    func sharedRules(storing collations: [Document], _ context: CommandContext) async throws(QueryError) -> String? {
        let reply = try await ask(.members, CatalogCollections.collections, context)
        if let version = MembersReply(reply.body).sharedRules { return version }
        for given in collations {
            guard let collation = try Collation.parse(given), collation.former == nil else { continue }
            throw QueryError(
                .conflictingOperationInProgress,
                "the collation \(brief: given) can be stored once all nodes run the same build: finish the upgrade "
                    + "first"
            )
        }
        return nil
    }
}

extension Indexes {
    /// Replaces indexes by ones of this build's rules while clients use the collection. Each step can be repeated, by
    /// any number of nodes at once.
    func rebuild(_ outdated: [IndexID], of collection: CollectionDescriptor) async throws(QueryError) {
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
