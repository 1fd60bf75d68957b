import CairnBSON
import CairnQuery

/// The documents of stages that are about something else than a collection's documents.
extension Router {
    /// Of a stage in a collection's pipeline.
    func documents(
        of report: PipelineReport, on namespace: Namespace, _ context: CommandContext
    ) async throws(QueryError) -> [Document] {
        switch report {
        case .collectionStatistics(let scale, let count, let latency):
            return try await statisticsDocuments(
                of: namespace, storageScale: scale, count: count, latency: latency, context)
        case .indexStatistics: return try await indexUses(of: namespace, context)
        case .planCacheStatistics: return try await rememberedPlans(of: namespace, context)
        case .sessions(isLocal: false):
            guard namespace.description == "config.system.sessions" else {
                throw QueryError(
                    .invalidNamespace, "$listSessions may only be run against config.system.sessions")
            }
            return await reports?.sessions() ?? []
        case .sessions:
            throw QueryError(
                .invalidNamespace,
                "$listLocalSessions must be run against the database with {aggregate: 1}, not a collection")
        case .currentOperations:
            throw QueryError(
                .invalidNamespace, "$currentOp must be run against the 'admin' database with {aggregate: 1}")
        }
    }

    /// What the pipeline reads when that is made up on the spot and kept by no group; nil when it is a collection.
    func made(
        by pipeline: Pipeline, of namespace: Namespace, _ context: CommandContext
    ) async throws(QueryError) -> [Document]? {
        if let report = pipeline.report { return try await documents(of: report, on: namespace, context) }
        return try await madeDocuments(of: namespace, context)
    }

    /// Of a stage in the pipeline of a database: `{aggregate: 1}`.
    func documents(of report: PipelineReport, inDatabase database: String) async throws(QueryError) -> [Document] {
        switch report {
        case .collectionStatistics, .indexStatistics, .planCacheStatistics, .sessions(isLocal: false):
            throw QueryError(
                .invalidNamespace, "{aggregate: 1} is not valid for '\(report.stageName)'; a collection is required.")
        case .sessions: return await reports?.sessions() ?? []
        case .currentOperations(let idleConnections, let idleCursors):
            guard database == "admin" else {
                throw QueryError(
                    .invalidNamespace, "$currentOp must be run against the 'admin' database with {aggregate: 1}")
            }
            return await reports?.currentOperations(idleConnections: idleConnections, idleCursors: idleCursors) ?? []
        }
    }

    /// `$indexStats`: for each index and group how often its replicas went by the index, with the name of the one that leads.
    private func indexUses(of namespace: Namespace, _ context: CommandContext) async throws(QueryError) -> [Document] {
        guard let descriptor = try await collection(namespace, fresh: true, context) else { return [] }
        var specifications: [String: Document] = [descriptor.idIndexName: Router.idIndex(of: descriptor)]
        for index in descriptor.clientIndexes { specifications[index.name] = Router.specification(of: index) }
        var documents: [Document] = []
        let followers = await usesByFollowers(of: descriptor, context)
        for (shard, host, body) in try await statistics(of: descriptor, ["usage": true], context) {
            for use in try body.list("indexes")?.documents(of: "indexes") ?? [] {
                guard let name = try use.string("name"), let specification = specifications[name] else { continue }
                var document: Document = [
                    "name": .string(BSONString(name)), "key": specification["key"] ?? .null,
                    "host": host,
                    "accesses": [
                        "ops": .int64((use["ops"]?.int64Exactly ?? 0) + (followers[UseKey(shard, name)] ?? 0)),
                        "since": use["since"] ?? .null,
                    ],
                    "shard": shard, "spec": .document(specification),
                ]
                if use.flag("ready") == false { document.append("building", true) }
                documents.append(document)
            }
        }
        return documents.sorted { ($0["name"]?.stringValue ?? "") < ($1["name"]?.stringValue ?? "") }
    }

    /// How often replicas that do not lead went by each index.
    private func usesByFollowers(of descriptor: CollectionDescriptor, _ context: CommandContext) async -> [UseKey:
        Int64]
    {
        var uses: [UseKey: Int64] = [:]
        for (shard, _, body) in await statisticsOfFollowers(of: descriptor, ["usage": true], context) {
            for use in body["indexes"]?.asArray ?? [] {
                guard let use = use.asDocument, let name = use["name"]?.stringValue else { continue }
                uses[UseKey(shard, name), default: 0] += use["ops"]?.int64Exactly ?? 0
            }
        }
        return uses
    }

    /// What replicas say that do not lead, but take part in reads of several groups (``JointReader``). One that does not answer soon is
    /// left out.
    func statisticsOfFollowers(
        of descriptor: CollectionDescriptor, _ body: Document, _ context: CommandContext
    ) async -> [(shard: Value, host: Value, body: Document)] {
        var questions: [Question] = []
        let request = GroupRequest(
            .statistics, collection: descriptor.id, epoch: descriptor.epoch, body: body.appending("ofReplica", true))
        for group in descriptor.groups {
            let leader = caller.leader(of: group)
            for node in layout.group(group)?.voters ?? [] where node != leader {
                questions.append(Question(group, request, at: node))
            }
        }
        let patience = context.ending(by: clock.nanoseconds + 1_000_000_000)
        var found: [(shard: Value, host: Value, body: Document)] = []
        for (question, answer) in zip(questions, await caller.ask(questions, patience)) {
            guard case .success(let reply) = answer else { continue }
            found.append((Self.shard(question.group), host(question.node), reply.body))
        }
        return found
    }

    /// What each group of a collection says of it, with the names of the group and of the node that answered.
    func statistics(
        of descriptor: CollectionDescriptor, _ body: Document, _ context: CommandContext
    ) async throws(QueryError) -> [(shard: Value, host: Value, body: Document)] {
        let questions = descriptor.groups.map { group in
            Question(
                group,
                GroupRequest(.statistics, collection: descriptor.id, epoch: descriptor.epoch, body: body), descriptor)
        }
        let answers = await caller.askNoting(questions, context)
        let replies: [GroupReply]
        do throws(CommandFailure) { replies = try answers.map(\.result).replies() } catch { throw error.queryError }
        return descriptor.groups.indices.map { place in
            return (
                Self.shard(descriptor.groups[place]), host(answers[place].node), replies[place].body
            )
        }
    }

    /// How reports name a node.
    func host(_ node: NodeID?) -> Value {
        .string(BSONString(node.flatMap { layout.node($0)?.clientAddress } ?? ""))
    }

    /// How reports name a group.
    static func shard(_ group: GroupID) -> Value { .string(BSONString("g\(group.rawValue)")) }
}

/// An index of a collection in one group.
private struct UseKey: Hashable {
    let shard: String
    let index: String

    init(_ shard: Value, _ index: String) {
        self.shard = shard.stringValue ?? ""
        self.index = index
    }
}
