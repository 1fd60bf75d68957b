import CairnSecurity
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
        case .sessions(isLocal: false, let ofAllUsers):
            guard namespace.description == "config.system.sessions" else {
                throw QueryError(
                    .invalidNamespace, "$listSessions may only be run against config.system.sessions")
            }
            return Self.shown(await reports?.sessions(), ofAllUsers, context)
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
    func documents(of report: PipelineReport, inDatabase database: String, _ context: CommandContext)
        async throws(QueryError) -> [Document]
    {
        switch report {
        case .collectionStatistics, .indexStatistics, .planCacheStatistics, .sessions(isLocal: false, _):
            throw QueryError(
                .invalidNamespace, "{aggregate: 1} is not valid for '\(report.stageName)'; a collection is required.")
        case .sessions(_, let ofAllUsers): return Self.shown(await reports?.sessions(), ofAllUsers, context)
        case .currentOperations(let idleConnections, let idleCursors, let ofAllUsers):
            guard database == "admin" else {
                throw QueryError(
                    .invalidNamespace, "$currentOp must be run against the 'admin' database with {aggregate: 1}")
            }
            let all = await reports?.currentOperations(idleConnections: idleConnections, idleCursors: idleCursors)
            return Self.shown(all, ofAllUsers, context)
        }
    }

    /// A user is shown its own operations and sessions, unless it has asked for all.
    private static func shown(_ all: [Document]?, _ ofAllUsers: Bool, _ context: CommandContext) -> [Document] {
        guard !ofAllUsers, let own = context.account.map({ [$0.name].value(.user) }) else { return all ?? [] }
        return (all ?? []).filter { $0["effectiveUsers"] == own }
    }

    /// `$indexStats`: for each index and group how often its replicas went by the index, with the name of the one that
    /// leads.
    private func indexUses(of namespace: Namespace, _ context: CommandContext) async throws(QueryError) -> [Document] {
        guard let descriptor = try await collection(namespace, fresh: true, context) else { return [] }
        var specifications: [String: Document] = [descriptor.idIndexName: Router.idIndex(of: descriptor)]
        for index in descriptor.clientIndexes { specifications[index.name] = Router.specification(of: index) }
        var documents: [Document] = []
        let followers = await usesByFollowers(of: descriptor, context)
        for (shard, host, body) in try await statistics(of: descriptor, about: .indexUses, context) {
            for use in IndexUsesReply(body).uses {
                let name = use.name
                guard let specification = specifications[name] else { continue }
                var document: Document = [
                    "name": .string(BSONString(name)), "key": specification["key"] ?? .null,
                    "host": host,
                    "accesses": [
                        "ops": .int64(use.count + (followers[UseKey(shard, name)] ?? 0)),
                        "since": .date(milliseconds: use.sinceMilliseconds),
                    ],
                    "shard": shard, "spec": .document(specification),
                ]
                if !use.isReady { document.append("building", true) }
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
        for (shard, _, body) in await statisticsOfFollowers(of: descriptor, about: .indexUses, context) {
            for use in IndexUsesReply(body).uses { uses[UseKey(shard, use.name), default: 0] += use.count }
        }
        return uses
    }

    /// What replicas say that do not lead, but take part in reads of several groups (``JointReader``). One that does
    /// not answer soon is left out.
    func statisticsOfFollowers(
        of descriptor: CollectionDescriptor, about subject: StatisticsBody.Subject, _ context: CommandContext
    ) async -> [(shard: Value, host: Value, body: Document)] {
        var questions: [Question] = []
        let body = StatisticsBody(about: subject, ofReplica: true).document
        for owner in descriptor.owners {
            let request = GroupRequest(.statistics, collection: owner.id, epoch: descriptor.epoch, body: body)
            let leader = caller.leader(of: owner.group)
            for node in layout.group(owner.group)?.voters ?? [] where node != leader {
                questions.append(Question(owner.group, request, at: node))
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
        of descriptor: CollectionDescriptor, about subject: StatisticsBody.Subject, _ context: CommandContext
    ) async throws(QueryError) -> [(shard: Value, host: Value, body: Document)] {
        let body = StatisticsBody(about: subject).document
        let questions = descriptor.owners.map { Question(.statistics, to: $0, of: descriptor, body: body) }
        let answers = await caller.askNoting(questions, context)
        let replies = try answers.map(\.result).replies()
        return questions.indices.map { (Self.shard(questions[$0].group), host(answers[$0].node), replies[$0].body) }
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
