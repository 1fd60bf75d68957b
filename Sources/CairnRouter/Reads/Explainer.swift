import CairnBSON
import CairnBase
import CairnProtocol
import CairnQuery

/// Answers `explain`: which groups a command would ask and what each would do, in the shape of MongoDB's routers.
struct Explainer: CatalogClient {
    let catalog: Catalog
    let pipelines: Pipelines
    let lets: CommandVariables

    func explain(_ command: ClientCommand) async throws(QueryError) -> Document {
        let verbosity = try command.body.string("verbosity") ?? "allPlansExecution"
        return try await explain(try command.body.nested("explain") ?? Document(), verbosity: verbosity, for: command)
    }

    /// - Parameter command: gives the database, the context and the rights.
    func explain(_ inner: Document, verbosity: String, for command: ClientCommand) async throws(QueryError) -> Document
    {
        guard let first = inner.first else {
            throw QueryError(.typeMismatch, "BSON field 'explain.explain' must be a command")
        }
        let name = first.name.string
        guard case .string(let collectionName) = first.value else {
            throw QueryError(.invalidNamespace, "explain needs a command on a collection")
        }
        guard ["queryPlanner", "executionStats", "allPlansExecution"].contains(verbosity) else {
            throw QueryError(
                .failedToParse,
                "verbosity string must be one of {'queryPlanner', 'executionStats', 'allPlansExecution'}")
        }
        let namespace = try command.reach(Namespace(database: command.database, collection: collectionName.string))
        let explained = ClientCommand(name: name, database: command.database, body: inner, command.context)
        if let view = try await catalog.view(namespace, command.context) {
            guard namespace.collection != ResolvedView.systemViews else {
                throw QueryError(.commandNotSupported, "explain of \(namespace) is not supported")
            }
            // Behind the view's own stages the client's could not be told from them.
            if command.clearance != nil, name == "aggregate" {
                try command.reach(await pipeline(of: inner, try await lets.evaluate(explained), command.context))
            }
            return try await explain(explained, over: view, verbosity: verbosity)
        }
        var asked = ExplainedCommand(name: name, arguments: inner.removing(name), verbosity: verbosity)
        let variables = try await lets.evaluate(explained)
        let filter: Document
        switch name {
        case "find": filter = try inner.nested("filter") ?? Document()
        case "count", "distinct", "findAndModify", "findandmodify": filter = try inner.nested("query") ?? Document()
        case "update", "delete":
            let field = name == "update" ? "updates" : "deletes"
            guard let statements = try inner.list(field)?.documents(of: field), statements.count == 1 else {
                throw QueryError(.invalidLength, "explained write batches must be of size 1")
            }
            asked.arguments = statements[0]
            filter = try statements[0].nested("q") ?? Document()
        case "aggregate":
            let pipeline = try await pipeline(of: inner, variables, command.context)
            try command.reach(pipeline)
            guard pipeline.report == nil else {
                throw QueryError(.commandNotSupported, "explain of a pipeline that reads no documents is not supported")
            }
            let stages = inner["pipeline"]?.asArray ?? []
            if let inputs = stages[0]?.asDocument?["$rankFusion"]?.asDocument?["input"]?.asDocument?["pipelines"] {
                return try await explain(
                    fusing: inputs.asDocument ?? Document(), before: Array(stages.dropFirst()), inner,
                    verbosity: verbosity, for: command)
            }
            filter = try await work.offloadIfLong(command.context) { () throws(QueryError) in
                try pipeline.leading().filter.source
            }
            asked.pipeline = pipeline
        default:
            throw QueryError(.commandNotFound, "Explain failed due to unknown command: \(name)")
        }
        if let variables { asked.arguments.set("let", .document(variables)) }
        let begun = clock.nanoseconds
        let (plans, split) = try await explainAtOwners(namespace, filter: filter, asked, command.context)
        let milliseconds = Int64((clock.nanoseconds - begun) / 1_000_000)
        // Each plan repeats the filter, and each level of the answer copies the plans.
        let byteCount = plans.reduce(inner.byteCount) { $0 + $1.plan.byteCount }
        return try await work.offloadIfLong(reading: byteCount, command.context) { () throws(QueryError) in
            try Self.explanation(of: inner, namespace, plans, split, milliseconds: milliseconds)
        }
    }

