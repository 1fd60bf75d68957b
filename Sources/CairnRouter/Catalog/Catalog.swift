import CairnBSON
import CairnBase
import CairnProtocol
import CairnQuery

/// Finds collections and views by name, and remembers the collections, each at the epoch at which it was read.
///
/// What it remembers may be outdated without harm: every request carries its epoch, and a group that knows better
/// refuses. Absence is not remembered, because nothing would tell that it ended.
final class Catalog: RouterPart {
    let caller: GroupCaller
    let work: Offloader
    let store: CatalogStore
    let history: NameHistory
    private var known: [Namespace: CollectionDescriptor] = [:]
    private var leases = CatalogLeaseWatch()

    init(_ store: CatalogStore) {
        (caller, work, self.store, history) = (store.caller, store.work, store, NameHistory(store))
    }

    // MARK: - From memory

    /// A client's collection as it is remembered; never a view, and never one of the catalog's own.
    func cached(_ namespace: Namespace) -> CollectionDescriptor? { known[namespace] }

    /// The collection that a command names, if the fast path may ask its groups without another look at the catalog.
    func cached(for command: ClientCommand) -> (Namespace, CollectionDescriptor)? {
        guard case .string(let name)? = command.body.first?.value else { return nil }
        let namespace = Namespace(trusted: command.database, name.string)
        guard let descriptor = known[namespace], command.mayReach(namespace),
            history.concernsOnly(descriptor, namespace, command),
            command.context.transaction.map({ caller.allowsFastPath(about: descriptor, namespace, in: $0) }) ?? true
        else { return nil }
        return (namespace, descriptor)
    }

    /// Collections in the order of their names; nil when one is not remembered.
    func cached(_ names: Set<BSONString>, in database: String) -> [CollectionDescriptor]? {
        let found = names.sorted().compactMap { known[Namespace(trusted: database, $0.string)] }
        return found.count == names.count ? found : nil
    }

    /// - Returns: nil for a collection that the router has not met, and for one that is sharded.
    func home(of namespace: Namespace) -> CollectionHome? {
        guard let descriptor = known[namespace], let chunk = descriptor.soleOwner,
            let leader = caller.leader(of: chunk.group)
        else { return nil }
        return CollectionHome(collection: chunk.id, epoch: descriptor.epoch, group: chunk.group, leader: leader)
    }

    /// Takes in a name's newest descriptor. A view is forgotten, since no group would refuse an outdated one.
    func remember(_ descriptor: CollectionDescriptor) {
        let namespace = Namespace(descriptor)
        if descriptor.isView || CatalogCollections.descriptor(of: namespace) != nil { return forget(namespace) }
        known[namespace] = descriptor
    }

    func forget(_ namespace: Namespace) {
        known[namespace] = nil
        history.forget(namespace)
    }

    // MARK: - Lookups

    /// The collection of that name; nil when there is none.
    ///
    /// - Parameter fresh: asks the meta group even if the map has an entry, because a group refused that one.
    /// - Throws: `CommandNotSupportedOnView` (166) when it is a view's.
    func collection(
        _ namespace: Namespace, fresh: Bool = false, _ context: CommandContext
    ) async throws(QueryError) -> CollectionDescriptor? {
        let found = try await lookUp(namespace, fresh: fresh, context)
        try found?.refuseView()
        return found
    }

    /// The collection or view of that name; nil when there is none.
    func lookUp(
        _ namespace: Namespace, fresh: Bool = false, _ context: CommandContext
    ) async throws(QueryError) -> CollectionDescriptor? {
        if let fixed = CatalogCollections.descriptor(of: namespace) { return fixed }
        if let made = context.transaction?.created(namespace) { return made }
        let found =
            if !fresh, let known = known[namespace] { known } else {
                try await settledEntry(namespace, context)?.descriptor
            }
        guard let transaction = context.transaction else { return found }
        if let used = transaction.state.collections[namespace], found?.id != used {
            transaction.state.transientFailure = .snapshotUnavailable(namespace.description)
            throw .snapshotUnavailable(namespace.description)
        }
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
        try await caller.repeatingWhileStale(context) { (_) async throws(QueryError) in
            guard let entry = try await store.entry(namespace, context), entry.state != .dropping else {
                forget(namespace)
                return nil
            }
            if entry.isBeingCopied, isAbandoned(entry) {
                try await reopen(entry, context)
            } else if entry.state != .moving {
                remember(entry.descriptor)
                return entry
            }
            throw .stale
        }
    }

    /// The collection of that name, made with default options when there is none, as the first write to it does.
    func collectionForWriting(
        _ namespace: Namespace, fresh: Bool = false, _ context: CommandContext
    ) async throws(QueryError) -> CollectionDescriptor {
        try namespace.checkWritable()
        while true {
            if let found = try await collection(namespace, fresh: fresh, context) { return found }
            try namespace.checkCreatable()
            if let made = try await createCollection(namespace, context) {
                ImplicitCollections.note(namespace)
                return made
            }
            // Somebody else was faster.
        }
    }

