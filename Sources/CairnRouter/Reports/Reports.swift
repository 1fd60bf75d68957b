import CairnBSON
import CairnBase
import CairnProtocol
import CairnQuery
import CairnSecurity

/// Answers the commands and stages that are about something else than a collection's documents: sizes, indexes' uses,
/// plans, sessions and operations.
package final class Reports: CatalogClient {
    let catalog: Catalog
    /// The node that the router serves, if it serves one.
    package weak var node: (any NodeReports)?

    init(_ catalog: Catalog) { self.catalog = catalog }

    /// The documents of a reporting stage in a collection's pipeline.
    func documents(
        of report: PipelineReport, on namespace: Namespace, _ context: CommandContext
    ) async throws(QueryError) -> [Document] {
        switch report {
        case .collectionStatistics(let scale, let count, let latency):
            return try await statisticsDocuments(
                of: namespace, storageScale: scale, count: count, latency: latency, context)
        case .indexStatistics: return try await indexUses(of: namespace, context)
        case .searchIndexes(let name, let id):
            guard let descriptor = try await catalog.collection(namespace, fresh: true, context) else { return [] }
            let uses = try await statistics(of: descriptor, about: .indexUses, context).flatMap {
                IndexUsesReply($0.body).uses
            }
            let unfinished = Set(uses.filter { !$0.isReady }.map { BSONString($0.name) })
            return SearchIndexListing(of: descriptor).documents(name: name, id: id, unfinished: unfinished)
        case .planCacheStatistics: return try await rememberedPlans(of: namespace, context)
        case .sessions(isLocal: false, let ofAllUsers):
            guard namespace.description == "config.system.sessions" else {
                throw QueryError(.invalidNamespace, "$listSessions may only be run against config.system.sessions")
            }
            return Self.shown(await node?.sessions(), ofAllUsers, context)
        case .sessions:
            throw QueryError(
                .invalidNamespace,
                "$listLocalSessions must be run against the database with {aggregate: 1}, not a collection")
        case .currentOperations: throw Self.notOnAdmin
        }
    }

    /// The documents of a reporting stage in the pipeline of a database: `{aggregate: 1}`.
    func documents(of report: PipelineReport, inDatabase database: String, _ context: CommandContext)
        async throws(QueryError) -> [Document]
    {
        switch report {
        case .collectionStatistics, .indexStatistics, .searchIndexes, .planCacheStatistics,
            .sessions(isLocal: false, _):
            throw QueryError(
                .invalidNamespace, "{aggregate: 1} is not valid for '\(report.stageName)'; a collection is required.")
        case .sessions(_, let ofAllUsers): return Self.shown(await node?.sessions(), ofAllUsers, context)
        case .currentOperations(let idleConnections, let idleCursors, let ofAllUsers):
            guard database == "admin" else { throw Self.notOnAdmin }
            let all = await node?.currentOperations(idleConnections: idleConnections, idleCursors: idleCursors)
            return Self.shown(all, ofAllUsers, context)
        }
    }

    private static let notOnAdmin = QueryError(
        .invalidNamespace, "$currentOp must be run against the 'admin' database with {aggregate: 1}")

    /// A user is shown its own operations and sessions, unless it has asked for all.
    private static func shown(_ all: [Document]?, _ ofAllUsers: Bool, _ context: CommandContext) -> [Document] {
        guard !ofAllUsers, let own = context.account.map({ [$0.name].value(.user) }) else { return all ?? [] }
        return (all ?? []).filter { $0["effectiveUsers"] == own }
    }

    /// `$indexStats`: for each index and group how often its replicas went by the index, with the name of the one that
    /// leads.
    private func indexUses(of namespace: Namespace, _ context: CommandContext) async throws(QueryError) -> [Document] {
        guard let descriptor = try await catalog.collection(namespace, fresh: true, context) else { return [] }
        var specifications: [BSONString: Document] = [BSONString(descriptor.idIndexName): descriptor.idIndex]
        for index in descriptor.clientIndexes { specifications[BSONString(index.name)] = index.specification }
        var documents: [Document] = []
        var followers: [Value: [BSONString: Int64]] = [:]
        for (shard, _, body) in await statisticsOfFollowers(of: descriptor, about: .indexUses, context) {
            for use in IndexUsesReply(body).uses {
                followers[shard, default: [:]][BSONString(use.name), default: 0] += use.count
            }
        }
        for (shard, host, body) in try await statistics(of: descriptor, about: .indexUses, context) {
            var uses = IndexUsesReply(body).uses.map {
                (name: BSONString($0.name), count: $0.count, since: $0.sinceMilliseconds, isReady: $0.isReady)
            }
            // A group hears of a collection with its first document.
            if uses.isEmpty { uses = specifications.keys.map { ($0, 0, clock.wallMilliseconds, true) } }
            for use in uses {
                let name = use.name
                guard let specification = specifications[name] else { continue }
                var document: Document = [
                    "name": .string(name), "key": specification["key"] ?? .null,
                    "host": host,
                    "accesses": [
                        "ops": .int64(use.count + (followers[shard]?[name] ?? 0)),
                        "since": .date(milliseconds: use.since),
                    ],
                    "shard": shard, "spec": .document(specification),
                ]
                if !use.isReady { document.append("building", true) }
                documents.append(document)
            }
        }
        return documents.sorted { ($0["name"] ?? .null) < ($1["name"] ?? .null) }
    }

    /// What replicas say that do not lead, but take part in reads of several groups (``JointReader``). One that does
    /// not answer soon is left out.
    func statisticsOfFollowers(
        of descriptor: CollectionDescriptor, about subject: StatisticsBody.Subject, _ context: CommandContext
    ) async -> [(shard: Value, host: Value, body: Document)] {
        var calls: [GroupCall] = []
        let body = StatisticsBody(about: subject, ofReplica: true).document
        for owner in descriptor.owners {
            let request = GroupRequest(.statistics, collection: owner.id, epoch: descriptor.epoch, body: body)
            let leader = caller.leader(of: owner.group)
            for node in layout.group(owner.group)?.voters ?? [] where node != leader {
                calls.append(GroupCall(owner.group, request, at: node))
            }
        }
        let patience = context.ending(by: clock.nanoseconds + 1_000_000_000)
        var found: [(shard: Value, host: Value, body: Document)] = []
        for (call, answer) in zip(calls, await caller.ask(calls, patience)) {
            guard case .success(let reply) = answer else { continue }
            found.append((Self.shard(call.group), host(call.node), reply.body))
        }
        return found
    }

    /// What each group of a collection says of it, with the names of the group and of the node that answered.
    func statistics(
        of descriptor: CollectionDescriptor, about subject: StatisticsBody.Subject, _ context: CommandContext
    ) async throws(QueryError) -> [(shard: Value, host: Value, body: Document)] {
        let body = StatisticsBody(about: subject).document
        let calls = descriptor.owners.map { GroupCall(.statistics, to: $0, of: descriptor, body: body) }
        let answers = await caller.askNoting(calls, context)
        let replies = try answers.map(\.result).replies()
        return calls.indices.map { (Self.shard(calls[$0].group), host(answers[$0].node), replies[$0].body) }
    }

    /// How reports name a node.
    func host(_ node: NodeID?) -> Value {
        .string(BSONString(node.flatMap { layout.node($0)?.clientAddress } ?? ""))
    }

    /// How reports name a group.
    static func shard(_ group: GroupID) -> Value { .text("g\(group.rawValue)") }
}