    private func pipeline(of inner: Document, _ variables: Document?, _ context: CommandContext)
        async throws(QueryError) -> Pipeline
    {
        let stages = try inner.list("pipeline")?.documents(of: "pipeline") ?? []
        let arguments = AggregateArguments(
            stages: stages, variables: variables, collection: inner.first?.value.stringValue)
        return try await pipelines.parse(arguments, nil, context)
    }

    /// Of a pipeline that begins with `$rankFusion`: the explanation of each input in its place, and the later stages.
    private func explain(
        fusing inputs: Document, before rest: [Value], _ inner: Document, verbosity: String, for command: ClientCommand
    ) async throws(QueryError) -> Document {
        let options = inner.removing("pipeline")
        var explained = Document()
        for input in inputs {
            let own = options.appending("pipeline", input.value)
            let explanation = try await explain(own, verbosity: verbosity, for: command)
            explained.append(input.name.string, .document(explanation.removing("command").removing("ok")))
        }
        let fusion: Value = ["$rankFusion": ["input": ["pipelines": .document(explained)]]]
        return ["stages": .array(BSONArray([fusion] + rest)), "command": .document(inner), "ok": 1.0]
    }

    /// `explain` of a read of a view: that of the pipeline which it becomes.
    private func explain(_ command: ClientCommand, over view: ResolvedView, verbosity: String) async throws(QueryError)
        -> Document
    {
        let (inner, context) = (command.body, command.context)
        let stages: [Document]
        switch command.name {
        case "find":
            stages = try await work.offloadIfLong(reading: inner.byteCount, context) { () throws(QueryError) in
                try FindCommand(command).query.stages()
            }
        case "aggregate": stages = try inner.list("pipeline")?.documents(of: "pipeline") ?? []
        case "count": stages = try FindBody(selecting: inner).stages() + [["$count": "n"]]
        case "distinct": stages = try FindBody(selecting: inner).stages()
        default: throw .isView(view.namespace.description)
        }
        try view.checkCollation(try inner.givenCollation())
        var aggregate: Document = [
            "aggregate": .text(view.collection.collection),
            "pipeline": .array(BSONArray((view.pipeline + stages).map { .document($0) })), "cursor": [:],
            "collation": .document(view.collation),
        ]
        for name in ["hint", "let"] { if let value = inner[name] { aggregate.set(name, value) } }
        // The right on the view stands for what it reads, so the router gives this command itself.
        let own = ClientCommand(name: "aggregate", database: view.collection.database, body: aggregate, context)
        return try await explain(aggregate, verbosity: verbosity, for: own)
    }

    private static func explanation(
        of inner: Document, _ namespace: Namespace, _ plans: [(group: GroupID, plan: Document)],
        _ split: Pipeline.Split?, milliseconds: Int64
    ) throws(QueryError) -> Document {
        var explanation: Document
        if let split {
            explanation = Self.explanation(of: split, plans)
        } else {
            let isSorted = try inner.nested("sort")?.isEmpty == false
            explanation = try Self.explanation(isSorted: isSorted, namespace, plans)
        }
        if var statistics = try explanation.nested("executionStats") {
            statistics.set("executionTimeMillis", Reply.number(milliseconds))
            explanation.set("executionStats", .document(statistics))
        }
        explanation.set("command", .document(inner))
        explanation.set("ok", .double(1))
        return explanation
    }

    private func explainAtOwners(
        _ namespace: Namespace, filter: Document, _ asked: ExplainedCommand, _ context: CommandContext
    ) async throws(QueryError) -> (plans: [(group: GroupID, plan: Document)], split: Pipeline.Split?) {
        let given = try asked.arguments.givenCollation()
        let explained = try await catalog.withOwners(of: namespace, context) {
            (descriptor, isRepeated) async throws(QueryError) in
            let collation = try descriptor.collation(asGiven: given)
            let targets = Targets(try await work.targets(for: filter, in: descriptor, collation, context).chunks)
            let groups = targets.groups
            let joined =
                isRepeated
                ? nil : asked.pipeline.flatMap { pipelines.joinedCollections(of: $0, in: groups, namespace.database) }
            let split = try await work.offloadIfLong(reading: asked.arguments.byteCount, context) {
                () throws(QueryError) in
                joined == nil ? try asked.split(for: groups.count, of: descriptor) : nil
            }
            var body = ReadBody(try asked.body(for: groups.count, split))
            body.join(joined ?? [])
            let replies = try await caller.ask(targets.calls(.explain, body.document, of: descriptor), context)
                .replies()
            return (zip(groups, replies).map { (group: $0, plan: $1.body) }, split)
        }
        return explained ?? ([], nil)
    }

