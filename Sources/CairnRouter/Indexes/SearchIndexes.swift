import CairnBSON
import CairnProtocol
import CairnQuery

/// Makes, changes and drops search indexes. They are built as other ``Indexes`` are, and a command answers when its
/// index can be searched.
struct SearchIndexes: CatalogClient {
    private static let countMax = 64

    let catalog: Catalog
    let indexes: Indexes

    static let specificationFields = [
        DeclaredField("name", .string), DeclaredField("type", .word(["search", "vectorSearch"])),
        DeclaredField("definition", .object, isRequired: true),
    ]
    static let selectorFields = [DeclaredField("name", .string), DeclaredField("id", .string)]

    /// `createSearchIndexes`. The same again is no error, and finishes what a former command began.
    func create(_ command: ClientCommand) async throws(QueryError) -> Document {
        let (namespace, rules) = try await begin(command)
        let given = try command.body.list("indexes")?.documents(of: "indexes") ?? []
        guard (1...Self.countMax).contains(given.count) else {
            throw QueryError(.badValue, "createSearchIndexes takes 1 to \(Self.countMax) indexes")
        }
        var wanted: [IndexDescriptor] = []
        for one in given {
            let (name, type) = (one["name"]?.stringValue ?? "default", one["type"]?.stringValue ?? "search")
            wanted.append(try await checked(name, type, one, command.context).underRules(collations: rules))
        }
        var (made, new) = ([IndexDescriptor](), Set<IndexID>())
        let (descriptor, _) = try await catalog.changeCollection(namespace, for: command.context) {
            (current) throws(QueryError) in
            var changed = current
            made = try wanted.map { (index) throws(QueryError) in
                try Self.existing(index, in: changed) ?? changed.add(index)
            }
            new = Set(made.map(\.id)).subtracting(current.indexes.map(\.id))
            return new.isEmpty ? nil : changed
        }
        try await store.install(descriptor, caller.step(of: command.context))
        for index in made { try await indexes.build(index, of: descriptor, namespace, new: new) }
        let created = made.map { index -> Value in
            ["id": SearchIndexListing(of: descriptor).id(of: index), "name": .text(index.searchName ?? "")]
        }
        return ["indexesCreated": .array(BSONArray(created)), "ok": 1.0]
    }

    /// `updateSearchIndex`. The former definition serves until a successor with the new one is filled.
    func update(_ command: ClientCommand) async throws(QueryError) -> Document {
        let (namespace, rules) = try await begin(command)
        guard let known = try await catalog.collection(namespace, fresh: true, command.context) else {
            throw .noCollection(namespace)
        }
        let former = try Self.selected(by: command.body, in: known)
        var successor = try await checked(former.searchName ?? "", former.traits.name, command.body, command.context)
            .underRules(collations: rules)
        let (descriptor, _) = try await catalog.changeCollection(namespace, for: command.context) {
            (current) throws(QueryError) in
            var changed = current
            let index = try Self.selected(by: command.body, in: current)
            changed.indexes.removeAll { $0.predecessor == index.id }
            successor = changed.add(successor, replacing: index)
            return changed
        }
        try await indexes.build(successor, of: descriptor, namespace, new: [successor.id])
        _ = try await catalog.changeCollection(namespace, for: command.context) { (current) throws(QueryError) in
            var changed = current
            changed.promote(successor)
            return changed == current ? nil : changed
        }
        return Reply.done
    }

    /// `dropSearchIndex`.
    func drop(_ command: ClientCommand) async throws(QueryError) -> Document {
        _ = try await catalog.changeCollection(try command.namespace(), for: command.context) {
            (current) throws(QueryError) in
            var changed = current
            let doomed = try Self.selected(by: command.body, in: current).id
            changed.indexes.removeAll { $0.predecessor ?? $0.id == doomed }
            return changed
        }
        return Reply.done
    }

    private func begin(_ command: ClientCommand) async throws(QueryError) -> (Namespace, rules: String) {
        let namespace = try command.namespace()
        try namespace.checkWritable()
        try await caller.require(.safeguards, for: "search indexes")
        return (namespace, try await store.sharedRules(command.context))
    }

    private func checked(
        _ name: String, _ type: String, _ specification: Document, _ context: CommandContext
    ) async throws(QueryError) -> IndexDescriptor {
        let definition = specification["definition"]?.asDocument ?? Document()
        guard !name.isEmpty, name.utf8.count + definition.byteCount <= IndexSpecification.bytesMax else {
            throw QueryError(
                .badValue,
                "a search index needs a name, which with its definition may have \(IndexSpecification.bytesMax) bytes")
        }
        let index = IndexDescriptor(searchName: name, type: type, definition: definition.compacted())
        try await work.offload(context) { () throws(QueryError) in
            _ = try IndexKeyExtractor(pattern: index.key, options: index.options)
        }
        return index
    }

    private static func existing(_ wanted: IndexDescriptor, in descriptor: CollectionDescriptor) throws(QueryError)
        -> IndexDescriptor?
    {
        guard let index = descriptor.searchIndexes.first(where: { $0.name.hasBytes(of: wanted.name) }) else {
            guard descriptor.searchIndexes.count >= countMax else { return nil }
            throw QueryError(
                .cannotCreateIndex, "\(descriptor.namespace) has \(countMax) search indexes, which is the limit")
        }
        guard index.searchSpecification == wanted.searchSpecification else {
            throw QueryError(
                .indexAlreadyExists,
                "\(descriptor.namespace) has another search index named '\(wanted.searchName ?? "")': "
                    + "change it with updateSearchIndex"
            )
        }
        return index
    }

    private static func selected(by command: Document, in descriptor: CollectionDescriptor) throws(QueryError)
        -> IndexDescriptor
    {
        let (name, id) = (command["name"]?.stringValue, command["id"]?.stringValue)
        guard (name == nil) != (id == nil) else { throw QueryError(.invalidOptions, "Must set either 'name' or 'id'.") }
        guard let index = SearchIndexListing(of: descriptor).indexes(name: name, id: id).first else {
            throw QueryError(.indexNotFound, "\(descriptor.namespace) has no search index '\(name ?? id ?? "")'")
        }
        return index
    }
}
