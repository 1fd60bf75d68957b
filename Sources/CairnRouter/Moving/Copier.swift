import CairnBSON
import CairnProtocol

/// How a copy differs from its original, whose place it takes.
struct CopyShape {
    var options: Document
    var indexes: [IndexDescriptor]
    /// Whether the copy is the same collection to clients, which know it by its UUID.
    var keepsIdentity: Bool
    /// Whether the order of the documents counts, so that they are copied in it while no client writes.
    var keepsOrder = false
    /// Whether the copy is over all groups, and not in one.
    var isSharded = false
    /// Whether a copy in one group may outgrow it.
    var mayBeSharded = false
    /// Nil keeps the original's order.
    var layout: RecordLayout?
    /// Whether the copy is made without a client's asking, and must not be in any one's way: changes of the collection
    /// in the catalog go first, as do updates of many documents, and the copy is given up when it does not keep up with
    /// what is written.
    var yields = false
}

/// A collection's copy takes its place: in one group, where any index can be unique and documents can have an order, or
/// over all of them, when it has outgrown one.
///
/// The copy is filled while clients write, at one version of the original and then again and again with what has
/// changed since. Only for the last of it writes wait, unseen by their clients, and for a moment reads
/// (``CopyTransfer``, `Catalog+Copies.swift`). Until the copy has the name, the original is whole: an error or the
/// end of this router leaves it in force.
///
/// Cursors that are open on the original end with error 175 (QueryPlanKilled), as when a collection is dropped. Except
/// where the copy is sharded or converted: then the original stays until no cursor can be left.
package struct Copier: CatalogClient {
    let catalog: Catalog
    let reader: GroupReader
    let pipelines: Pipelines
    let writes: Writes
    /// Shows how far the indexes are that copies and ``Indexes`` fill.
    package let builds: IndexBuildTable

    /// - Parameters:
    ///   - command: only its client's limit ends the copy.
    ///   - shape: says of the newest descriptor what the copy is to be like, nil when there is no need for one. It may
    ///     be called several times.
    /// - Throws: `DuplicateKey` (11000) when documents have what a unique index of the copy forbids.
    func replaceByCopy(
        _ namespace: Namespace, for command: CommandContext,
        shape: (CollectionDescriptor) throws(QueryError) -> CopyShape?
    ) async throws(QueryError) {
        var tries = 0
        while let (entry, wanted) = try await beginCopy(of: namespace, for: command, shape) {
            let copying = CollectionCopying(self, original: entry, shape: wanted, for: command)
            do throws(QueryError) {
                return try await copying.run()
            } catch  where !wanted.yields && Self.isWorthAnotherCopy(error) && tries < Self.copiesMax {
                tries += 1
            }
        }
    }

    /// Makes this router the one that copies the collection; nil when there is no need for a copy.
    private func beginCopy(
        of namespace: Namespace, for command: CommandContext,
        _ shape: (CollectionDescriptor) throws(QueryError) -> CopyShape?
    ) async throws(QueryError) -> (CatalogEntry, CopyShape)? {
        try await caller.repeatingWhileStale(command.withoutDefaultDeadline) { (_) async throws(QueryError) in
            guard let current = try await catalog.changeable(namespace, for: command) else {
                throw QueryError(.namespaceNotFound, "source collection \(namespace) does not exist")
            }
            guard let wanted = try shape(current) else { return nil }
            if wanted.yields { return (CatalogEntry(current, since: clock.wallMilliseconds), wanted) }
            guard let begun = try await catalog.beginCopying(current, caller.step(of: command)) else { throw .stale }
            return (begun, wanted)
        }
    }

    private static let copiesMax = 3

    /// Whether a copy failed because of something that the next one need not meet: a change of the catalog, or another
    /// leader that has not kept the version at which it was made.
    private static func isWorthAnotherCopy(_ error: QueryError) -> Bool {
        error.code == .conflictingOperationInProgress || error.code == .snapshotTooOld
    }
}

/// One try to replace a collection by its copy.
private final class CollectionCopying: CatalogClient {
    /// For how long a collection stays that was sharded: routers close cursors that nobody asked for so long
    /// (``RouterOptions/cursorIdleNanoseconds``).
    private static let cursorsMilliseconds: Int64 = 11 * 60_000

    private let copier: Copier
    private let shape: CopyShape
    private let command: CommandContext
    private let lease: CatalogLease
    /// The original's entry, as the catalog has it by now.
    private var original: CatalogEntry

    init(_ copier: Copier, original: CatalogEntry, shape: CopyShape, for command: CommandContext) {
        self.copier = copier
        self.original = original
        self.shape = shape
        self.command = command
        lease = CatalogLease(copier.caller)
        if !shape.yields { lease.hold(original) }
    }

