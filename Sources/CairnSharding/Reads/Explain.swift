import CairnBSON
import CairnQuery

extension Router {
    /// `explain`: which groups a command would ask and what each would do, in the shape of MongoDB's routers.
    func explain(_ command: ClientCommand) async throws(QueryError) -> Document {
        guard let inner = try command.body.nested("explain"), let first = inner.first else {
            throw QueryError(.typeMismatch, "BSON field 'explain.explain' must be a command")
        }
        let name = first.name.string
        guard case .string(let collectionName) = first.value else {
            throw QueryError(.invalidNamespace, "explain needs a command on a collection")
        }
        let verbosity = try command.body.string("verbosity") ?? "allPlansExecution"
        guard ["queryPlanner", "executionStats", "allPlansExecution"].contains(verbosity) else {
            throw QueryError(
                .failedToParse,
                "verbosity string must be one of {'queryPlanner', 'executionStats', 'allPlansExecution'}")
        }
        let namespace = try command.reach(Namespace(database: command.database, collection: collectionName.string))
        if let view = try await view(namespace, command.context) {
            guard namespace.collection != ResolvedView.systemViews else {
                throw QueryError(.commandNotSupported, "explain of \(namespace) is not supported")
            }
            if command.clearance != nil, name == "aggregate" {
                // Behind the view's own stages the client's could not be told from them.
                let stages = try inner.list("pipeline")?.documents(of: "pipeline") ?? []
                let explained = ClientCommand(name: name, database: command.database, body: inner, command.context)
                let arguments = AggregateArguments(stages: stages, variables: try await variables(of: explained))
                try command.reach(await parse(arguments, nil, command.context))
            }
            return try await explain(inner, over: view, verbosity: verbosity, command.context)
        }
        var question = ExplainQuestion(name: name, arguments: inner.removing(name), verbosity: verbosity)
        let explained = ClientCommand(name: name, database: command.database, body: inner, command.context)
        let variables = try await variables(of: explained)
        let filter: Document
        switch name {
        case "find": filter = try inner.nested("filter") ?? Document()
        case "count", "distinct", "findAndModify", "findandmodify": filter = try inner.nested("query") ?? Document()
        case "update", "delete":
            let field = name == "update" ? "updates" : "deletes"
            guard let statements = try inner.list(field)?.documents(of: field), statements.count == 1 else {
                throw QueryError(.invalidLength, "explained write batches must be of size 1")
            }
            question.arguments = statements[0]
            filter = try statements[0].nested("q") ?? Document()
        case "aggregate":
            let stages = try inner.list("pipeline")?.documents(of: "pipeline") ?? []
            let arguments = AggregateArguments(stages: stages, variables: variables)
            let pipeline = try await parse(arguments, nil, command.context)
            try command.reach(pipeline)
            guard pipeline.report == nil else {
                throw QueryError(.commandNotSupported, "explain of a pipeline that reads no documents is not supported")
            }
            filter = try await hereOrApart(command.context) { () throws(QueryError) in
                try pipeline.leading().filter.source
            }
            question.pipeline = pipeline
        default:
            throw QueryError(.commandNotFound, "Explain failed due to unknown command: \(name)")
        }
        if let variables { question.arguments.set("let", .document(variables)) }
        let begun = clock.nanoseconds
        let (plans, split) = try await explainAtOwners(
            namespace, filter: filter, question, command.context)
        let milliseconds = Int64((clock.nanoseconds - begun) / 1_000_000)
        // Each plan repeats the filter, and each level of the answer copies the plans.
        let byteCount = plans.reduce(inner.byteCount) { $0 + $1.plan.byteCount }
        return try await hereOrApart(reading: byteCount, command.context) { () throws(QueryError) in
            try Router.explanation(of: inner, namespace, plans, split, milliseconds: milliseconds)
        }
    }

