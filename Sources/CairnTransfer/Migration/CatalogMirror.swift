import CairnBSON
import CairnQuery
import CairnRouter

/// Makes the cluster's collections, indexes and users what the source's are now.
///
/// It compares states and replays no events, so it does not matter how much has happened since it last looked.
final class CatalogMirror {
    /// The options that `collMod` changes, each with its name there and the value that stands for its absence.
    private static let modifiable: [(option: String, field: String, absent: Value)] = [
        ("validator", "validator", [:]), ("validationLevel", "validationLevel", "strict"),
        ("validationAction", "validationAction", "error"), ("size", "cappedSize", 0), ("max", "cappedMax", 0),
        ("changeStreamPreAndPostImages", "changeStreamPreAndPostImages", ["enabled": false]),
        ("expireAfterSeconds", "expireAfterSeconds", "off"),
    ]

    private let source: MongoSource
    private let cluster: any CommandRunner
    private let state: MigrationState
    private let skips: Skips
    private let observer: any TransferObserver
    /// What the source had at the last look that has passed the check.
    private var wanted: [Binary: CollectionDefinition] = [:]
    private var mirroredUsers: UserSet?

    init(
        _ source: MongoSource, _ cluster: any CommandRunner, _ state: MigrationState, skipping skips: Skips,
        observer: any TransferObserver
    ) {
        (self.source, self.cluster, self.state, self.skips, self.observer) = (source, cluster, state, skips, observer)
    }

    /// Looks at the source, and changes nothing.
    ///
    /// - Throws: ``Obstacles``.
    func check() async throws -> (collections: [CollectionDefinition], users: UserSet) {
        let collections = try await source.collections(where: skips.keeps).map(skips.reduced)
        var obstacles = try await MigrationCheck(cluster: cluster).obstacles(
            among: collections.filter { wanted[$0.uuid] != $0 })
        let own = Set(state.copies.values.map { BSONString($0.definition.fullName) })
        for collection in collections where !own.contains(BSONString(collection.fullName)) {
            guard let name = try? collection.namespace(), try await cluster.listing(of: name) != nil else { continue }
            obstacles.append(
                Obstacle(name: collection.fullName, reason: "the cluster has it already; drop or rename it there"))
        }
        var users = UserSet()
        do { users = try await sourceUsers() } catch let found as Obstacles { obstacles += found.all }
        guard obstacles.isEmpty else { throw Obstacles(all: obstacles) }
        wanted = Dictionary(collections.map { ($0.uuid, $0) }) { first, _ in first }
        return (collections, users)
    }

    /// Drops, renames, makes and changes collections. New ones are empty.
    func mirrorCollections() async throws {
        let collections = try await check().collections
        for copy in state.inOrder
        where wanted[copy.definition.uuid].map({ !Self.canBecome(copy.definition, $0) }) ?? true {
            try await copy.target(in: cluster).drop()
            state.copies[copy.definition.uuid] = nil
            try state.save()
        }
        // By way of names that nothing has, since two collections may have exchanged theirs.
        let renamed = state.inOrder.filter {
            wanted[$0.definition.uuid]?.fullName.hasBytes(of: $0.definition.fullName) != true
        }
        for copy in renamed {
            let aside = "tmp.migrate.\(String(XXH64.hash(copy.definition.uuid.data), radix: 16))"
            try await rename(copy, to: Namespace(database: copy.definition.database, collection: aside))
        }
        for definition in collections {
            let copy = state.copies[definition.uuid] ?? MigrationState.Copy(definition)
            state.copies[definition.uuid] = copy
            try await rename(copy, to: definition.namespace())
            if copy.isCreated {
                try await mirrorOptions(of: copy, definition.options)
            } else {
                try await create(copy, definition)
            }
            try await mirrorIndexes(of: copy)
        }
    }

    /// Whether a copy can get a definition without being made anew.
    private static func canBecome(_ old: CollectionDefinition, _ new: CollectionDefinition) -> Bool {
        let fixed = [old, new].map { definition in modifiable.reduce(definition.options) { $0.removing($1.option) } }
        return fixed[0] == fixed[1]
    }

    private func rename(_ copy: MigrationState.Copy, to name: Namespace) async throws {
        let target = try copy.target(in: cluster)
        guard target.name != name else { return }
        if copy.isCreated { try await target.rename(to: name) } else { try await target.drop() }
        (copy.definition.database, copy.definition.name) = (name.database, name.collection)
        try state.save()
    }

    private func create(_ copy: MigrationState.Copy, _ definition: CollectionDefinition) async throws {
        // First the name is noted as this migration's, so that a later run may drop what this one leaves there.
        try state.save()
        let target = try copy.target(in: cluster)
        try await target.drop()
        try await target.create(definition.options)
        (copy.definition.options, copy.definition.indexes) = (definition.options, [])
        (copy.isCreated, copy.isCopied) = (true, definition.isView)
        try state.save()
    }

    private func mirrorOptions(of copy: MigrationState.Copy, _ options: Document) async throws {
        let changed = Self.modifiable.filter { copy.definition.options[$0.option] != options[$0.option] }
        guard !changed.isEmpty else { return }
        try await copy.target(in: cluster).modify(Document(changed.map { ($0.field, options[$0.option] ?? $0.absent) }))
        copy.definition.options = options
        try state.save()
    }

    /// Whether some index could not be made yet, because of documents whose changes are still to come.
    var lacksIndexes: Bool {
        state.copies.values.contains {
            $0.isCopied && $0.definition.indexes.count != wanted[$0.definition.uuid]?.indexes.count
        }
    }

    /// Unique indexes are there before the documents, since they decide where those go. The others are built after.
    func mirrorIndexes(of copy: MigrationState.Copy) async throws {
        let target = try copy.target(in: cluster)
        let indexes = (wanted[copy.definition.uuid]?.indexes ?? []).filter {
            copy.isCopied || $0["unique"]?.isTruthy == true
        }
        for index in copy.definition.indexes where !indexes.contains(index) {
            try await target.dropIndex(named: index["name"]?.stringValue ?? "")
            copy.definition.indexes.removeAll { $0 == index }
            try state.save()
        }
        for index in indexes where !copy.definition.indexes.contains(index) {
            do { try await target.createIndexes([index]) } catch let error as QueryError
                where error.code == .duplicateKey
            {
                continue
            }
            copy.definition.indexes.append(index)
            try state.save()
        }
    }

    // MARK: - Users

    /// No change stream tells of users, so this is to be called every few seconds.
    ///
    /// - Returns: whether they have changed.
    @discardableResult
    func mirrorUsers() async throws -> Bool {
        let users = try await sourceUsers()
        guard users != mirroredUsers else { return false }
        let kept = try await users.merge(into: cluster, replacing: state.userKeys)
        if mirroredUsers == nil { for key in kept.sorted() { observer.note("\(key) stays as the cluster has it") } }
        (mirroredUsers, state.userKeys) = (users, users.keys.subtracting(kept))
        try state.save()
        return true
    }

    private func sourceUsers() async throws -> UserSet {
        guard !skips.names.contains(Skips.allUsers) else { return UserSet() }
        let users: UserSet
        do { users = skips.reduced(try await UserSet(of: source.server)) } catch let error as QueryError
            where error.code == .unauthorized
        {
            throw Obstacles(all: [Obstacle(name: Skips.allUsers, reason: "reading them takes MongoDB's role backup")])
        }
        let obstacles = users == mirroredUsers ? [] : MigrationCheck.obstacles(among: users)
        guard obstacles.isEmpty else { throw Obstacles(all: obstacles) }
        return users
    }
}
