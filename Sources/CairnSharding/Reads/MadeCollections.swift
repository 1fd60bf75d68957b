import CairnBSON
import CairnQuery
import CairnSecurity

/// Collections that clients can read like any other and nobody can write: their documents are made when they are asked
/// for, from the catalog, the layout, or what the node knows.
///
/// - `config.shards`, `config.databases`, `config.collections`, `config.chunks`, `config.mongos`, `config.version`:
///   the cluster in the shape of MongoDB's catalog. A data group takes a shard's place.
/// - `system.profile` of every database: what the profiler of this node wrote down.
/// - `admin.system.users`, `admin.system.roles`, `admin.system.version`: the directory, as MongoDB stores it.
/// - `config.system.sessions`: the sessions of this node.
extension Router {
    static let systemProfile = "system.profile"

    static func showsUsers(_ namespace: Namespace) -> Bool {
        namespace.database == "admin" && ["system.users", "system.roles"].contains(namespace.collection)
    }

    /// Refuses the collections in which MongoDB keeps what Cairn has in another form. To find them empty would tell a
    /// client that nothing has happened.
    ///
    /// - Throws: code 115.
    static func refuseAbsent(_ namespace: Namespace) throws(QueryError) {
        let instead: String
        switch (namespace.database, namespace.collection) {
        case ("local", "oplog.rs"), ("config", "system.preimages"):
            instead = "follow changes with a change stream (watch, or $changeStream)"
        case ("local", "system.replset"): instead = "config.shards has the groups and their nodes"
        case ("local", "startup_log"): instead = "getLog has the node's log"
        case ("admin", "system.keys"): instead = "it does not sign cluster times"
        case ("config", "transactions"): instead = "$currentOp lists the open transactions"
        default: return
        }
        throw QueryError(.commandNotSupported, "Cairn has no \(namespace): \(instead)")
    }

    /// The documents of such a collection; nil when it is a collection like others.
    func madeDocuments(of namespace: Namespace, _ context: CommandContext) async throws(QueryError) -> [Document]? {
        if namespace.collection == Router.systemProfile { return reports?.profile(of: namespace.database) }
        try Router.refuseAbsent(namespace)
        if Router.showsUsers(namespace) {
            let kind: Name.Kind = namespace.collection == "system.users" ? .user : .role
            let directory = try await read(
                Directory(), patience: options.commandNanoseconds, deadline: context.deadline
            ).0
            return try await apart(context) { () throws(QueryError) in try DirectoryQuery.stored(kind, in: directory) }
        }
        if namespace.database == "admin", namespace.collection == "system.version" {
            return [
                ["_id": "featureCompatibilityVersion", "version": "8.0"], ["_id": "authSchema", "currentVersion": 5],
            ]
        }
        guard namespace.database == "config" else { return nil }
        switch namespace.collection {
        case "system.sessions": return await reports?.sessions()
        case "version": return [["_id": 1, "clusterId": reports.map { .objectID($0.clusterID) } ?? .null]]
        case "chunks":
            let entries = try await clientsEntries(context)
            return try await apartIfMany(entries.count, context) {
                entries.filter { !$0.descriptor.isView }.flatMap { Router.chunkDocuments(of: $0.descriptor) }
            }
        case "mongos":
            let now = Value.date(milliseconds: clock.wallMilliseconds)
            return layout.nodes.filter { $0.state != .lost && !$0.isAwaited }.map { node in
                ["_id": .text(node.clientAddress), "ping": now, "waiting": true, "mongoVersion": "8.0.0"]
            }
        case "shards":
            return layout.groups.filter { $0.id != .meta }.map { group in
                let hosts = group.voters.compactMap { layout.node($0)?.clientAddress }.joined(separator: ",")
                let name = "g\(group.id.rawValue)"
                return [
                    "_id": .string(BSONString(name)), "host": .string(BSONString("\(name)/\(hosts)")),
                    "state": .int32(1),
                    "topologyTime": .timestamp(Timestamp(rawValue: layout.version)),
                ]
            }
        case "collections":
            return await clock.compactMapInTurns(try await clientsEntries(context)) { entry -> Document in
                let descriptor = entry.descriptor
                return [
                    "_id": .string(BSONString(descriptor.namespace)),
                    "lastmodEpoch": .int64(Int64(bitPattern: descriptor.epoch)),
                    "lastmod": .date(milliseconds: entry.since),
                    "uuid": .binary(Binary(descriptor.uuid, subtype: .uuid)),
                    "key": ["_id": descriptor.groups.count == 1 ? 1 : "hashed"],
                    "unique": false, "dropped": false, "unsplittable": .bool(descriptor.groups.count == 1),
                ]
            }
        case "databases":
            var primaries: [String: GroupID] = [:]
            for entry in try await clientsEntries(context) {
                let group = entry.descriptor.groups.first ?? GroupID(1)
                primaries[entry.descriptor.database] = min(primaries[entry.descriptor.database] ?? group, group)
            }
            return primaries.sorted { $0.key < $1.key }.map { name, group in
                [
                    "_id": .string(BSONString(name)), "primary": .string(BSONString("\(group)")), "partitioned": true,
                ]
            }
        default: return nil
        }
    }

