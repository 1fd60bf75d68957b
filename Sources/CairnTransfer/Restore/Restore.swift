import CairnBSON
import CairnBase
import CairnProtocol
import CairnRouter

/// Brings a moment back into a running cluster.
///
/// Each collection is filled under a name of its own, and gets its indexes when it has its last change. Only when all
/// are whole do they get their names, so a restore that fails has replaced nothing.
package final class Restore {
    package struct Options {
        /// Empty for the whole cluster, with its users.
        package var selections: [Selection] = []
        /// Whether collections, users and roles of the same names give way.
        package var replaces = false
        package var includesUsers = true

        package init() {}
    }

    package struct Outcome {
        /// The moment, since 1970.
        package let milliseconds: Int64
        package var collectionCount = 0
        package var documentCount = 0
        package var userCount = 0
        /// What could not be brought back, though all else was.
        package var problems: [String] = []
    }

    /// How far a restore is. The phases follow each other in this order.
    private struct Position: Codable {
        let backup: String
        let version: Int64
        let milliseconds: Int64
        /// Segments, over all collections.
        var loadedCount = 0
        var replayedUpTo: Int64 = 0
        var isPublishing = false
        var problems: [String] = []
    }

    private struct Item: Sendable {
        let definition: CollectionDefinition
        let name: Namespace
        let staging: TargetCollection
        let segments: [Segment]

        /// A view has nothing to fill, and a system collection cannot be renamed.
        var isStaged: Bool { staging.name != name }
    }

    private static let loadsAtOnce = 3
    private static let replayedAtOnce = 20_000
    /// A sparse unique index of a field that no document has. It keeps a collection in one group while it is filled,
    /// which would otherwise be spread on the way and gathered again for its real unique index.
    private static let pin: Document = [
        "key": ["cairnRestore": 1], "name": "cairnRestore", "unique": true, "sparse": true,
    ]

    private let point: RestorePoint
    private let cluster: any CommandRunner
    private let options: Options
    private let checkpoint: any CheckpointStore
    private let observer: any TransferObserver
    private var position: Position
    private var items: [Item] = []

    /// Goes on with an interrupted restore, at the moment that that one has chosen, if the checkpoint has one.
    package static func run(
        _ wish: RestorePoint.Wish, from repository: Repository, into cluster: any CommandRunner, options: Options,
        checkpoint: any CheckpointStore, observer: any TransferObserver
    ) async throws -> Outcome {
        if let noted = try checkpoint.read().map({ try BSONDecoder().decode(Position.self, from: $0) }),
            let name = BackupName(noted.backup), let manifest = try await Manifests.finished(in: repository).read(name)
        {
            let point = try await RestorePoint(manifest, upTo: Version(bits: noted.version), in: repository)
            let restore = Restore(point, cluster, options, checkpoint, observer, at: noted)
            let users = try await restore.plan()
            if try await restore.findsItsWork() {
                observer.note("going on with an interrupted restore")
                return try await restore.finish(with: users)
            }
        }
        let point = try await RestorePoint(wish, in: repository)
        let start = Position(
            backup: "\(point.manifest.name)", version: point.version.bits, milliseconds: point.milliseconds)
        let restore = Restore(point, cluster, options, checkpoint, observer, at: start)
        let users = try await restore.plan()
        try await restore.prepare()
        return try await restore.finish(with: users)
    }

    private init(
        _ point: RestorePoint, _ cluster: any CommandRunner, _ options: Options, _ checkpoint: any CheckpointStore,
        _ observer: any TransferObserver, at position: Position
    ) {
        (self.point, self.cluster, self.options) = (point, cluster, options)
        (self.checkpoint, self.observer, self.position) = (checkpoint, observer, position)
    }

    /// Finds the collections of the moment that are wanted.
    ///
    /// - Returns: its users.
    private func plan() async throws -> UserSet {
        let catalog = try await point.catalog()
        let (collections, time) = (catalog.collections, timeText(position.milliseconds))
        var named = options.selections.isEmpty ? try collections.map { ($0, try $0.namespace()) } : []
        for selection in options.selections {
            let found = try collections.compactMap { one in try selection.name(for: one).map { (one, $0) } }
            guard !found.isEmpty else {
                throw TransferError("--only \(selection): there was nothing of that name at \(time)")
            }
            named += found
        }
        if let twice = Dictionary(grouping: named, by: \.1).first(where: { $0.value.count > 1 })?.key {
            throw TransferError("--only names \(twice) twice")
        }
        let stored = Dictionary(point.manifest.collections.map { ($0.definition.uuid, $0.segments) }) { first, _ in
            first
        }
        items = try named.map { definition, name in
            // With the moment, so that a restore never goes on with what that of another moment has loaded.
            let own =
                Self.stagingPrefix(for: name)
                + String(XXH64.hash(definition.uuid.data, seed: point.version.rawValue), radix: 16)
            let isStaged = !definition.isView && !name.collection.hasPrefix("system.")
            let staging = isStaged ? try Namespace(database: name.database, collection: own) : name
            return Item(
                definition: definition, name: name, staging: TargetCollection(cluster: cluster, name: staging),
                segments: stored[definition.uuid] ?? [])
        }
        return catalog.users
    }

    private static func stagingPrefix(for name: Namespace) -> String {
        "tmp.restore.\(String(XXH64.hash(Array(name.collection.utf8)), radix: 16))."
    }

    /// Drops what earlier restores to the same names have left.
    private func dropLeftovers() async throws {
        for items in Dictionary(grouping: items, by: { BSONString($0.name.database) }).values {
            let database = items[0].name.database
            let prefixes = Set(items.map { Self.stagingPrefix(for: $0.name) })
            for listed in try await cluster.documents(of: ["listCollections": 1, "nameOnly": true], in: database) {
                guard let name = listed["name"]?.stringValue, let dot = name.lastIndex(of: "."),
                    prefixes.contains(String(name[...dot]))
                else { continue }
                try await TargetCollection(cluster: cluster, name: Namespace(database: database, collection: name))
                    .drop()
            }
        }
    }

    /// Whether the cluster has what the interrupted run has left, and is not a new one at the same address.
    private func findsItsWork() async throws -> Bool {
        for item in items where !item.definition.isView {
            if try await item.staging.exists() { continue }
            guard position.isPublishing, try await cluster.listing(of: item.name) != nil else { return false }
        }
        return true
    }

    /// Refuses to overwrite, and makes the empty collections.
    private func prepare() async throws {
        var taken: [String] = []
        for item in items where !options.replaces {
            if try await cluster.listing(of: item.name) != nil { taken.append("\(item.name)") }
        }
        guard taken.isEmpty else {
            let names =
                taken.prefix(10).joined(separator: ", ") + (taken.count > 10 ? " and \(taken.count - 10) more" : "")
            throw TransferError(
                "the cluster has \(names) already, so nothing was restored; --only NAME=NEW gives another name, and "
                    + "--drop replaces")
        }
        try await dropLeftovers()
        for item in items where !item.definition.isView {
            if !item.isStaged { try await item.staging.drop() }
            try await item.staging.create(item.definition.options)
            if item.definition.needsOneGroup {
                try await item.staging.createIndexes([Self.pin])
            } else if item.definition.groups.count > 1 {
                try await item.staging.shard()
            }
        }
        try save()
    }

    private func save() throws { checkpoint.write(try BSONEncoder().encode(position)) }

    private func finish(with users: UserSet) async throws -> Outcome {
        if !position.isPublishing {
            try await load()
            try await replay()
            try await buildIndexes()
        }
        var outcome = Outcome(
            milliseconds: position.milliseconds, collectionCount: items.count, problems: position.problems)
        // Views last, since one may take the name of a collection that it replaces.
        for item in items.filter({ !$0.definition.isView }) + items.filter(\.definition.isView) {
            outcome.documentCount += try await publish(item)
        }
        // Again, since the last inserts of a run that was killed just before this one make its collection anew.
        try await dropLeftovers()
        if options.selections.isEmpty {
            if options.includesUsers {
                let kept = try await users.merge(into: cluster, replacing: options.replaces ? users.keys : [])
                for key in kept.sorted() { observer.note("\(key) stays as the cluster has it") }
                outcome.userCount = users.filter { !kept.contains($0) }.users.count
            }
            try await BackupSource(cluster).note([.restoredFrom: .text(point.repository.id)])
        }
        checkpoint.remove()
        return outcome
    }

    // MARK: - Phases

    private func load() async throws {
        let work = items.flatMap { item in item.segments.map { (item: item, segment: $0) } }
        var doneBytes = work.prefix(position.loadedCount).reduce(0) { $0 + $1.segment.bytes }
        observer.begin(total: UInt64(work.reduce(0) { $0 + $1.segment.bytes }), done: UInt64(doneBytes))
        let loads = TaskWindow<(bytes: Int, name: Namespace)>(width: Self.loadsAtOnce)
        func take(_ loaded: (bytes: Int, name: Namespace)?) throws -> Bool {
            guard let loaded else { return false }
            (position.loadedCount, doneBytes) = (position.loadedCount + 1, doneBytes + loaded.bytes)
            observer.advance(to: UInt64(doneBytes), about: "\(loaded.name)")
            try save()
            return true
        }
        for (item, segment) in work.dropFirst(position.loadedCount) {
            // A capped collection keeps the order in which its documents come.
            if item.definition.isCapped { while try take(await loads.next()) {} }
            _ = try take(
                await loads.add { [repository = point.repository] in
                    let (documents, births) = try await segment.documents(in: repository)
                    // A duplicate has come with an interrupted run.
                    try await item.staging.insert(documents, births: births)
                    return (segment.bytes, item.name)
                })
        }
        while try take(await loads.next()) {}
    }

    private func replay() async throws {
        let targets = Dictionary(grouping: items.filter { !$0.definition.isView }, by: \.definition.uuid)
        let links = point.spans.filter { $0.span.to.bits > position.replayedUpTo && $0.span.content != .nothing }
        let downloads = TaskWindow<(end: Version, events: [ArchiveEvent])>(width: 4)
        var changes: [Binary: NetChanges] = [:]
        // Sessions are of the whole cluster.
        var sessions = options.selections.isEmpty ? RecentSessions(point, cluster) : nil
        try await sessions?.restoreThoseOfBackup()
        var (count, spanCount, shownAt) = (0, 0, ContinuousClock.now)
        func take(_ span: (end: Version, events: [ArchiveEvent])?) async throws -> Bool {
            guard let span else { return false }
            for event in span.events {
                sessions?.add(event)
                guard let uuid = event.change.collection, targets[uuid] != nil else { continue }
                changes[uuid, default: NetChanges()].add(event.change)
                count += 1
            }
            spanCount += 1
            // Documents share the bytes of their spans, so few of those are held at a time.
            guard count >= Self.replayedAtOnce || spanCount.isMultiple(of: 8) || spanCount == links.count else {
                return true
            }
            for (uuid, net) in changes {
                for item in targets[uuid] ?? [] { try await net.write(to: item.staging) }
            }
            try await sessions?.flush()
            (changes, count, position.replayedUpTo) = ([:], 0, span.end.bits)
            try save()
            if .now - shownAt > .seconds(5) {
                shownAt = .now
                observer.note(
                    "changes up to \(timeText(span.end.milliseconds)): \(spanCount) of \(links.count) objects")
            }
            return true
        }
        for link in links {
            _ = try await take(await downloads.add { [point] in (link.span.to, try await point.events(of: link)) })
        }
        while try await take(await downloads.next()) {}
    }

    private func buildIndexes() async throws {
        position.problems = []
        for item in items where !item.definition.indexes.isEmpty {
            if item.segments.count > 4 { observer.note("building the indexes of \(item.name)") }
            do { try await item.staging.createIndexes(item.definition.indexes) } catch let error as QueryError
                where Self.isOfDocuments(error)
            {
                // The moment may lie within a build that was going to fail.
                for index in item.definition.indexes {
                    do { try await item.staging.createIndexes([index]) } catch let error as QueryError
                        where Self.isOfDocuments(error)
                    {
                        let name = index["name"]?.stringValue ?? ""
                        position.problems.append("\(item.name) lacks its index \(name): \(error.message)")
                    }
                }
            }
            if item.definition.needsOneGroup { try await item.staging.dropIndex(named: "cairnRestore") }
        }
        position.isPublishing = true
        try save()
    }

    /// Whether an index cannot hold the documents: a duplicate, parallel or hashed arrays, or an ambiguous path.
    private static func isOfDocuments(_ error: QueryError) -> Bool {
        [
            .duplicateKey, .cannotIndexParallelArrays, .cannotBuildIndexKeys, ErrorCode(16746), ErrorCode(16766),
            ErrorCode(7_246_301),
        ]
        .contains(error.code)
    }

    /// - Returns: how many documents the collection has.
    private func publish(_ item: Item) async throws -> Int {
        let target = TargetCollection(cluster: cluster, name: item.name)
        if item.definition.isView {
            if options.replaces { try await target.drop() }
            try await target.create(item.definition.options)
            return 0
        }
        if item.isStaged {
            // A rename replaces a collection in one step, but no view.
            if options.replaces, try await cluster.listing(of: item.name)?["type"] == "view" { try await target.drop() }
            try await item.staging.rename(to: item.name, replacing: options.replaces)
        }
        return try await target.count()
    }
}

extension ArchiveEvent.Change {
    /// The UUID of the collection whose document has changed.
    fileprivate var collection: Binary? {
        switch self {
        case .insert(_, _, let uuid), .replace(_, let uuid), .update(_, _, let uuid), .delete(_, let uuid): uuid
        case .collection, .dropped, .users, .clock: nil
        }
    }
}
