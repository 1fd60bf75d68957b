import CairnBSON
import CairnProtocol

/// Brings the catalog up to the data groups, once after each recovery.
///
/// The meta group may have gone on from a survivor that had missed the last changes, while data groups have kept them.
/// A group answers no request of an older epoch, and would take the catalog's next epoch for the one that it knows.
struct CatalogRepair: CatalogClient {
    /// Of the counter that says after how many recoveries this was done.
    private static let counter: Value = "repairs"

    let catalog: Catalog

    /// Costs nothing in a cluster that was never recovered, and one read where it is done. May be repeated.
    func run() async throws(QueryError) {
        let recoveries = layout.recoveries
        guard recoveries > 0 else { return }
        let isDone = FindBody(filter: ["_id": Self.counter, "last": ["$gte": .int64(recoveries)]], first: 1).document
        let found = try await store.ask(.find, CatalogCollections.counters, body: isDone, caller.ownStep)
        guard found.documents.isEmpty else { return }
        var isWhole = true
        for outline in try await store.entries(CatalogSelection(), caller.ownStep)
        where outline.isClients && !outline.descriptor.isView {
            if try await !repair(outline.descriptor, caller.ownStep) { isWhole = false }
        }
        guard isWhole else { return }
        let note: Document = [
            "query": ["_id": Self.counter], "update": ["$max": ["last": .int64(recoveries)]], "upsert": true,
        ]
        _ = try await store.ask(.findAndModify, CatalogCollections.counters, body: note, caller.ownStep)
    }

    /// - Returns: false when the collection is being changed, and has to be looked at again.
    private func repair(_ outline: CollectionDescriptor, _ context: CommandContext) async throws(QueryError) -> Bool {
        guard let entry = try await store.entry(matching: CatalogStore.filter(for: outline, .ready), context) else {
            return false
        }
        let known = entry.descriptor
        let request = await work.copying(known.definitionBytes) { GroupRequest(installing: known) }
        var newest = known
        for result in await caller.ask(known.groups.map { GroupCall($0, request, known) }, context) {
            if case .failure(.droppedCollection) = result {
                return try await catalog.drop([known], in: .ready, context).isEmpty
            }
            if let newer = InstallBody.newer(in: try result.reply()), newer.epoch > newest.epoch { newest = newer }
        }
        guard newest.epoch > known.epoch else { return true }
        // Indexes and options are the groups'. Another name may be taken, and a move is forgotten with its copy.
        (newest.database, newest.name, newest.chunks) = (known.database, known.name, known.chunks)
        newest.isSealed = false
        newest.epoch += 1
        let repaired = CatalogEntry(newest, since: clock.wallMilliseconds)
        guard try await store.replace(repaired, ifEpoch: known.epoch, in: .ready, context) else {
            return false
        }
        try await store.install(newest, context)
        return true
    }
}