    /// The view of that name; nil when it is a collection's, or nobody's.
    ///
    /// What the router remembers as a collection may be a view by now: then ``collection(_:fresh:_:)`` finds out.
    func view(_ namespace: Namespace, _ context: CommandContext) async throws(QueryError) -> ResolvedView? {
        if namespace.collection == ResolvedView.systemViews {
            return ResolvedView(namespace, on: namespace, pipeline: [], collation: nil)
        }
        if known[namespace] != nil { return nil }
        var collection = namespace
        var pipeline: [Document] = []
        var collation: Collation?
        for depth in 0...ViewGraph.depthMax {
            let descriptor = try await lookUp(collection, context)
            guard let descriptor, let definition = try ViewDefinition(descriptor) else {
                if depth == 0 { return nil }
                return ResolvedView(namespace, on: collection, pipeline: pipeline, collation: collation)
            }
            if depth == 0 { collation = definition.collation }
            pipeline = definition.pipeline + pipeline
            collection = Namespace(trusted: namespace.database, definition.source)
        }
        throw QueryError(
            .viewDepthLimitExceeded,
            "View depth too deep or view cycle detected. Max depth: \(ViewGraph.depthMax)")
    }

    /// Reads the catalog at a snapshot, which else is read as it is now.
    ///
    /// - Throws: code 246 when the name had a collection then.
    func requireAbsent(
        _ namespace: Namespace, in transaction: RouterTransaction, _ context: CommandContext
    ) async throws(QueryError) {
        guard !transaction.state.absent.contains(namespace) else { return }
        let catalog = CatalogCollections.collections
        let body = FindBody(filter: ["ns": .text(namespace.description)], first: 1).document
        let request = GroupRequest(.find, collection: catalog.id, epoch: catalog.epoch, body: body)
        let call = GroupCall(.meta, request, catalog)
        let answer = await caller.ask([call], marking: [0], as: transaction, context.deadlineOnly)
        guard try answer[0].result.reply().documents.isEmpty else {
            transaction.state.transientFailure = .snapshotUnavailable(namespace.description)
            throw .snapshotUnavailable(namespace.description)
        }
        transaction.state.absent.insert(namespace)
    }

    // MARK: - Rounds

    /// Does a round of work with the present owners of a collection, and again with the next ones while it throws
    /// ``QueryError/stale``.
    ///
    /// - Parameters:
    ///   - known: the descriptor for the first round; nil for what the router remembers.
    ///   - creates: whether a collection that is missing is made, as by a first write.
    ///   - round: is told whether the descriptor was just read from the catalog because a group refused the last one.
    /// - Returns: nil when there is no such collection, or none any more.
    func withOwners<Value>(
        of namespace: Namespace, known: CollectionDescriptor? = nil, creates: @autoclosure () -> Bool = false,
        _ context: CommandContext, _ round: (CollectionDescriptor, _ isRepeated: Bool) async throws(QueryError) -> Value
    ) async throws(QueryError) -> Value? {
        try await caller.repeatingWhileStale(context) { (isRepeated) async throws(QueryError) -> Value? in
            let descriptor =
                if let known, !isRepeated { known } else if creates() {
                    try await collectionForWriting(namespace, fresh: isRepeated, context)
                } else {
                    try await collection(namespace, fresh: isRepeated, context)
                }
            guard let descriptor else { return nil }
            return try await round(descriptor, isRepeated)
        }
    }

    /// Asks every chunk of a collection the same; nil when the collection does not exist.
    ///
    /// - Returns: the descriptor that all went by, and the replies in the order of its owners.
    func askAllOwners(
        _ namespace: Namespace, _ operation: GroupOperation, _ context: CommandContext
    ) async throws(QueryError) -> (descriptor: CollectionDescriptor, replies: [GroupReply])? {
        try await withOwners(of: namespace, context) { (descriptor, _) async throws(QueryError) in
            let calls = descriptor.owners.map { GroupCall(operation, to: $0, of: descriptor) }
            return (descriptor, try await caller.ask(calls, context).replies())
        }
    }

    // MARK: - Abandoned changes

    /// Whether the lease has expired on a collection that is being copied or filled.
    func isAbandoned(_ entry: CatalogEntry) -> Bool {
        let patience = entry.state == .filling ? Self.abandonedCopyAfterMilliseconds : Self.abandonedAfterMilliseconds
        return leases.silence(of: entry, now: clock.nanoseconds) > patience
    }

    /// After this long a change whose lease is not renewed belongs to a router that is gone; see ``CatalogLease``.
    static let abandonedAfterMilliseconds: Int64 = 10_000

    /// The lease's timeout for a collection that is being filled, which nobody waits for.
    private static let abandonedCopyAfterMilliseconds: Int64 = 60_000

    /// For how long after a change ``CatalogUpkeep`` makes sure that all groups have its descriptor.
    static let changesLookedAfterMilliseconds: Int64 = 300_000
}

extension CollectionDescriptor {
    /// Whether the collection reads as empty at a snapshot at which another collection may have had its name.
    fileprivate func isYounger(than snapshot: Version) -> Bool { snapshot < createdAt && snapshot >= readableSince }
}