    private static func explanation(
        of inner: Document, _ namespace: Namespace, _ plans: [(group: GroupID, plan: Document)],
        _ split: Pipeline.Split?, milliseconds: Int64
    ) throws(QueryError) -> Document {
        var explanation: Document
        if let split {
            explanation = Router.explanation(of: split, plans)
        } else {
            let isSorted = try inner.nested("sort")?.isEmpty == false
            explanation = try Router.explanation(isSorted: isSorted, namespace, plans)
        }
        if var statistics = try explanation.nested("executionStats") {
            statistics.set("executionTimeMillis", Router.number(milliseconds))
            explanation.set("executionStats", .document(statistics))
        }
        explanation.set("command", .document(inner))
        explanation.set("ok", .double(1))
        return explanation
    }

    private func explainAtOwners(
        _ namespace: Namespace, filter: Document, _ question: ExplainQuestion, _ context: CommandContext
    ) async throws(QueryError) -> (plans: [(group: GroupID, plan: Document)], split: Pipeline.Split?) {
        let given = try question.arguments.givenCollation()
        let explained = try await withOwners(of: namespace, context) {
            (descriptor, isRepeated) async throws(QueryError) in
            let collation = try descriptor.collation(asGiven: given)
            let targets = Targets(try await targets(for: filter, in: descriptor, collation, context).chunks)
            let groups = targets.groups
            let joined =
                isRepeated
                ? nil : question.pipeline.flatMap { joinedCollections(of: $0, in: groups, namespace.database) }
            let split = try await hereOrApart(reading: question.arguments.byteCount, context) { () throws(QueryError) in
                joined == nil ? try question.split(for: groups.count, of: descriptor) : nil
            }
            var body = ReadBody(try question.body(for: groups.count, split))
            body.join(joined ?? [])
            let replies = try await caller.ask(targets.questions(.explain, body.document, of: descriptor), context)
                .replies()
            return (zip(groups, replies).map { (group: $0, plan: $1.body) }, split)
        }
        return explained ?? ([], nil)
    }

    /// What the groups of a pipeline do, each under its name, and what becomes of that where they are put together.
    private static func explanation(
        of split: Pipeline.Split, _ plans: [(group: GroupID, plan: Document)]
    ) -> Document {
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
                    "namespace": .string(BSONString(namespace.description)), "winningPlan": ["stage": "EOF"],
                    "rejectedPlans": [],
                ]
            ]
        }
        if plans.count == 1 {
            return plans[0].plan.appending("shard", .string(BSONString("\(plans[0].group)")))
        }
        let stage: Value = isSorted ? "SHARD_MERGE_SORT" : "SHARD_MERGE"
        var shards: [Value] = []
        var executions: [Value] = []
        var totals: [(name: String, sum: Int64)] = [
            ("nReturned", 0), ("executionTimeMillis", 0), ("totalKeysExamined", 0), ("totalDocsExamined", 0),
        ]
        for (group, plan) in plans {
            let name: Value = .string(BSONString("\(group)"))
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
                "mongosPlannerVersion": 1, "namespace": .string(BSONString(namespace.description)),
                "winningPlan": ["stage": stage, "shards": .array(BSONArray(shards))],
            ]
        ]
        if !executions.isEmpty {
            var statistics = Document(totals.map { ($0.name, Router.number($0.sum)) })
            statistics.set("executionSuccess", .bool(true))
            statistics.set("executionStages", ["stage": stage, "shards": .array(BSONArray(executions))])
            explanation.set("executionStats", .document(statistics))
        }
        return explanation
    }
}

/// What groups are asked about a command that is explained: what each of them would be asked to do.
private struct ExplainQuestion {
    let name: String
    var arguments: Document
    let verbosity: String
    /// Of an aggregation.
    var pipeline: Pipeline?

    /// How a pipeline is divided between that many groups and the router; nil when one group does all of it, and for
    /// other commands.
    func split(
        for groupCount: Int, of descriptor: CollectionDescriptor
    ) throws(QueryError) -> Pipeline.Split? {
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
