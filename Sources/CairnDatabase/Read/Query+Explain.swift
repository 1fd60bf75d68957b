import CairnBSON
import CairnProtocol
import CairnQuery
import CairnStorage

/// How much `explain` tells.
private enum ExplainVerbosity: String {
    /// What would be done.
    case queryPlanner
    /// And what came of it when it was done.
    case executionStats
    /// And how the plans began that were not taken.
    case allPlansExecution
}

extension Query {
    /// Tells how a command would find its documents, and with more than `queryPlanner` finds them to count. Nothing is written.
    func explain() throws -> GroupReply {
        let asked = ExplainBody(request.body)
        guard let command = asked.command, let first = command.first else {
            throw QueryError(.failedToParse, "explain needs a command")
        }
        let verbosity = asked.verbosity.flatMap(ExplainVerbosity.init) ?? .allPlansExecution
        // Trying the other plans has a limit of its own.
        if verbosity == .allPlansExecution, documentsMax != nil { throw ReadLimit.Reached() }
        let name = first.name.string
        let given = first.value.asDocument ?? command
        if name == "aggregate" { return GroupReply(body: try explainAggregate(given, verbosity)) }
        let variables = given["let"]?.asDocument
        let explained = try ExplainedCommand(name, given, in: collection, context: queryContext(variables))
        let stream = try QueryStream(
            view: makeView(), collection: collection, arguments: explained.arguments, context: queryContext(variables),
            options: options)
        var counts: PlanStages.Counts?
        if verbosity != .queryPlanner {
            counts =
                try explained.countsRecords
                ? PlanStages.Counts(returned: explained.arguments.wantedOf(countRecords().totals))
                : explained.carryOut(stream)
        }
        let body = try explanation(explained, stream, counts, verbosity) { plan, view throws in
            try QueryStream(
                view: view, collection: collection, arguments: explained.arguments, context: queryContext(variables),
                options: options, following: plan)
        }
        return GroupReply(body: body)
    }

    /// - Parameter follow: makes the same query with another plan.
    private func explanation(
        _ explained: ExplainedCommand, _ stream: QueryStream, _ counts: PlanStages.Counts?,
        _ verbosity: ExplainVerbosity, follow: (Plan, ReadView) throws -> QueryStream
    ) throws -> Document {
        func stages(_ plan: Plan, _ counts: PlanStages.Counts? = nil) -> Document {
            explained.stages(of: plan, for: stream, counts, options)
        }
        var body = DocumentBuilder()
        body.append("explainVersion", "1")
        body.appendDocument("queryPlanner") { planner in
            planner.append("namespace", collection.descriptor.namespace)
            planner.append("parsedQuery", explained.arguments.filter)
            planner.append("indexFilterSet", false)
            planner.append("maxIndexedOrSolutionsReached", false)
            planner.append("maxIndexedAndSolutionsReached", false)
            planner.append("maxScansToExplodeReached", false)
            planner.append("winningPlan", stages(stream.plan))
            planner.append("rejectedPlans", BSONArray(stream.choice.rejected.map { .document(stages($0)) }))
        }
        guard let counts else { return body.finish() }
        var trials: [Value] = []
        if verbosity == .allPlansExecution, !stream.choice.rejected.isEmpty {
            for plan in [stream.plan] + stream.choice.rejected {
                let counts = try explained.tryOut(plan, view: trialView(), follow: follow)
                trials.append(.document(Self.execution(counts, stages(plan, counts))))
            }
        }
        let executed = Self.execution(counts, stages(stream.plan, counts))
        body.appendDocument("executionStats") { statistics in
            statistics.append("executionSuccess", true)
            statistics.append(elementsOf: executed)
            if verbosity == .allPlansExecution { statistics.append("allPlansExecution", BSONArray(trials)) }
        }
        return body.finish()
    }

    private static func execution(_ counts: PlanStages.Counts, _ stages: Document) -> Document {
        [
            "nReturned": stages["nReturned"] ?? 0,
            // The core reads no clock; the router tells how long it waited.
            "executionTimeMillis": 0, "totalKeysExamined": Value(counts.keysExamined),
            "totalDocsExamined": Value(counts.documentsExamined), "executionStages": .document(stages),
        ]
    }

    /// Documents and entries that a plan may look at while it is tried out.
    private static let trialDocumentsMax = 10_000

    private func trialView() -> ReadView {
        ReadView(
            engine: engine, version: seen,
            limit: ReadLimit(mayUseDisk: true, documents: Self.trialDocumentsMax, isMetered: true))
    }

    // MARK: - aggregate

    /// A pipeline that a plan takes over as a whole is told of as a `find` is; of any other the first stage, `$cursor`, is the
    /// plan, and the others follow.
    private func explainAggregate(_ given: Document, _ verbosity: ExplainVerbosity) throws -> Document {
        let (source, pipeline) = try aggregateSource(given)
        let explained = ExplainedCommand(aggregating: source)
        var counts: PlanStages.Counts?
        var stages = pipeline.source
        if verbosity != .queryPlanner {
            let stream = AggregateStream(
                source: source, pipeline: pipeline, joined: joinedCollections, isMeasured: true)
            while try stream.next() != nil {}
            counts = PlanStages.Counts(source)
            stages = stream.reports.map(Self.described)
        }
        let cursor = try explanation(explained, source, counts, verbosity) { plan, view in
            QueryStream(
                view: view, collection: collection, needs: source.needs, choice: PlanChoice(winner: plan),
                options: options)
        }
        if stages.isEmpty { return cursor }
        var first: Document = ["$cursor": .document(cursor.removing("explainVersion"))]
        if let counts { first = Self.counted(first, returned: counts.returned) }
        return ["explainVersion": "1", "stages": .array(BSONArray(([first] + stages).map { .document($0) }))]
    }

    private static func described(_ report: StageReport) -> Document {
        var stage = report.source
        if let spills = report.spillCount {
            stage.append("usedDisk", .bool(spills > 0))
            stage.append("spills", Value(spills))
        }
        return counted(stage, returned: report.returned)
    }

    private static func counted(_ stage: Document, returned: Int) -> Document {
        stage.appending("nReturned", Value(returned)).appending("executionTimeMillisEstimate", 0)
    }
}

extension PlanStages.Counts {
    /// What a stream has done up to now.
    init(_ stream: QueryStream) {
        keysExamined = stream.source.keysExamined
        documentsExamined = stream.source.documentsExamined
        matched = stream.matched
        returned = stream.returned
        spillCount = stream.spillCount
    }
}
