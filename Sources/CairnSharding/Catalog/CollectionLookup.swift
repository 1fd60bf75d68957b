import CairnQuery

extension Router {
    /// The collection of that name; nil when there is none.
    ///
    /// - Parameter fresh: asks the meta group even if the map has an entry, because a group refused that one.
    /// - Throws: `CommandNotSupportedOnView` (166) when it is a view's.
    func collection(
        _ namespace: Namespace, fresh: Bool = false, _ context: CommandContext
    ) async throws(QueryError) -> CollectionDescriptor? {
        let found = try await catalogued(namespace, fresh: fresh, context)
        if let found { try Router.refuseView(found) }
        return found
    }

    static func refuseView(_ descriptor: CollectionDescriptor) throws(QueryError) {
        if descriptor.isView {
            throw QueryError(
                .commandNotSupportedOnView, "Namespace \(descriptor.namespace) is a view, not a collection")
        }
    }

    /// The collection or view of that name; nil when there is none.
    func catalogued(
        _ namespace: Namespace, fresh: Bool = false, _ context: CommandContext
    ) async throws(QueryError) -> CollectionDescriptor? {
        if let fixed = CatalogCollections.descriptor(of: namespace) { return fixed }
        if let made = context.transaction?.created(namespace) { return made }
        let found =
            if !fresh, let known = shardMap[namespace] { known } else {
                try await settledEntry(namespace, context)?.descriptor
            }
        if let transaction = context.transaction, let used = transaction.state.collections[namespace], found?.id != used
        {
            transaction.state.transientFailure = .snapshotUnavailable(namespace.description)
            throw .snapshotUnavailable(namespace.description)
        }
        guard let transaction = context.transaction else { return found }
        if found == nil, transaction.isClients {
            if !transaction.state.missing.contains(namespace) { transaction.state.missing.append(namespace) }
        } else if let snapshot = transaction.state.snapshot, found.map({ $0.isYounger(than: snapshot) }) ?? true {
            try await requireAbsent(namespace, in: transaction, context)
        }
        return found
    }

    /// The entry of a name, straight from the meta group; nil when there is none. Not while the collection is between
    /// two places, which takes moments, and not as a router that is gone has left it.
    func settledEntry(_ namespace: Namespace, _ context: CommandContext) async throws(QueryError) -> CatalogEntry? {
        try await repeatingWhileStale(context) { (_) async throws(QueryError) in
            guard let entry = try await catalogEntry(namespace, context), entry.state != .dropping else {
                shardMap.forget(namespace)
                return nil
            }
            if entry.isBeingCopied, isAbandoned(entry) {
                try await reopen(entry, context)
            } else if entry.state != .moving {
                if entry.descriptor.isView {
                    shardMap.forget(namespace)
                } else {
                    shardMap.remember(entry.descriptor, as: namespace)
                }
                return entry
            }
            throw .stale
        }
    }

    /// The collection of that name, made with default options when there is none, as the first write to it does.
    func collectionForWriting(
        _ namespace: Namespace, fresh: Bool = false, _ context: CommandContext
    ) async throws(QueryError) -> CollectionDescriptor {
        try refuseCatalogWrite(namespace)
        while true {
            if let found = try await collection(namespace, fresh: fresh, context) { return found }
            if namespace.collection.isBelow("system"), namespace.collection != "system.js" {
                throw QueryError(.invalidNamespace, "Invalid system namespace: \(namespace)")
            }
            if let made = try await createCollection(namespace, context) {
                ImplicitCollections.note(namespace)
                return made
            }
            // Somebody else was faster.
        }
    }

    /// The catalog is changed by commands about collections, never by hand.
    func refuseCatalogWrite(_ namespace: Namespace) throws(QueryError) {
        if namespace.database == "config" {
            throw QueryError(.unauthorized, "database 'config' holds the catalog and is changed by Cairn alone")
        }
        if namespace.collection == ResolvedView.systemViews {
            throw QueryError(.invalidNamespace, "cannot write to '\(namespace)', which shows the views of its database")
        }
    }

    /// The namespace that a command names in its first field.
    func namespace(of command: ClientCommand) throws(QueryError) -> Namespace {
        guard let name = try command.body.string(command.name) else {
            throw QueryError(.invalidNamespace, "collection name has invalid type")
        }
        return try command.reach(Namespace(database: command.database, collection: name))
    }

    /// After this long a change that nobody speaks for belongs to a router that is gone; see ``CatalogLease``.
    static let abandonedAfterMilliseconds: Int64 = 10_000

    /// The same for a collection that is being filled, which nobody waits for.
    static let abandonedCopyAfterMilliseconds: Int64 = 60_000

    /// For so long after a change it is seen to that all groups hear of it.
    static let changesLookedAfterMilliseconds: Int64 = 300_000
}

extension CollectionDescriptor {
    /// Whether it reads as empty at a snapshot at which another collection may have had its name.
    fileprivate func isYounger(than snapshot: Version) -> Bool { snapshot < createdAt && snapshot >= readableSince }
}
