import CairnBSON
import CairnBase
import CairnProtocol

extension Catalog {
    /// Gives a collection a name that none has.
    func rename(_ from: Namespace, to: Namespace, for command: CommandContext) async throws(QueryError) {
        try await caller.repeatingWhileStale(command.withoutDefaultDeadline) { (_) async throws(QueryError) in
            let (current, renamed, context) = try await beginRename(from, to: to, for: command)
            let entry = CatalogEntry(renamed, since: clock.wallMilliseconds)
            try await history.noteHomes(of: [current], context)
            let isRenamed = try await store.entering(database: to.database, context) { () async throws(QueryError) in
                try await store.replace(entry, ifEpoch: current.epoch, context)
            }
            if isRenamed { return try await finishRename(renamed, from: from, context) }
            guard try await collection(to, fresh: true, context) == nil else {
                throw QueryError(.namespaceExists, "target namespace exists")
            }
            throw .stale
        }
    }

    /// Waits until a collection can be changed.
    ///
    /// - Returns: the collection as it is and as it is to be, and the context of the step that changes it.
    private func beginRename(
        _ from: Namespace, numbered id: CollectionID? = nil, to target: Namespace, for command: CommandContext
    ) async throws(QueryError) -> (current: CollectionDescriptor, renamed: CollectionDescriptor, CommandContext) {
        guard let current = try await changeable(from, for: command), current.id == id ?? current.id else {
            throw QueryError(.namespaceNotFound, "Source collection \(from) does not exist")
        }
        let context = caller.step(of: command)
        var renamed = current
        (renamed.database, renamed.name, renamed.epoch) = (target.database, target.collection, current.epoch + 1)
        renamed.readableSince = max(current.readableSince, try await renamingVersion(of: [current], context))
        return (current, renamed, context)
    }

    /// The version from which a collection that gets a name now holds what the name stands for.
    ///
    /// Only the groups know it: their versions may be further ahead than this router believes, and a snapshot between
    /// the two would have a part of the documents.
    ///
    /// - Parameter collections: That collection and, if it is a copy, its original.
    func renamingVersion(
        of collections: [CollectionDescriptor], _ context: CommandContext
    ) async throws(QueryError) -> Version {
        let places = collections.flatMap { collection in collection.groups.map { ($0, collection.id) } }
        return try await caller.highestPromise(of: places, context)
    }

    /// Gives a collection the name of another, which is dropped: what `$out` ends with, and `renameCollection` with
    /// `dropTarget`.
    ///
    /// Whoever looks the name up finds the old collection or the new one. Routers that know the old one go on with it
    /// until its groups are told that it is dropped, which they are before this returns.
    ///
    /// - Parameter model: The target as it was when `from` was made after it; its options and indexes must still be the
    ///   same. Nil when nothing has to be.
    /// - Parameter id: The number that `from` must have; nil for any.
    /// - Throws: code 17152 when they are not.
    func replaceCollection(
        _ from: Namespace, numbered id: CollectionID? = nil, over target: Namespace,
        since model: CollectionDescriptor? = nil, for command: CommandContext
    ) async throws(QueryError) {
        try await caller.repeatingWhileStale(command.withoutDefaultDeadline) { (_) async throws(QueryError) in
            let old = try await changeable(target, for: command)
            let (current, renamed, context) = try await beginRename(from, numbered: id, to: target, for: command)
            try await history.noteHomes(of: (id == nil ? [current] : []) + (old.map { [$0] } ?? []), context)
            if let old {
                if let model, old.options != model.options || Set(old.indexes) != Set(model.indexes) {
                    throw QueryError(
                        ErrorCode(17152),
                        "options or indexes of target collection \(target) changed while processing $out")
                }
                let entry = CatalogEntry(old, since: clock.wallMilliseconds)
                if try await exchange(entry, for: renamed, from: from, context) != .refused { return }
            } else {
                let entry = CatalogEntry(renamed, since: clock.wallMilliseconds)
                if try await store.replace(entry, ifEpoch: current.epoch, context) {
                    return try await finishRename(renamed, from: from, context)
                }
            }
            throw .stale
        }
    }

    /// What became of two collections of which one was to get the other's name.
    enum Exchange {
        /// The new one has the name, and the old one is dropped.
        case done
        /// The old one was dropped by somebody else, and the new one has the name.
        case nameWasFree
        /// One of them was changed meanwhile, so that nothing was done.
        case refused
    }

    /// Drops a collection and gives its name to another, in one entry of the meta group's log.
    ///
    /// - Parameters:
    ///   - old: As it must still be.
    ///   - renamed: As it is to be, one epoch after the one that it must still have.
    ///   - keepingOld: For how many milliseconds the groups keep what they have of the old one, for cursors that are
    ///     open on it.
    func exchange(
        _ old: CatalogEntry, for renamed: CollectionDescriptor, from: Namespace, keepingOld: Int64 = 0,
        _ context: CommandContext
    ) async throws(QueryError) -> Exchange {
        var gone = old.descriptor
        gone.epoch += 1
        let dropped = CatalogEntry(
            gone, state: .dropping, since: clock.wallMilliseconds + keepingOld, restore: old.restore)
        let named = CatalogEntry(renamed, since: clock.wallMilliseconds)
        let statements = await work.copying(renamed.definitionBytes) {
            [
                CatalogStore.replacement(dropped, ifEpoch: old.descriptor.epoch, old.state),
                CatalogStore.replacement(named, ifEpoch: renamed.epoch - 1),
            ]
        }
        // The second stays as it is while the first holds its name, and the first when the second is gone or changed.
        let reply = try await store.ask(
            .update, CatalogCollections.collections, body: WriteBody(wantsEach: true, needsLast: true).document,
            documents: statements, context)
        if let error = WriteReply(reply.body).firstError, error.code != .duplicateKey { throw error }
        let matched = try WriteReply(reply.body).each().map { $0.matched > 0 }
        guard matched.last == true else { return .refused }
        try await finishRename(renamed, from: from, context)
        guard matched.first == true else { return .nameWasFree }
        // What is to stay for a while is dropped by others, see `CatalogUpkeep`.
        if keepingOld == 0 { try await finishDrop([gone], context) }
        return .done
    }

    /// Tells routers and groups of a collection's new name, once the catalog has it.
    private func finishRename(
        _ renamed: CollectionDescriptor, from: Namespace, _ context: CommandContext
    ) async throws(QueryError) {
        forget(from)
        remember(renamed)
        // From here on no group serves routers that know it by its old name.
        try await store.install(renamed, context)
    }
}
