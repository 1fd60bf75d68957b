import CairnSecurity
import CairnBSON
import CairnQuery

/// Commands about collections and databases. A database exists while it has a collection.
extension Router {
    /// Options that change nothing in Cairn, or whose absence a client cannot tell from their presence.
    static let ignoredOptions: Set<String> = [
        "create", "$db", "lsid", "$clusterTime", "writeConcern", "autoIndexId", "storageEngine", "maxTimeMS",
        "indexOptionDefaults", "$readPreference", "readConcern", "txnNumber", "apiVersion", "apiStrict",
        "apiDeprecationErrors", "idIndex", "flags", "autocommit", "startTransaction",
    ]

    /// `create`. `placement: "single"` keeps the collection in one group.
    func create(_ command: ClientCommand) async throws(QueryError) -> Document {
        let namespace = try namespace(of: command)
        try refuseCatalogWrite(namespace)
        if namespace.collection.isBelow("system") {
            throw QueryError(.invalidNamespace, "Invalid system namespace: \(namespace)")
        }
        if command.body["viewOn"] != nil { return try await createView(namespace, command) }
        let options = try await hereOrApart(reading: command.body.byteCount, command.context) { () throws(QueryError) in
            try CollectionOptions(creating: command.body)
        }
        while true {
            if let existing = try await catalogued(namespace, fresh: true, command.context) {
                // The same again is no error, as in MongoDB 7, except in a transaction.
                guard existing.options == options.document, command.context.transaction == nil else {
                    throw QueryError(.namespaceExists, "Collection \(namespace) already exists.")
                }
                return Router.done
            }
            if try await createCollection(
                namespace, options: options.document, placement: options.placement, command.context) != nil
            {
                return Router.done
            }
        }
    }

    /// `drop`. On return every group has deleted the collection's documents and refuses its number for good.
    func drop(_ command: ClientCommand) async throws(QueryError) -> Document {
        let namespace = try namespace(of: command)
        if namespace.collection == Router.systemProfile, let reports {
            guard try reports.dropProfile(of: command.database) else { return Router.done }
            return ["nIndexesWas": 1, "ns": .text(namespace.description), "ok": 1.0]
        }
        try refuseCatalogWrite(namespace)
        guard let dropped = try await dropCollection(namespace, command.context) else { return Router.done }
        if dropped.isView { return ["ns": .string(BSONString(namespace.description)), "ok": 1.0] }
        return [
            "nIndexesWas": .int32(Int32(dropped.clientIndexes.count + 1)),
            "ns": .string(BSONString(namespace.description)),
            "ok": 1.0,
        ]
    }

    /// `dropDatabase`: all its collections, a few at a time. Each round has a command's time.
    func dropDatabase(_ command: ClientCommand) async throws(QueryError) -> Document {
        try Namespace.check(database: command.database)
        try refuseCatalogWrite(Namespace(trusted: command.database, ""))
        var left = try await catalogEntries(CatalogSelection(database: command.database), command.context)[...]
        if left.isEmpty { return Router.done }
        while !left.isEmpty {
            let round = left.prefix(Router.droppedAtOnce)
            left.removeFirst(round.count)
            let context = step(of: command.context)
            let isPlain = { (entry: CatalogEntry) in entry.state == .ready && !entry.descriptor.isView }
            let changed = try await drop(round.filter(isPlain).map(\.descriptor), in: .ready, context)
            for other in changed + round.filter({ !isPlain($0) }).map(\.descriptor) {
                _ = try await dropCollection(Namespace(trusted: other.database, other.name), context)
            }
        }
        let origin = Change.Origin(Namespace(trusted: command.database, ""), uuid: nil)
        try await announce(.dropDatabase, of: origin, for: command.context)
        return ["dropped": .string(BSONString(command.database)), "ok": 1.0]
    }

    /// Each is a request to every group.
    private static let droppedAtOnce = 16

    /// `renameCollection`, over databases too: the documents stay where they are, under the same number.
    func renameCollection(_ command: ClientCommand) async throws(QueryError) -> Document {
        guard let fromName = try command.body.string(command.name), let toName = try command.body.string("to") else {
            throw QueryError(.missingRequiredField, "BSON field 'renameCollection.to' is missing but a required field")
        }
        let from = try command.reach(Namespace(parsing: fromName))
        let to = try command.reach(Namespace(parsing: toName))
        try refuseCatalogWrite(from)
        try refuseCatalogWrite(to)
        guard from != to else {
            throw QueryError(.illegalOperation, "Can't rename a collection to itself")
        }
        for namespace in [from, to] where namespace.collection.isBelow("system") {
            throw QueryError(
                .illegalOperation, "error with namespace \(namespace): system collections keep their names")
        }
        let context = command.context
        guard let source = try await catalogued(from, fresh: true, context) else {
            throw QueryError(.namespaceNotFound, "Source collection \(from) does not exist")
        }
        if source.isView { throw QueryError(.commandNotSupportedOnView, "cannot rename view: \(from)") }
        if let target = try await catalogued(to, fresh: true, context) {
            if target.isView {
                throw QueryError(.namespaceExists, "a view already exists with that name: \(to)")
            }
            guard command.body.flag("dropTarget") == true else {
                throw QueryError(.namespaceExists, "target namespace exists")
            }
            try await replaceCollection(from, over: to, for: context)
            return Router.done
        }
        return try await repeatingWhileStale(context.unhurried) { (_) async throws(QueryError) in
            guard let current = try await changeable(from, for: command.context) else {
                throw QueryError(.namespaceNotFound, "Source collection \(from) does not exist")
            }
            let context = step(of: command.context)
            var renamed = current
            renamed.database = to.database
            renamed.name = to.collection
            renamed.epoch += 1
            renamed.readableSince = max(current.readableSince, try await renamingVersion(of: [current], context))
            let entry = CatalogEntry(renamed, since: clock.wallMilliseconds)
            try await noteHomes(of: [current], context)
            let isRenamed = try await entering(database: to.database, context) { () async throws(QueryError) in
                try await replaceCatalogEntry(entry, ifEpoch: current.epoch, context)
            }
            if isRenamed {
                try await finishRename(renamed, from: from, to: to, context)
                return Router.done
            }
            guard try await collection(to, fresh: true, context) == nil else {
                throw QueryError(.namespaceExists, "target namespace exists")
            }
            throw .stale
        }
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
        let listed = try await apartIfMany(entries.count, copying: bytes, command.context) {
            guard let limit else { return Router.listing(of: entries) }
            let usable = entries.filter { limit.touch(database, BSONString($0.descriptor.name)) }
            return Router.listing(of: usable).map(Router.nameAndType)
        }
        let matched = try await matching(filter, among: listed, command.context)
        let documents =
            namesOnly
            ? try await apartIfMany(matched.count, command.context) { matched.map(Router.nameAndType) } : matched
        let size = try command.body.nested("cursor")?.count("batchSize")
        return try await firstReply(
            try cursor(over: documents, namespace: "\(command.database).$cmd.listCollections"),
            batchSize: size.map { Int(clamping: $0) } ?? .max, isSingleBatch: false, command.context)
    }

