import CairnBSON
import CairnProtocol

/// The states of a collection of which a copy is made, to take its place.
///
/// 1. *Copying*: clients read and write as ever; nobody else changes it in the catalog. A copy that yields
///    (``CopyShape``) leaves it *ready* meanwhile, so that others may.
/// 2. *Sealed*: its groups refuse writes as if they came at an old epoch, so that routers ask again until there is a
///    new one. What is copied now is all there is. A group refuses the seal while a statement about many documents is
///    under way, and the collection goes back to *copying*.
/// 3. *Moving*: nobody owns its slots, so that reads wait as well: once the first write goes to the copy, none may see
///    the original.
///
/// From each it goes back to *ready* as it was, by ``reopen(_:_:)``: when the copy fails, or when nobody speaks for it
/// any more (``CatalogLease``).
extension Catalog {
    /// - Returns: the entry as it is now; nil when somebody else has changed it.
    func beginCopying(_ descriptor: CollectionDescriptor, _ context: CommandContext) async throws(QueryError)
        -> CatalogEntry?
    {
        let entry = CatalogEntry(descriptor, state: .copying, since: clock.wallMilliseconds)
        return try await store.replace(entry, ifEpoch: descriptor.epoch, in: .ready, context) ? entry : nil
    }

    /// - Returns: the new entry, which the collection's groups have to be told of.
    func setSeal(
        of entry: CatalogEntry, to isSealed: Bool, _ context: CommandContext
    ) async throws(QueryError) -> CatalogEntry {
        var next = entry.descriptor
        next.isSealed = isSealed
        next.epoch += 1
        let state: CatalogEntry.State = isSealed ? .sealed : .copying
        return try await advance(entry, to: CatalogEntry(next, state: state, since: clock.wallMilliseconds), context)
    }

    /// - Returns: the entry of the collection that nobody owns, which its groups have to be told of.
    func close(_ entry: CatalogEntry, _ context: CommandContext) async throws(QueryError) -> CatalogEntry {
        var closed = entry.descriptor
        closed.isSealed = false
        closed.epoch += 1
        closed.chunks = ShardMap.whole(in: Chunk.nobody)
        let next = CatalogEntry(closed, state: .moving, since: clock.wallMilliseconds, restore: entry.descriptor.chunks)
        return try await advance(entry, to: next, context)
    }

    private func advance(
        _ entry: CatalogEntry, to next: CatalogEntry, _ context: CommandContext
    ) async throws(QueryError) -> CatalogEntry {
        let epoch = entry.descriptor.epoch
        guard try await store.replace(next, ifEpoch: epoch, in: entry.state, context) else {
            throw Catalog.changedWhileCopied(entry.descriptor)
        }
        forget(Namespace(entry.descriptor))
        return next
    }

    /// Gives a collection back to its clients and groups, in whichever of the states it is.
    ///
    /// On return its copy cannot take its place any more: the exchange names the epoch and state that it was in.
    func reopen(_ entry: CatalogEntry, _ context: CommandContext) async throws(QueryError) {
        if entry.state == .ready { return }
        var open = entry.descriptor
        // While it was copied its groups were told nothing that has to be taken back.
        if entry.state != .copying { open.epoch += 1 }
        open.isSealed = false
        if !entry.restore.isEmpty { open.chunks = entry.restore }
        let ready = CatalogEntry(open, since: clock.wallMilliseconds)
        _ = try await store.replace(ready, ifEpoch: entry.descriptor.epoch, in: entry.state, context)
    }

    static func changedWhileCopied(_ descriptor: CollectionDescriptor) -> QueryError {
        QueryError(.conflictingOperationInProgress, "\(descriptor.namespace) was changed while it was copied")
    }

    /// The collection of that name once nobody copies it, which may take as long as its size asks for; nil when there
    /// is none.
    ///
    /// - Parameter command: only its client's limit ends the wait. Its usual time may be over afterwards, so what
    ///   follows is a step of its own (``step(of:)``).
    func changeable(
        _ namespace: Namespace, for command: CommandContext
    ) async throws(QueryError) -> CollectionDescriptor? {
        while let entry = try await settledEntry(namespace, caller.step(of: command)) {
            try entry.descriptor.refuseView()
            if !entry.isBeingCopied { return entry.descriptor }
            try command.checkInterruption()
            if let limit = command.limit, clock.nanoseconds >= limit {
                throw QueryError(.hostUnreachable, "\(namespace) is being copied")
            }
            await caller.sleep(nanoseconds: options.retryPauseNanosecondsMax)
        }
        return nil
    }
}
