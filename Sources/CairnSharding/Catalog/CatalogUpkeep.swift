import CairnBSON
import CairnQuery

/// What a router keeps from one ``Router/resumeCatalogWork()`` to the next.
struct CatalogUpkeep {
    /// The outlines of the entries that were in a change or had changed lately. While the meta group stays at that
    /// version, the catalog need not be read again.
    var found: (version: Version, entries: [CatalogEntry])?
    /// Of those collections, the epoch that all their groups have been told.
    var installed: [CollectionID: UInt64] = [:]
}

extension Router {
    /// Finishes or undoes what routers began and, being gone, will not finish. Safe to call at any time by any number
    /// of routers; every few seconds by the node that leads the meta group is enough.
    public func resumeCatalogWork() async {
        // What fails is tried again at the next call.
        try? await CatalogRepair(router: self).run()
        let context = ownStep
        let now = clock.wallMilliseconds
        // A failure is met again at the next call.
        guard let entries = try? await changedEntries(since: now - Router.changesLookedAfterMilliseconds, context)
        else { return }
        let recent = Set(entries.map(\.descriptor.id))
        upkeep.installed = upkeep.installed.filter { recent.contains($0.key) }
        var turnBegan = clock.nanoseconds
        for outline in entries {
            try? await makeWay(since: &turnBegan)
            try? await resumeWork(on: outline, age: now - outline.since, context)
        }
    }

    private func changedEntries(since: Int64, _ context: CommandContext) async throws(QueryError) -> [CatalogEntry] {
        // No entry has this number, and the answer says at which version.
        let probe = FindBody(filter: ["_id": 0]).document
        let reply = try await askCatalog(.find, CatalogCollections.collections, body: probe, context)
        let version = CursorReply(reply.body).version
        if let found = upkeep.found, found.version == version { return found.entries }
        let entries = try await catalogEntries(.changed(since: since), context)
        upkeep.found = version.map { ($0, entries) }
        return entries
    }

    private func resumeWork(on outline: CatalogEntry, age: Int64, _ context: CommandContext) async throws(QueryError) {
        let (id, epoch) = (outline.descriptor.id, outline.descriptor.epoch)
        let isOld = age > Router.abandonedAfterMilliseconds
        switch outline.state {
        case .ready where isOld:
            // The router that changed it may have died before it told the groups.
            guard !outline.descriptor.isView, upkeep.installed[id] != epoch,
                let entry = try await unchangedEntry(outline, context)
            else { return }
            try await install(entry.descriptor, context)
            upkeep.installed[id] = epoch
        case .dropping where isOld: try await finishDrop([outline.descriptor], context)
        case .copying, .sealed, .moving:
            guard isAbandoned(outline), let entry = try await unchangedEntry(outline, context) else { return }
            try await reopen(entry, context)
        case .filling where isAbandoned(outline):
            _ = try await drop([outline.descriptor], in: .filling, context)
        case .ready, .dropping, .filling: return
        }
    }

    /// The whole entry; nil when it has changed since its outline was read.
    private func unchangedEntry(
        _ outline: CatalogEntry, _ context: CommandContext
    ) async throws(QueryError) -> CatalogEntry? {
        let entry = try await catalogEntry(matching: Router.filter(for: outline.descriptor, outline.state), context)
        return entry?.since == outline.since ? entry : nil
    }
}
