import CairnBSON
import CairnBase
import CairnProtocol
import CairnQuery

/// Reads the meta group's change log: what has become of collections, and what streams are told of that.
///
/// The catalog changes first, and groups hear of it a moment later. What they have written meanwhile is recorded under
/// the former name. It gets the new one here, or is left out if the collection is gone.
struct CatalogEvents {
    private struct Fate {
        let version: Version
        let epoch: UInt64
        /// Nil when it is dropped.
        let namespace: Namespace?
    }

    /// For so long groups may go by a former entry, so a reader begins that much earlier here.
    static let lookBackMilliseconds = UInt64(Catalog.changesLookedAfterMilliseconds)

    private var fates: [CollectionID: Fate] = [:]
    private var fatesMax = 1_000
    private var origins: [CollectionID: (epoch: UInt64, origin: Change.Origin?)] = [:]

    /// What a data group's record is about; nil when that is gone.
    mutating func origin(of record: ChangeRecord) -> Change.Origin? {
        let (id, epoch) = (record.collection, record.epoch)
        if let known = origins[id], known.epoch == epoch { return known.origin }
        var namespace = try? Namespace(parsing: record.namespace)
        if let fate = fates[id], fate.epoch > epoch { namespace = fate.namespace }
        let origin = namespace.map { Change.Origin($0, uuid: record.uuid) }
        if origins.count >= 1_000 { origins = [:] }
        origins[id] = (epoch, origin)
        return origin
    }

    /// One record of the catalog, as far as clients have the collection before and after.
    struct Step {
        let old: CollectionDescriptor?
        let new: CollectionDescriptor?

        init(_ record: ChangeRecord) {
            func descriptor(_ document: Document?) -> CollectionDescriptor? {
                guard record.collection == .catalog, let entry = document.flatMap({ try? CatalogEntry($0.compacted()) })
                else { return nil }
                return entry.state == .dropping ? nil : entry.descriptor
            }
            (old, new) = (descriptor(record.before), descriptor(record.after))
        }
    }

    /// - Parameters:
    ///   - before: the record before it, if the same log entry has written that.
    ///   - after: likewise.
    mutating func change(
        _ record: ChangeRecord, _ step: Step, at position: ChangePosition, before: Step?, after: Step?
    ) -> Change? {
        guard record.collection == .catalog else { return record.after.flatMap { Self.notice($0, at: position) } }
        guard let old = step.old else {
            guard let new = step.new, !new.isCopy else { return nil }
            var description = new.options
            if !new.isView { description.append("idIndex", .document(new.idIndex)) }
            let details: Document = [
                "operationDescription": .document(description), "nsType": new.isView ? "view" : "collection",
            ]
            return Change(.create, at: position, of: Change.Origin(new), details: details)
        }
        guard let new = step.new else {
            note(Fate(version: position.version, epoch: .max, namespace: nil), of: old.id)
            let isReplaced = after.map { $0.old != nil && $0.new?.scope == old.scope } ?? false
            return isReplaced || old.isCopy ? nil : Change(.drop, at: position, of: Change.Origin(old))
        }
        guard new.scope != old.scope else { return Self.indexes(from: old, to: new, at: position) }
        let replaced = before.flatMap { $0.new == nil && $0.old?.scope == new.scope ? $0.old : nil }
        // To clients a copy is the collection that it was made of.
        if old.isCopy { return replaced.flatMap { Self.indexes(from: $0, to: new, at: position) } }
        let target = Change.Origin(new)
        note(Fate(version: position.version, epoch: new.epoch, namespace: target.namespace), of: old.id)
        var origin = Change.Origin(old)
        origin.scopes += target.scopes.filter { !origin.scopes.contains($0) }
        var description: Document = ["to": .document(target.names)]
        if let uuid = replaced.flatMap({ Change.Origin($0).uuid }) { description.append("dropTarget", uuid) }
        return Change(
            .rename, at: position, of: origin, to: target.names,
            details: ["operationDescription": .document(description)])
    }

    private mutating func note(_ fate: Fate, of id: CollectionID) {
        fates[id] = fate
        origins[id] = nil
        guard fates.count > fatesMax else { return }
        let now = VersionClock.milliseconds(of: fate.version)
        fates = fates.filter { VersionClock.milliseconds(of: $0.value.version) + Self.lookBackMilliseconds >= now }
        fatesMax = max(1_000, 2 * fates.count)
    }

    private static func indexes(
        from old: CollectionDescriptor, to new: CollectionDescriptor, at position: ChangePosition
    )
        -> Change?
    {
        guard !new.isCopy else { return nil }
        let made = new.clientIndexes.filter { index in !old.clientIndexes.contains { $0.name.hasBytes(of: index.name) }
        }
        let gone = old.clientIndexes.filter { index in !new.clientIndexes.contains { $0.name.hasBytes(of: index.name) }
        }
        guard !made.isEmpty || !gone.isEmpty else { return nil }
        let listed = BSONArray((made.isEmpty ? gone : made).map { .document($0.specification) })
        return Change(
            made.isEmpty ? .dropIndexes : .createIndexes, at: position, of: Change.Origin(new),
            details: ["operationDescription": ["indexes": .array(listed)]])
    }

    private static func notice(_ notice: Document, at position: ChangePosition) -> Change? {
        guard let kind = notice["kind"]?.stringValue.flatMap(Change.Kind.init), let database = notice["db"]?.stringValue
        else { return nil }
        let namespace = Namespace(trusted: database, notice["coll"]?.stringValue ?? "")
        return Change(
            kind, at: position, of: Change.Origin(namespace, uuid: notice["uuid"]),
            details: notice["details"]?.asDocument?.compacted() ?? Document())
    }
}

extension CatalogStore {
    /// Tells streams of a command that the catalog's entries do not show: a database has none, and `collMod` and
    /// `shardCollection` count also when they change nothing.
    func announce(
        _ kind: Change.Kind, of origin: Change.Origin, details: Document = [:], for command: CommandContext
    ) async throws(QueryError) {
        guard await caller.isAt(.aboveFirst) else { return }
        // The number makes it differ from the last one.
        var head = origin.names.appending("number", .int64(Int64(bitPattern: caller.random())))
            .appending("kind", .text(kind.rawValue))
        if let uuid = origin.uuid { head.append("uuid", uuid) }
        let statement: Document = await work.copying(details.byteCount) { [head] in
            ["q": ["_id": "last"], "u": .document(head.appending("details", .document(details))), "upsert": true]
        }
        try await write(.update, CatalogCollections.notices, [statement], caller.step(of: command))
    }
}
