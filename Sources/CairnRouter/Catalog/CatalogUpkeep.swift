import CairnBSON
import CairnBase
import CairnProtocol

/// Finishes or undoes the changes of the catalog that routers began and, being gone, will not finish.
package final class CatalogUpkeep: CatalogClient {
    let catalog: Catalog
    /// The outlines of the entries that were in a change or had changed lately. While the meta group stays at that
    /// version, the catalog need not be read again.
    private var found: (version: Version, entries: [CatalogEntry])?
    /// For each of those collections, the epoch that all their groups have been told.
    private var installed: [CollectionID: UInt64] = [:]

    init(_ catalog: Catalog) { self.catalog = catalog }

    /// Safe to call at any time and on any number of routers. Every few seconds on the meta group's leader is enough.
    package func run() async {
        // What fails is tried again at the next call.
        try? await CatalogRepair(catalog: catalog).run()
        let context = caller.ownStep
        let now = clock.wallMilliseconds
        // A failure is met again at the next call.
        guard let entries = try? await changedEntries(since: now - Catalog.changesLookedAfterMilliseconds, context)
        else { return }
        let recent = Set(entries.map(\.descriptor.id))
        installed = installed.filter { recent.contains($0.key) }
        var sliceBegan = clock.nanoseconds
        for outline in entries {
            try? await work.yield(since: &sliceBegan)
            try? await resumeWork(on: outline, age: now - outline.since, context)
        }
    }

    private func changedEntries(since: Int64, _ context: CommandContext) async throws(QueryError) -> [CatalogEntry] {
        // No entry has this number, and the answer says at which version.
        let probe = FindBody(filter: ["_id": 0]).document
        let reply = try await store.ask(.find, CatalogCollections.collections, body: probe, context)
        let version = CursorReply(reply.body).version
        if let found, found.version == version { return found.entries }
        let entries = try await store.entries(.changed(since: since), context)
        found = version.map { ($0, entries) }
        return entries
    }

    private func resumeWork(on outline: CatalogEntry, age: Int64, _ context: CommandContext) async throws(QueryError) {
        let (id, epoch) = (outline.descriptor.id, outline.descriptor.epoch)
        let isOld = age > Catalog.abandonedAfterMilliseconds
        switch outline.state {
        case .ready where isOld:
            // The router that changed it may have died before it told the groups.
            guard !outline.descriptor.isView, installed[id] != epoch,
                let entry = try await unchangedEntry(outline, context)
            else { return }
            try await store.install(entry.descriptor, context)
            installed[id] = epoch
        case .dropping where isOld: try await catalog.finishDrop([outline.descriptor], context)
        case .copying, .sealed, .moving:
            guard catalog.isAbandoned(outline), let entry = try await unchangedEntry(outline, context) else { return }
            try await catalog.reopen(entry, context)
        case .filling where catalog.isAbandoned(outline):
            _ = try await catalog.drop([outline.descriptor], in: .filling, context)
        case .ready, .dropping, .filling: return
        }
    }

    /// The whole entry; nil when it has changed since its outline was read.
    private func unchangedEntry(
        _ outline: CatalogEntry, _ context: CommandContext
    ) async throws(QueryError) -> CatalogEntry? {
        let entry = try await store.entry(
            matching: CatalogStore.filter(for: outline.descriptor, outline.state), context)
        return entry?.since == outline.since ? entry : nil
    }
}