    var catalog: Catalog { copier.catalog }

    /// Each step has a command's time, unless the client has set a limit.
    private var context: CommandContext { caller.step(of: command) }
    private var now: Int64 { clock.wallMilliseconds }

    func run() async throws(QueryError) {
        defer { lease.end() }
        let source = original.descriptor
        let temporary = try Namespace(
            database: source.database, collection: "tmp.copy.\(String(caller.random(), radix: 16))")
        do throws(QueryError) {
            guard
                let copy = try await catalog.createCollection(
                    temporary, options: shape.options, indexes: shape.indexes,
                    placement: shape.isSharded || shape.mayBeSharded ? .spread : .single,
                    chunks: shape.isSharded ? layout.shardedChunks : nil,
                    layout: shape.layout ?? (shape.keepsIdentity && source.layout == .byID ? .byID : nil),
                    state: .filling, isCopy: shape.keepsIdentity, context)
            else { throw QueryError(.namespaceExists, "Collection \(temporary) already exists.") }
            lease.hold(CatalogEntry(copy, state: .filling, since: now))
            try await fill(copy, temporary)
            try await takePlace(copy, temporary)
        } catch {
            try await giveUp(temporary, after: error)
        }
    }

    /// Ends with the original sealed and all of it in the copy.
    private func fill(_ copy: CollectionDescriptor, _ temporary: Namespace) async throws(QueryError) {
        let source = Namespace(original.descriptor)
        let transfer = CopyTransfer(
            copier.reader, copier.builds, from: original.descriptor, to: copy, withDocuments: !shape.keepsOrder,
            for: command)
        defer { transfer.end() }
        repeat {
            let keepsUp = try await transfer.follow(original.descriptor, isPatient: !shape.yields)
            if shape.yields, !keepsUp {
                throw QueryError(
                    .conflictingOperationInProgress, "\(source) is written to faster than it can be copied")
            }
        } while try await !seal()
        if shape.keepsOrder { try await copier.copy(source, into: temporary) }
        try await transfer.finish(original.descriptor)
    }

    /// - Returns: false, with the original open again, when a statement about many documents has slipped in: under a
    ///   new leader, or after the quiet has run out.
    private func seal() async throws(QueryError) -> Bool {
        try await setSeal(to: true)
        do throws(QueryError) {
            try await store.install(original.descriptor, context)
            return true
        } catch  where error.code == .conflictingOperationInProgress && !shape.yields {
            try await setSeal(to: false)
            try await store.install(original.descriptor, context)
            await caller.sleep(nanoseconds: options.retryPauseNanosecondsMax)
            try command.checkInterruption()
            return false
        }
    }

    private func setSeal(to isSealed: Bool) async throws(QueryError) {
        original = try await catalog.setSeal(of: original, to: isSealed, context)
        lease.hold(original)
    }

    private func takePlace(_ copy: CollectionDescriptor, _ temporary: Namespace) async throws(QueryError) {
        let source = original.descriptor
        // Nothing is written to either any more, and reads do not wait yet.
        let readableSince = try await catalog.renamingVersion(of: [copy, source], context)
        original = try await catalog.close(original, context)
        lease.hold(original)
        try await store.install(original.descriptor, on: source.groups, context)
        var renamed = copy
        renamed.name = source.name
        renamed.epoch += 1
        renamed.isCopy = false
        renamed.readableSince = readableSince
        renamed.retriesUntil = now + FormerHomes.retriesMilliseconds
        if shape.keepsIdentity { renamed.uuid = source.uuid }
        let outcome = try await catalog.exchange(
            original, for: renamed, from: temporary,
            keepingOld: shape.isSharded || shape.layout != nil ? Self.cursorsMilliseconds : 0,
            context)
        switch outcome {
        case .done: return
        case .refused: throw Catalog.changedWhileCopied(source)
        case .nameWasFree:
            // Its clients have dropped it, and it must not come back.
            _ = try await catalog.dropCollection(Namespace(source), context)
            throw QueryError(.namespaceNotFound, "\(source.namespace) was dropped while it was copied")
        }
    }

    /// First the original goes back to its clients; then nothing that is still on its way to the catalog can put the
    /// copy in its place, and the copy may go. What cannot be done now is done by others, see
    /// ``CatalogUpkeep``.
    private func giveUp(_ temporary: Namespace, after error: QueryError) async throws(QueryError) -> Never {
        lease.end()
        let context = caller.ownStep
        if (try? await catalog.reopen(original, context)) != nil {
            _ = try? await catalog.dropCollection(temporary, context)
        }
        guard error.code == .duplicateKey else { throw error }
        // As if the index had been built in the original.
        let message = error.message.replacing(temporary.description, with: original.descriptor.namespace)
        throw QueryError(error.code, message, details: error.details)
    }
}