    /// No more of the catalog than `listCollections` needs. Programs ask for one name, or for all, much more often than
    /// for all definitions.
    private func entries(
        in database: String, for filter: Document, namesOnly: Bool, _ context: CommandContext
    ) async throws(QueryError) -> [CatalogEntry] {
        let isShort = filter.byteCount <= options.argumentBytesAtOnce
        if isShort, case .string(let name)? = filter["name"] {
            return try await catalogEntry(Namespace(trusted: database, name.string), context).map { [$0] } ?? []
        }
        let isOutline = namesOnly && isShort && filter.allSatisfy { $0.name == "name" || $0.name == "type" }
        return try await catalogEntries(CatalogSelection(database: database, isOutline: isOutline), context)
    }

    private static func nameAndType(of listed: Document) -> Document {
        ["name": listed["name"] ?? .null, "type": listed["type"] ?? .null]
    }

    private static func listing(of entries: [CatalogEntry]) -> [Document] {
        var documents: [Document] = []
        for entry in entries.sorted(by: { $0.descriptor.name < $1.descriptor.name }) where entry.isClients {
            let descriptor = entry.descriptor
            let type: Value = descriptor.isView ? "view" : "collection"
            var whole: Document = [
                "name": .string(BSONString(descriptor.name)), "type": type,
                "options": .document(descriptor.options), "info": ["readOnly": true],
            ]
            if !descriptor.isView {
                whole.set("info", ["readOnly": false, "uuid": .binary(Binary(descriptor.uuid, subtype: .uuid))])
                if descriptor.options["clusteredIndex"] == nil {
                    whole.set("idIndex", .document(Router.idIndex(of: descriptor)))
                }
            }
            documents.append(whole)
        }
        return documents
    }

    /// The index that every collection has, as `listIndexes` shows it.
    static func idIndex(of descriptor: CollectionDescriptor) -> Document {
        guard var index = descriptor.options["clusteredIndex"]?.asDocument else {
            let plain: Document = ["v": 2, "key": ["_id": 1], "name": "_id_"]
            return descriptor.idCollation.map { plain.appending("collation", .document($0)) } ?? plain
        }
        index.set("clustered", true)
        if let seconds = descriptor.options["expireAfterSeconds"] { index.set("expireAfterSeconds", seconds) }
        return index
    }

    /// `listDatabases`. Sizes are those of the documents, and are only counted when they are asked for.
    func listDatabases(_ command: ClientCommand) async throws(QueryError) -> Document {
        let namesOnly = command.body.flag("nameOnly") ?? false
        let filter = try command.body.nested("filter") ?? Document()
        // These are there without a collection of a client's.
        var collections: [BSONString: [CollectionDescriptor]] = ["admin": [], "config": []]
        for entry in try await catalogEntries(CatalogSelection(), command.context) where entry.isClients {
            collections[BSONString(entry.descriptor.database), default: []].append(entry.descriptor)
        }
        var databases: [Document] = []
        var total: Int64 = 0
        var turnBegan = clock.nanoseconds
        let limit = command.account.map(\.rights).flatMap {
            $0.allow(onCluster: [.listDatabases]) && !command.body.says("authorizedDatabases") ? nil : $0
        }
        for name in collections.keys.sorted() where limit?.touch(name) ?? true {
            var document: Document = ["name": .string(name)]
            if !namesOnly {
                var size: Int64 = 0
                for descriptor in collections[name]! where !descriptor.isView {
                    let namespace = Namespace(trusted: descriptor.database, descriptor.name)
                    try await makeWay(since: &turnBegan)
                    size += try await statistics(of: namespace, command.context)?.size ?? 0
                }
                document.set("sizeOnDisk", .int64(size))
                document.set("empty", .bool(false))
                total += size
            }
            databases.append(document)
        }
        let matched = try await matching(filter, among: databases, command.context)
        var reply: Document = ["databases": .array(BSONArray(matched.map(Value.document)))]
        if !namesOnly {
            reply.set("totalSize", .int64(total))
            reply.set("totalSizeMb", .int64(total >> 20))
        }
        reply.set("ok", .double(1))
        return reply
    }
}