    /// The bounds of a chunk are slots.
    private static func chunkDocuments(of descriptor: CollectionDescriptor) -> [Document] {
        descriptor.chunks.map { chunk in
            let lower: Value = chunk.slots.lower == 0 ? .minKey : .int64(Int64(chunk.slots.lower))
            let upper: Value = chunk.slots.upper == HashSlot.count ? .maxKey : .int64(Int64(chunk.slots.upper))
            return [
                "_id": .text("\(descriptor.namespace)-\(chunk.slots.lower)"),
                "uuid": .binary(Binary(descriptor.uuid, subtype: .uuid)), "min": ["_id": lower], "max": ["_id": upper],
                "shard": .text("\(chunk.group)"), "lastmod": .timestamp(Timestamp(rawValue: descriptor.epoch << 32)),
            ]
        }
    }

    /// The full names of all collections and views.
    package func collectionNames(patience: UInt64) async throws(QueryError) -> Set<String> {
        let entries = try await catalogEntries(
            CatalogSelection(), CommandContext(deadline: clock.nanoseconds + patience))
        return try await apartIfMany(entries.count) { Set(entries.filter(\.isClients).map(\.descriptor.namespace)) }
    }

    private func clientsEntries(_ context: CommandContext) async throws(QueryError) -> [CatalogEntry] {
        let entries = try await catalogEntries(CatalogSelection(), context)
        return try await apartIfMany(entries.count, context) {
            entries.filter(\.isClients).sorted { $0.descriptor.namespace < $1.descriptor.namespace }
        }
    }

    func find(
        _ command: ClientCommand, in documents: [Document], of namespace: Namespace
    ) async throws(QueryError) -> Document {
        var query = try FindArguments(command.body)
        query.variables = try await variables(of: command)
        let collation = try query.collation.flatMap { (given) throws(QueryError) in try Collation.parse(given) }
        let now = clock.wallMilliseconds
        let found = try await hereOrApart(reading: command.body.byteCount, command.context) {
            [query] () throws(QueryError) in
            try Router.page(of: documents, for: query, query.environment(collation, nowMilliseconds: now))
        }
        return try await firstReply(
            try cursor(over: found, namespace: namespace.description), batchSize: firstBatchSize(query.batchSize),
            isSingleBatch: query.isSingleBatch, command.context)
    }

    /// Filters, sorts, skips, limits and projects.
    private static func page(
        of documents: [Document], for query: FindArguments, _ environment: QueryContext
    ) throws(QueryError) -> [Document] {
        let filter = try Filter(parsing: query.filter, context: environment)
        var found: [Document] = []
        for document in documents where try filter.matches(document) { found.append(document) }
        if let order = try query.sortSpecification(environment.collation) {
            var keyed: [(key: [UInt8], document: Document)] = []
            for document in found { keyed.append((try order.sortKey(of: document), document)) }
            keyed.sort { $0.key.lexicographicallyPrecedes($1.key) }
            found = keyed.map(\.document)
        } else if query.sort?["$natural"]?.numericDouble == -1 {
            found.reverse()
        }
        found.removeFirst(min(found.count, Int(clamping: query.skip)))
        if query.limit > 0 { found = Array(found.prefix(Int(clamping: query.limit))) }
        if let projection = try query.parsedProjection(in: environment) {
            for index in found.indices { found[index] = try projection.apply(found[index]) }
        }
        return found
    }

    func count(_ command: ClientCommand, in documents: [Document]) async throws(QueryError) -> Document {
        let collation = try command.body.givenCollation().flatMap { (given) throws(QueryError) in
            try Collation.parse(given)
        }
        let filter = try command.body.nested("query") ?? Document()
        let found = try await matching(filter, collation, among: documents, command.context)
        var count = max(0, Int64(found.count) - (try command.body.count("skip") ?? 0))
        if let limit = try command.body.integer("limit"), limit != 0 {
            count = min(count, Int64(clamping: limit.magnitude))
        }
        return ["n": Router.number(count), "ok": 1.0]
    }

    func distinct(
        _ key: String, _ command: ClientCommand, in documents: [Document]
    ) async throws(QueryError) -> Document {
        let collation = try command.body.givenCollation().flatMap { (given) throws(QueryError) in
            try Collation.parse(given)
        }
        let filter = try command.body.nested("query") ?? Document()
        let found = try await matching(filter, collation, among: documents, command.context)
        let values = try await values(at: key, in: found, collation, command.context)
        return try await distinctReply(of: [values], collation, command.context)
    }
}
