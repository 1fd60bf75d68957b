import CairnBSON
import CairnQuery

/// The catalog, as the router reads and changes it in the meta group.
///
/// The meta group is a group like the others; the catalog is a collection in it (``CatalogCollections``). What that
/// buys: its writes are evaluated on the leader and replicated like any other, a repeated one acts once, and an index
/// keeps names unique.
extension Router {
    func askCatalog(
        _ operation: GroupOperation, _ descriptor: CollectionDescriptor, body: Document = Document(),
        documents: [Document] = [], at version: Version? = nil, _ context: CommandContext
    ) async throws(QueryError) -> GroupReply {
        var request = GroupRequest(
            operation, collection: descriptor.id, epoch: descriptor.epoch, readVersion: version, body: body,
            documents: documents)
        let stamp = operation.isWrite ? caller.takeSession() : nil
        defer { if let stamp { caller.giveBack(stamp) } }
        request.session = stamp
        let result = await caller.ask(Question(.meta, request, descriptor), context)
        do throws(QueryError) { return try result.reply() } catch  where error.isStale {
            throw QueryError(.internalError, "the meta group does not know the catalog")
        }
    }

    /// The entry of a name, straight from the meta group's leader.
    func catalogEntry(_ namespace: Namespace, _ context: CommandContext) async throws(QueryError) -> CatalogEntry? {
        try await catalogEntry(matching: ["ns": .text(namespace.description)], context)
    }

    func catalogEntry(matching filter: Document, _ context: CommandContext) async throws(QueryError) -> CatalogEntry? {
        let body = FindBody(filter: filter, first: 1).document
        let reply = try await askCatalog(.find, CatalogCollections.collections, body: body, context)
        guard let document = reply.documents.first else { return nil }
        return try CatalogEntry(document)
    }

    /// A number that no collection had before.
    func nextCollectionID(_ context: CommandContext) async throws(QueryError) -> CollectionID {
        let body: Document = [
            "query": ["_id": "collection"], "update": ["$inc": ["last": .int64(1)]], "upsert": true, "new": true,
        ]
        let reply = try await askCatalog(.findAndModify, CatalogCollections.counters, body: body, context)
        // A recovery may have set the counter back, while data groups keep the documents of the numbers that it forgot.
        let skipped = layout.recoveries << 20
        guard let counter = FindAndModifyReply(reply.body).image, let last = try counter.integer("last"),
            let id = UInt32(exactly: last - 1 + CatalogCollections.firstUserID + skipped)
        else { throw QueryError(.internalError, "no more numbers for collections") }
        return CollectionID(id)
    }

    /// Adds an entry.
    /// - Returns: false when the name is taken.
    func addCatalogEntry(_ entry: CatalogEntry, _ context: CommandContext) async throws(QueryError) -> Bool {
        let document = await copying(entry.descriptor.definitionBytes) { entry.document }
        let reply = try await askCatalog(.insert, CatalogCollections.collections, documents: [document], context)
        guard let error = WriteReply(reply.body).firstError else { return true }
        guard error.code == .duplicateKey else { throw error }
        return false
    }

    /// Replaces the entry of `entry`'s collection if its epoch still is `epoch`, and its state `state` unless that is
    /// nil.
    /// - Returns: false when somebody else changed it, or the new name is taken.
    func replaceCatalogEntry(
        _ entry: CatalogEntry, ifEpoch epoch: UInt64, in state: CatalogEntry.State? = nil, _ context: CommandContext
    ) async throws(QueryError) -> Bool {
        let statement = await copying(entry.descriptor.definitionBytes) {
            Router.replacement(entry, ifEpoch: epoch, state)
        }
        let reply = try await askCatalog(.update, CatalogCollections.collections, documents: [statement], context)
        if let error = WriteReply(reply.body).firstError {
            guard error.code == .duplicateKey else { throw error }
            return false
        }
        return try WriteReply(reply.body).matched() == 1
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
        if let state { filter.set("state", .string(BSONString(state.rawValue))) }
        return filter
    }

    func removeCatalogEntries(_ ids: [CollectionID], _ context: CommandContext) async throws(QueryError) {
        let statements = ids.map { id -> Document in ["q": ["_id": .int64(Int64(id.rawValue))], "limit": 1] }
        let reply = try await askCatalog(
            .delete, CatalogCollections.collections, documents: statements, context)
        if let error = WriteReply(reply.body).firstError { throw error }
    }
}