    /// What the groups of a pipeline do, each under its name, and what becomes of that where they are put together.
    private static func explanation(of split: Pipeline.Split, _ plans: [(group: GroupID, plan: Document)]) -> Document {
        [
            "mergeType": "mongos",
            "splitPipeline": [
                "shardsPart": .array(BSONArray(split.shard.map { .document($0) })),
                "mergerPart": .array(BSONArray(split.merge.map { .document($0) })),
            ],
            "shards": .document(Document(plans.map { ("\($0.group)", .document($0.plan)) })),
        ]
    }

    private static func explanation(
        isSorted: Bool, _ namespace: Namespace, _ plans: [(group: GroupID, plan: Document)]
    ) throws(QueryError) -> Document {
        if plans.isEmpty {
            return [
                "queryPlanner": [
                    "namespace": .text(namespace.description), "winningPlan": ["stage": "EOF"],
                    "rejectedPlans": [],
                ]
            ]
        }
        if plans.count == 1 {
            return plans[0].plan.appending("shard", .text("\(plans[0].group)"))
        }
        let stage: Value = isSorted ? "SHARD_MERGE_SORT" : "SHARD_MERGE"
        var shards: [Value] = []
        var executions: [Value] = []
        var totals: [(name: String, sum: Int64)] = [
            ("nReturned", 0), ("executionTimeMillis", 0), ("totalKeysExamined", 0), ("totalDocsExamined", 0),
        ]
        for (group, plan) in plans {
            let name: Value = .text("\(group)")
            if let planner = try plan.nested("queryPlanner") {
                shards.append(.document(planner.prepending("shardName", name)))
            }
            if let statistics = try plan.nested("executionStats") {
                executions.append(.document(statistics.prepending("shardName", name)))
                for index in totals.indices { totals[index].sum += try statistics.integer(totals[index].name) ?? 0 }
            }
        }
        var explanation: Document = [
            "queryPlanner": [
                "mongosPlannerVersion": 1, "namespace": .text(namespace.description),
                "winningPlan": ["stage": stage, "shards": .array(BSONArray(shards))],
            ]
        ]
        if !executions.isEmpty {
            var statistics = Document(totals.map { ($0.name, Reply.number($0.sum)) })
            statistics.set("executionSuccess", .bool(true))
            statistics.set("executionStages", ["stage": stage, "shards": .array(BSONArray(executions))])
            explanation.set("executionStats", .document(statistics))
        }
        return explanation
    }
}

/// What groups are asked about a command that is explained: what each of them would be asked to do.
private struct ExplainedCommand {
    let name: String
    var arguments: Document
    let verbosity: String
    /// The parsed pipeline of an `aggregate`; nil for other commands.
    var pipeline: Pipeline?

    /// How a pipeline is divided between that many groups and the router; nil when one group does all of it, and for
    /// other commands.
    func split(for groupCount: Int, of descriptor: CollectionDescriptor) throws(QueryError) -> Pipeline.Split? {
        guard let pipeline, groupCount > 1 || pipeline.needsForeignDocuments else { return nil }
        return try pipeline.split(over: descriptor)
    }

    func body(for groupCount: Int, _ split: Pipeline.Split?) throws(QueryError) -> Document {
        var arguments = arguments
        if let pipeline {
            let stages = split?.shard ?? pipeline.source
            arguments.set("pipeline", .array(BSONArray(stages.map { .document($0) })))
        } else if groupCount > 1, name == "find" || name == "count", let skip = try arguments.count("skip") {
            // Each of several groups gives as many as may be wanted of it, and the router skips.
            let (needed, overflow) = skip.addingReportingOverflow(try arguments.integer("limit") ?? 0)
            if needed > skip, !overflow { arguments.set("limit", .int64(needed)) }
            arguments = arguments.removing("skip")
        }
        return ExplainBody(command: name, arguments: arguments, verbosity: verbosity).document
    }
}
