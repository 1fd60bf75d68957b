import CairnBSON
import CairnQuery

/// The changes of the catalog, step by step. Each step is one conditional write in the meta group or an idempotent
/// request to the groups, so that a change cut short anywhere is finished or undone by whoever meets it next.
extension Router {
    /// Makes a collection.
    ///
    /// - Parameter state: ``CatalogEntry/State/filling`` for one that is to take another's place; then hold the entry
    ///   (``CatalogLease``).
    /// - Returns: nil when the name was taken meanwhile.
    func createCollection(
        _ namespace: Namespace, options: Document = Document(), indexes: [IndexDescriptor] = [],
        placement: CollectionDescriptor.Placement = .spread, chunks: [Chunk]? = nil,
        state: CatalogEntry.State = .ready, isCopy: Bool = false, _ context: CommandContext
    ) async throws(QueryError) -> CollectionDescriptor? {
        let id = try await nextCollectionID(context)
        var uuid: [UInt8] = []
        for _ in 0..<2 {
            let word = random()
            for shift in stride(from: 56, through: 0, by: -8) { uuid.append(UInt8(truncatingIfNeeded: word >> shift)) }
        }
        // Version 4, variant 1, of RFC 9562.
        uuid[6] = uuid[6] & 0x0F | 0x40
        uuid[8] = uuid[8] & 0x3F | 0x80
        var descriptor = CollectionDescriptor(
            id: id, uuid: uuid, database: namespace.database, name: namespace.collection, options: options,
            indexes: indexes, placement: placement, isClustered: true,
            chunks: chunks ?? self.chunks(for: placement, of: id, namespace.database, options))
        descriptor.isCopy = isCopy
        descriptor.createdAt = time
        if descriptor.lacksCollatedID, let collation = options["collation"]?.asDocument,
            let version = try await sharedRules(storing: [collation], context)
        {
            descriptor.addCollatedID(collations: version)
        }
        return try await entering(database: namespace.database, context) {
            () async throws(QueryError) -> CollectionDescriptor? in
            if let transaction = context.clientsTransaction {
                try keep(descriptor, in: transaction)
                return descriptor
            }
            let entry = CatalogEntry(descriptor, state: state, since: clock.wallMilliseconds)
            guard try await addCatalogEntry(entry, context) else { return nil }
            if !descriptor.isView { shardMap.remember(descriptor, as: namespace) }
            return descriptor
        }
    }

    /// Where a new collection's slots go: over all groups, or to one.
    ///
    /// A database has one group for its collections, so that they can be joined where they are. They stay there until
    /// they are large (``RouterOptions/spreadAtBytes``), or for good if they asked for that. Where collections are
    /// spread from the start, those that only have to be in one group, whichever, are distributed by their numbers.
    func chunks(
        for placement: CollectionDescriptor.Placement, of id: CollectionID, _ database: String, _ options: Document
    ) -> [Chunk] {
        let groups = layout.dataGroups
        let startsWhole = self.options.spreadAtBytes > 0
        if placement == .spread, !startsWhole || options["placement"] == "spread" { return spreadChunks }
        guard startsWhole || options["placement"] == "single" else {
            return ShardMap.whole(in: groups[Int(id.rawValue) % groups.count])
        }
        let slot = HashSlot.slot(of: .string(BSONString(database)))
        return ShardMap.whole(in: groups[Int(slot) % groups.count])
    }

    /// The slots over all data groups.
    var spreadChunks: [Chunk] { ShardMap.spread(over: layout.dataGroups) }

    /// Changes a collection's descriptor, once nobody copies it, and tells its groups.
    ///
    /// - Parameter change: makes the new descriptor out of the newest; nil when there is nothing to change. It may be
    ///   called several times.
    /// - Returns: the descriptor as it is now, and whether it was changed.
    func changeCollection(
        _ namespace: Namespace, for command: CommandContext,
        _ change: (CollectionDescriptor) throws(QueryError) -> CollectionDescriptor?
    ) async throws(QueryError) -> (descriptor: CollectionDescriptor, changed: Bool) {
        try await repeatingWhileStale(command.unhurried) { (_) async throws(QueryError) in
            guard let current = try await changeable(namespace, for: command) else {
                throw QueryError(.namespaceNotFound, "ns does not exist: \(namespace)")
            }
            let context = step(of: command)
            guard var new = try change(current) else { return (current, false) }
            new.epoch = current.epoch + 1
            let entry = CatalogEntry(new, since: clock.wallMilliseconds)
            if try await replaceCatalogEntry(entry, ifEpoch: current.epoch, context) {
                shardMap.remember(new, as: namespace)
                try await install(new, context)
                return (new, true)
            }
            throw .stale
        }
    }

