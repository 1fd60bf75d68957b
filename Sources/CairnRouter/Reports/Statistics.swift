import CairnBSON
import CairnBase
import CairnProtocol
import CairnQuery

extension Document {
    /// Has a field for each index. The name of an index may have zero bytes; that of a field cannot, and shows `\0`.
    init(byIndex fields: [(name: String, value: Value)]) {
        self.init(
            fields.map { name, value in
                (String(decoding: name.utf8.flatMap { $0 == 0 ? Array(#"\0"#.utf8) : [$0] }, as: UTF8.self), value)
            })
    }
}

/// What the groups counted of one collection, together.
struct CollectionStatistics {
    var count: Int64 = 0
    /// Bytes of the documents.
    var size: Int64 = 0
    var storageSize: Int64 = 0
    var indexSize: Int64 = 0
    var indexSizes: [(name: String, size: Int64)]
    var groups: [(group: GroupID, count: Int64, size: Int64)] = []
    /// The limits of a capped collection; nil for any other.
    var capped: CappedLimits?
    /// See ``CollectionDescriptor/order``.
    var order = "insertion"

    /// The fields of `collStats`.
    func append(to builder: inout DocumentBuilder, scale: Int64) {
        builder.append("sharded", .bool(groups.count > 1))
        builder.append("size", Reply.number(size / scale))
        builder.append("count", Reply.number(count))
        if count > 0 { builder.append("avgObjSize", Reply.number(size / count)) }
        builder.append("storageSize", Reply.number(storageSize / scale))
        builder.append("order", order)
        builder.append("capped", .bool(capped != nil))
        if let capped {
            builder.append("maxSize", Reply.number(capped.bytes / scale))
            builder.append("max", Reply.number(capped.documents ?? 0))
        }
        builder.append("nindexes", .int32(Int32(indexSizes.count)))
        builder.append("totalIndexSize", Reply.number(indexSize / scale))
        builder.append("totalSize", Reply.number((storageSize + indexSize) / scale))
        builder.append(
            "indexSizes",
            .document(Document(byIndex: indexSizes.map { ($0.name, Reply.number($0.size / scale)) })))
        builder.append("scaleFactor", Reply.number(scale))
        let shards = groups.map { part -> (String, Value) in
            ("\(part.group)", ["count": Reply.number(part.count), "size": Reply.number(part.size / scale)])
        }
        builder.append("shards", .document(Document(shards)))
    }
}

extension Reports {
    /// Asks every owner; nil when there is no such collection.
    func statistics(of namespace: Namespace, _ context: CommandContext) async throws(QueryError)
        -> CollectionStatistics?
    {
        guard let (descriptor, parts) = try await counted(namespace, context) else { return nil }
        return Self.sum(of: parts, descriptor)
    }

    private typealias Part = (group: GroupID, reply: GroupReply)

    private func counted(
        _ namespace: Namespace, _ context: CommandContext
    ) async throws(QueryError) -> (CollectionDescriptor, [Part])? {
        guard let (descriptor, replies) = try await catalog.askAllOwners(namespace, .statistics, context) else {
            return nil
        }
        return (descriptor, zip(descriptor.groups, replies).map { ($0, $1) })
    }

    private static func sum(of parts: [Part], _ descriptor: CollectionDescriptor) -> CollectionStatistics {
        var statistics = CollectionStatistics(indexSizes: [(descriptor.idIndexName, 0)])
        (statistics.capped, statistics.order) = (descriptor.cappedLimits, descriptor.order)
        for (group, reply) in parts {
            let part = SizesReply(reply.body)
            statistics.count += part.count
            statistics.size += part.size
            statistics.storageSize += part.storageSize
            statistics.groups.append((group, part.count, part.size))
            for (name, size) in part.indexSizes {
                statistics.indexSize += size
                if let position = statistics.indexSizes.firstIndex(where: { $0.name.hasBytes(of: name) }) {
                    statistics.indexSizes[position].size += size
                } else {
                    statistics.indexSizes.append((name, size))
                }
            }
        }
        return statistics
    }

    /// `collStats`.
    func collectionStatistics(_ command: ClientCommand) async throws(QueryError) -> Document {
        let namespace = try command.namespace()
        let scale = max(1, try command.body.integer("scale") ?? 1)
        let found = try await statistics(of: namespace, command.context)
        var builder = DocumentBuilder()
        builder.append("ns", .text(namespace.description))
        (found ?? CollectionStatistics(indexSizes: [])).append(to: &builder, scale: scale)
        builder.append("ok", .double(1))
        return builder.finish()
    }

    /// What `$collStats` gives: one document for each group, as for each shard.
    func statisticsDocuments(
        of namespace: Namespace, storageScale scale: Int64?, count: Bool, latency: PipelineReport.Latency?,
        _ context: CommandContext
    ) async throws(QueryError) -> [Document] {
        var found = [CollectionStatistics(indexSizes: [])]
        if let (descriptor, parts) = try await counted(namespace, context) {
            found = parts.map { Self.sum(of: [$0], descriptor) }
        } else if count {
            throw QueryError(.namespaceNotFound, "Collection [\(namespace)] not found.")
        }
        var documents: [Document] = []
        for statistics in found {
            var document: Document = ["ns": .text(namespace.description)]
            if let group = statistics.groups.first?.group {
                document.append("shard", Self.shard(group))
                document.append("host", host(caller.leader(of: group)))
            }
            document.append("localTime", .date(milliseconds: clock.wallMilliseconds))
            if let latency {
                guard let node else {
                    throw QueryError(.notImplemented, "'latencyStats' are those of a node: ask one through a driver")
                }
                // The node times commands, not groups. All are under the first group, so that sums come out right.
                let times = await node.latencies(of: documents.isEmpty ? namespace.description : "", latency)
                document.append("latencyStats", .document(times))
            }
            if let scale {
                var storage = DocumentBuilder()
                statistics.append(to: &storage, scale: scale)
                document.append("storageStats", .document(storage.finish()))
            }
            if count { document.append("count", Reply.number(statistics.count)) }
            documents.append(document)
        }
        return documents
    }

    /// `dbStats`.
    func databaseStatistics(_ command: ClientCommand) async throws(QueryError) -> Document {
        try Namespace.check(database: command.database)
        let scale = max(1, try command.body.integer("scale") ?? 1)
        var total = CollectionStatistics(indexSizes: [])
        var collections = 0
        var indexes = 0
        var views = 0
        var sliceBegan = clock.nanoseconds
        for entry in try await store.entries(CatalogSelection(database: command.database), command.context)
        where entry.isClients {
            if entry.descriptor.isView {
                views += 1
                continue
            }
            let namespace = Namespace(entry.descriptor)
            try await work.yield(since: &sliceBegan)
            guard let part = try await statistics(of: namespace, command.context) else { continue }
            collections += 1
            indexes += entry.descriptor.listedIndexCount
            total.count += part.count
            total.size += part.size
            total.storageSize += part.storageSize
            total.indexSize += part.indexSize
        }
        var reply: Document = [
            "db": .text(command.database), "collections": .int32(Int32(collections)),
            "views": .int32(Int32(views)),
            "objects": Reply.number(total.count),
            "avgObjSize": .double(total.count == 0 ? 0 : Double(total.size) / Double(total.count)),
            "dataSize": .double(Double(total.size) / Double(scale)),
            "storageSize": .double(Double(total.storageSize) / Double(scale)), "indexes": .int32(Int32(indexes)),
            "indexSize": .double(Double(total.indexSize) / Double(scale)),
            "totalSize": .double(Double(total.storageSize + total.indexSize) / Double(scale)),
            "scaleFactor": Reply.number(scale),
        ]
        if let (used, total) = node?.diskUsage {
            reply.append("fsUsedSize", .double(Double(used) / Double(scale)))
            reply.append("fsTotalSize", .double(Double(total) / Double(scale)))
        }
        return reply.appending("ok", 1.0)
    }
}
