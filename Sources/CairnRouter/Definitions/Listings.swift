import CairnBSON
import CairnProtocol
import CairnQuery
import CairnSecurity

/// The commands that list databases, collections and indexes.
package struct Listings: CatalogClient {
    let catalog: Catalog
    let cursors: Cursors
    let reports: Reports
    let virtual: VirtualCollections

    private static let idIndex: Document = ["v": 2, "key": ["_id": 1], "name": "_id_"]

    /// The full names of all collections and views.
    package func collectionNames(patience: UInt64) async throws(QueryError) -> Set<String> {
        let entries = try await store.entries(
            CatalogSelection(), CommandContext(deadline: clock.nanoseconds + patience))
        return try await work.offloadIfMany(entries.count) {
            Set(entries.filter(\.isClients).map(\.descriptor.namespace))
        }
    }

    /// `listIndexes`.
    func listIndexes(_ command: ClientCommand) async throws(QueryError) -> Document {
        let (namespace, isWrapped) = (try command.namespace(), command.body.flag("includeIndexBuildInfo") == true)
        guard !isWrapped || command.body.flag("includeBuildUUIDs") != true else {
            throw QueryError(.invalidOptions, "includeBuildUUIDs and includeIndexBuildInfo cannot both be true")
        }
        var documents = [Self.idIndex]
        if let descriptor = try await catalog.collection(namespace, fresh: true, command.context) {
            // MongoDB's time series have no index on `_id`, and would be given one by a dump that lists it.
            documents =
                (descriptor.isTimeSeries ? [] : [descriptor.idIndex]) + descriptor.clientIndexes.map(\.specification)
        } else if try await !virtual.directoryCollections(for: command).contains(namespace.collection) {
            throw .noCollection(namespace)
        }
        if isWrapped { documents = documents.map { ["spec": .document($0)] } }
        return try await cursors.reply(listing: documents, namespace: namespace.description, to: command)
    }

    /// `listSearchIndexes`, for which drivers use the stage.
    func listSearchIndexes(_ command: ClientCommand) async throws(QueryError) -> Document {
        let (namespace, body) = (try command.namespace(), command.body)
        let documents = try await reports.documents(
            of: .searchIndexes(name: body["name"]?.stringValue, id: body["id"]?.stringValue), on: namespace,
            command.context)
        return try await cursors.reply(listing: documents, namespace: namespace.description, to: command)
    }

    /// `listCollections`.
    func listCollections(_ command: ClientCommand) async throws(QueryError) -> Document {
        try Namespace.check(database: command.database)
        let filter = try command.body.nested("filter") ?? Document()
        let namesOnly = command.body.flag("nameOnly") ?? false
        let entries = try await entries(in: command.database, for: filter, namesOnly: namesOnly, command.context)
        // Who may not list them is told the names of those that it may use.
        let database = BSONString(command.database)
        let limit = command.account.flatMap { $0.rights.allow([.listCollections], on: database) ? nil : $0.rights }
        let bytes = entries.reduce(0) { $0 + $1.descriptor.options.byteCount }
        let ofDirectory = try await virtual.directoryCollections(for: command).map { name -> Document in
            [
                "name": .text(name), "type": "collection", "options": [:], "info": ["readOnly": true],
                "idIndex": .document(Self.idIndex),
            ]
        }
        let isForDump = command.isForDump
        let listed = try await work.offloadIfMany(entries.count, copying: bytes, command.context) {
            guard let limit else { return Self.listing(of: entries, isForDump: isForDump) + ofDirectory }
            let usable = entries.filter { limit.touch(database, BSONString($0.descriptor.name)) }
            return (Self.listing(of: usable) + ofDirectory).map(Self.nameAndType)
        }
        let matched = try await work.matching(filter, among: listed, command.context)
        let documents =
            namesOnly
            ? try await work.offloadIfMany(matched.count, command.context) { matched.map(Self.nameAndType) } : matched
        return try await cursors.reply(
            listing: documents, namespace: "\(command.database).$cmd.listCollections", to: command)
    }

    /// No more of the catalog than `listCollections` needs. Programs ask for one name, or for all, much more often than
    /// for all definitions.
    private func entries(
        in database: String, for filter: Document, namesOnly: Bool, _ context: CommandContext
    ) async throws(QueryError) -> [CatalogEntry] {
        let isShort = filter.byteCount <= options.argumentBytesAtOnce
        if isShort, case .string(let name)? = filter["name"] {
            return try await store.entry(Namespace(trusted: database, name.string), context).map { [$0] } ?? []
        }
        let isOutline = namesOnly && isShort && filter.allSatisfy { $0.name == "name" || $0.name == "type" }
        return try await store.entries(CatalogSelection(database: database, isOutline: isOutline), context)
    }

    private static func nameAndType(of listed: Document) -> Document {
        ["name": listed["name"] ?? .null, "type": listed["type"] ?? .null]
    }

    /// - Parameter isForDump: leaves out `placement`, the one option that MongoDB would refuse.
    private static func listing(of entries: [CatalogEntry], isForDump: Bool = false) -> [Document] {
        var documents: [Document] = []
        for entry in entries.sorted(by: { $0.descriptor.name < $1.descriptor.name }) where entry.isClients {
            let descriptor = entry.descriptor
            let type: Value = descriptor.isView ? "view" : descriptor.isTimeSeries ? "timeseries" : "collection"
            var whole: Document = [
                "name": .text(descriptor.name), "type": type,
                "options": .document(isForDump ? descriptor.options.removing("placement") : descriptor.options),
                "info": ["readOnly": .bool(descriptor.isView)],
            ]
            if type == "collection" {
                whole.set("info", ["readOnly": false, "uuid": .binary(Binary(descriptor.uuid, subtype: .uuid))])
                if descriptor.options["clusteredIndex"] == nil { whole.set("idIndex", .document(descriptor.idIndex)) }
            }
            documents.append(whole)
        }
        return documents
    }

    /// `listDatabases`. Sizes are those of the documents, and are only counted when they are asked for.
    func listDatabases(_ command: ClientCommand) async throws(QueryError) -> Document {
        let namesOnly = command.body.flag("nameOnly") ?? false
        let filter = try command.body.nested("filter") ?? Document()
        // These are there without a collection of a client's.
        var collections: [BSONString: [CollectionDescriptor]] = ["admin": [], "config": []]
        for entry in try await store.entries(CatalogSelection(), command.context) where entry.isClients {
            collections[BSONString(entry.descriptor.database), default: []].append(entry.descriptor)
        }
        var databases: [Document] = []
        var total: Int64 = 0
        var sliceBegan = clock.nanoseconds
        let limit = command.account.map(\.rights).flatMap {
            $0.allow(onCluster: [.listDatabases]) && !command.body.says("authorizedDatabases") ? nil : $0
        }
        for name in collections.keys.sorted() where limit?.touch(name) ?? true {
            var document: Document = ["name": .string(name)]
            if !namesOnly {
                var size: Int64 = 0
                for descriptor in collections[name]! where !descriptor.isView {
                    let namespace = Namespace(descriptor)
                    try await work.yield(since: &sliceBegan)
                    size += try await reports.statistics(of: namespace, command.context)?.size ?? 0
                }
                document.set("sizeOnDisk", .int64(size))
                document.set("empty", .bool(false))
                total += size
            }
            databases.append(document)
        }
        let matched = try await work.matching(filter, among: databases, command.context)
        var reply: Document = ["databases": .array(BSONArray(matched.map(Value.document)))]
        if !namesOnly {
            reply.set("totalSize", .int64(total))
            reply.set("totalSizeMb", .int64(total >> 20))
        }
        reply.set("ok", .double(1))
        return reply
    }
}