    /// Gives every group that owns slots of the collection its newest descriptor. On return no group takes a write or
    /// answers a read by an older one.
    ///
    /// - Parameter yields: whether it fails, with code 117, while an update or deletion of many documents is under way.
    func install(
        _ descriptor: CollectionDescriptor, on groups: [GroupID]? = nil, yields: Bool = false, _ context: CommandContext
    ) async throws(QueryError) {
        let request = await copying(descriptor.definitionBytes) { GroupRequest(installing: descriptor, yields: yields) }
        var left = (groups ?? descriptor.groups)[...]
        var context = context
        while !left.isEmpty {
            let round = left.prefix(max(1, Router.installedAtOnceBytes / descriptor.definitionBytes))
            left.removeFirst(round.count)
            let results = await caller.ask(round.map { Question($0, request, descriptor) }, context)
            do throws(QueryError) { _ = try results.replies() } catch  where error.isStale {
                // Someone was faster with a newer one, which fences as well.
            }
            context = step(of: context)
        }
    }

    /// Each group writes a descriptor to its log, and the groups of a node share one: small writes wait for all of it.
    private static let installedAtOnceBytes = 4 << 20

    /// Drops a collection: frees the name, deletes at all groups, forgets the entry.
    /// - Returns: the descriptor that was dropped, nil when there was none of that name.
    func dropCollection(_ namespace: Namespace, _ context: CommandContext) async throws(QueryError)
        -> CollectionDescriptor?
    {
        try await repeatingWhileStale(context) { (_) async throws(QueryError) in
            guard let current = try await catalogued(namespace, fresh: true, context) else {
                return nil
            }
            if current.isView {
                if try await removeView(current, context) { return current }
                throw .stale
            }
            if try await drop([current], context).isEmpty { return current }
            throw .stale
        }
    }

    /// Drops collections together, in as many rounds as one takes.
    ///
    /// - Parameter state: the one that their entries must be in; nil for any.
    /// - Returns: those that were changed meanwhile, and are still there.
    func drop(
        _ collections: [CollectionDescriptor], in state: CatalogEntry.State? = nil, _ context: CommandContext
    ) async throws(QueryError) -> [CollectionDescriptor] {
        guard !collections.isEmpty else { return [] }
        try await noteHomes(of: collections.filter { !$0.isCopy }, context)
        let entries = collections.map { current in
            var gone = current
            gone.epoch += 1
            return CatalogEntry(gone, state: .dropping, since: clock.wallMilliseconds)
        }
        let reply = try await askCatalog(
            .update, CatalogCollections.collections, body: WriteBody(wantsEach: true).document,
            documents: zip(entries, collections).map { Router.replacement($0, ifEpoch: $1.epoch, state) },
            context)
        if let error = WriteReply(reply.body).firstError { throw error }
        let areGone = try WriteReply(reply.body).each().map { $0.matched > 0 }
        let gone = zip(entries, areGone).filter { $1 }.map(\.0.descriptor)
        for collection in gone { shardMap.forget(Namespace(trusted: collection.database, collection.name)) }
        if !gone.isEmpty { try await finishDrop(gone, context) }
        return zip(collections, areGone).filter { !$1 }.map(\.0)
    }

    /// Tells every data group, owner or not: one that only heard of a collection must refuse it as well.
    func finishDrop(_ collections: [CollectionDescriptor], _ context: CommandContext) async throws(QueryError) {
        let questions = layout.dataGroups.flatMap { group in
            collections.map { Question(group, GroupRequest(.dropCollection, collection: $0.id, epoch: $0.epoch)) }
        }
        for result in await caller.ask(questions, context) {
            switch result {
            case .success, .failure(.droppedCollection): continue
            case .failure(let failure):
                let error = QueryError(failure)
                guard !error.isStale else {
                    throw QueryError(
                        .internalError, "a group refused to drop one of the collections \(collections.map(\.id))")
                }
                throw error
            }
        }
        try await removeCatalogEntries(collections.map(\.id), context)
    }
}
