import CairnBSON
import CairnBase
import CairnProtocol

/// Reads and writes the documents of the meta group, and tells data groups of descriptors. It remembers nothing.
///
/// The meta group is a group like the others; the catalog is a collection in it (``CatalogCollections``). What that
/// buys: its writes are evaluated on the leader and replicated like any other, a repeated one acts once, and an index
/// keeps names unique.
struct CatalogStore: RouterPart {
    let caller: GroupCaller
    let work: Offloader

    func ask(
        _ operation: GroupOperation, _ descriptor: CollectionDescriptor, body: Document = Document(),
        documents: [Document] = [], at version: Version? = nil, _ context: CommandContext
    ) async throws(QueryError) -> GroupReply {
        var request = GroupRequest(
            operation, collection: descriptor.id, epoch: descriptor.epoch, readVersion: version, body: body,
            documents: documents)
        let stamp = operation.isWrite ? caller.takeSession() : nil
        defer { if let stamp { caller.giveBack(stamp) } }
        request.session = stamp
        let result = await caller.ask(GroupCall(.meta, request, descriptor), context)
        do throws(QueryError) { return try result.reply() } catch  where error.isStale {
            throw QueryError(.internalError, "the meta group does not know the catalog")
        }
    }

    /// - Throws: also the first error of a statement.
    @discardableResult
    func write(
        _ operation: GroupOperation, _ descriptor: CollectionDescriptor, body: Document = Document(),
        _ statements: [Document], _ context: CommandContext
    ) async throws(QueryError) -> WriteReply {
        let reply = WriteReply(try await ask(operation, descriptor, body: body, documents: statements, context).body)
        if let error = reply.firstError { throw error }
        return reply
    }

    /// A conditional write of one document.
    ///
    /// - Returns: false when the statement matches none, or a unique key is taken: somebody else was faster.
    func attempt(
        _ operation: GroupOperation, _ descriptor: CollectionDescriptor, _ statement: Document,
        _ context: CommandContext
    ) async throws(QueryError) -> Bool {
        do throws(QueryError) {
            return try await write(operation, descriptor, [statement], context).matched() == 1
        } catch  where error.code == .duplicateKey {
            return false
        }
    }

    /// The entry of a name, straight from the meta group's leader.
    func entry(_ namespace: Namespace, _ context: CommandContext) async throws(QueryError) -> CatalogEntry? {
        try await entry(matching: ["ns": .text(namespace.description)], context)
    }

    func entry(matching filter: Document, _ context: CommandContext) async throws(QueryError) -> CatalogEntry? {
        let body = FindBody(filter: filter, first: 1).document
        let reply = try await ask(.find, CatalogCollections.collections, body: body, context)
        guard let document = reply.documents.first else { return nil }
        return try CatalogEntry(document)
    }

    /// A number that no collection had before.
    func nextCollectionID(_ context: CommandContext) async throws(QueryError) -> CollectionID {
        let body: Document = [
            "query": ["_id": "collection"], "update": ["$inc": ["last": .int64(1)]], "upsert": true, "new": true,
        ]
        let reply = try await ask(.findAndModify, CatalogCollections.counters, body: body, context)
        // A recovery may have set the counter back, while data groups keep the documents of the numbers that it forgot.
        let skipped = layout.recoveries << 20
        guard let counter = FindAndModifyReply(reply.body).image, let last = try counter.integer("last"),
            let id = UInt32(exactly: last - 1 + CatalogCollections.firstUserID + skipped)
        else { throw QueryError(.internalError, "no more numbers for collections") }
        return CollectionID(id)
    }

    /// Adds an entry.
    /// - Returns: false when the name is taken.
    func add(_ entry: CatalogEntry, _ context: CommandContext) async throws(QueryError) -> Bool {
        let document = await work.copying(entry.descriptor.definitionBytes) { entry.document }
        return try await attempt(.insert, CatalogCollections.collections, document, context)
    }

    /// Replaces the entry of `entry`'s collection if its epoch still is `epoch`, and its state `state` unless that is
    /// nil.
    /// - Returns: false when somebody else changed it, or the new name is taken.
    func replace(
        _ entry: CatalogEntry, ifEpoch epoch: UInt64, in state: CatalogEntry.State? = nil, _ context: CommandContext
    ) async throws(QueryError) -> Bool {
        let statement = await work.copying(entry.descriptor.definitionBytes) {
            CatalogStore.replacement(entry, ifEpoch: epoch, state)
        }
        return try await attempt(.update, CatalogCollections.collections, statement, context)
    }

    /// The statement that replaces an entry whose epoch and state still are these.
    static func replacement(
        _ entry: CatalogEntry, ifEpoch epoch: UInt64, _ state: CatalogEntry.State? = nil
    ) -> Document {
        var former = entry.descriptor
        former.epoch = epoch
        return ["q": .document(filter(for: former, state)), "u": .document(entry.document)]
    }

    /// What finds a collection's entry at that descriptor's epoch, and in that state unless it is nil.
    static func filter(for descriptor: CollectionDescriptor, _ state: CatalogEntry.State?) -> Document {
        var filter: Document = [
            "_id": .int64(Int64(descriptor.id.rawValue)), "epoch": .int64(Int64(bitPattern: descriptor.epoch)),
        ]
        if let state { filter.set("state", .text(state.rawValue)) }
        return filter
    }

    func remove(_ ids: [CollectionID], _ context: CommandContext) async throws(QueryError) {
        let statements = ids.map { id -> Document in ["q": ["_id": .int64(Int64(id.rawValue))], "limit": 1] }
        try await write(.delete, CatalogCollections.collections, statements, context)
    }

    /// Gives every group that owns slots of the collection its newest descriptor. On return no group takes a write or
    /// answers a read by an older one.
    ///
    /// - Throws: code 117 for a sealed one, while an update or deletion of many documents is under way.
    func install(
        _ descriptor: CollectionDescriptor, on groups: [GroupID]? = nil, _ context: CommandContext
    ) async throws(QueryError) {
        let request = await work.copying(descriptor.definitionBytes) { GroupRequest(installing: descriptor) }
        var left = (groups ?? descriptor.groups)[...]
        var context = context
        while !left.isEmpty {
            let round = left.prefix(max(1, Self.installedAtOnceBytes / descriptor.definitionBytes))
            left.removeFirst(round.count)
            let results = await caller.ask(round.map { GroupCall($0, request, descriptor) }, context)
            do throws(QueryError) { _ = try results.replies() } catch  where error.isStale {
                // Someone was faster with a newer one, which fences as well.
            }
            context = caller.step(of: context)
        }
    }

    /// The descriptor bytes of one round of ``install(_:on:_:)``. The groups of a node share one log, so small
    /// writes wait for all of them.
    private static let installedAtOnceBytes = 4 << 20
}
