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
        let explained = try ExplainedCommand(name, given, of: self)
        let plan = try explained.makePlan()
        if explained.isRead { try plan.prepare() }
        let counts = verbosity == .queryPlanner ? nil : try explained.carryOut(plan)
        let body = try explanation(explained, plan, counts, verbosity)
        return GroupReply(body: name == "aggregate" ? Self.pipeline(of: plan, behind: body, counts) : body)
    }

    private func explanation(
        _ explained: ExplainedCommand, _ query: QueryPlan, _ counts: PlanStages.Counts?, _ verbosity: ExplainVerbosity
    ) throws -> Document {
        let choice = query.selection.choice
        func stages(_ plan: Plan, _ counts: PlanStages.Counts? = nil) throws -> Document {
            try explained.stages(of: plan, in: query, counts)
        }
        let (winning, rejected) = try (stages(choice.winner), choice.rejected.map { try Value.document(stages($0)) })
        var body = DocumentBuilder()
        body.append("explainVersion", "1")
        body.appendDocument("queryPlanner") { planner in
            planner.append("namespace", collection.descriptor.namespace)
            planner.append("parsedQuery", explained.arguments(in: query).filter)
            planner.append("indexFilterSet", false)
            planner.append("maxIndexedOrSolutionsReached", false)
            planner.append("maxIndexedAndSolutionsReached", false)
            planner.append("maxScansToExplodeReached", false)
            planner.append("winningPlan", winning)
            planner.append("rejectedPlans", BSONArray(rejected))
        }
        guard let counts else { return body.finish() }
        var trials: [Value] = []
        if verbosity == .allPlansExecution, !choice.rejected.isEmpty {
            for plan in [choice.winner] + choice.rejected {
                let counts = try explained.tryOut(plan, view: trialView())
                trials.append(.document(Self.execution(counts, try stages(plan, counts))))
            }
        }
        let executed = Self.execution(counts, try stages(choice.winner, counts))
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
    private static func pipeline(of plan: QueryPlan, behind cursor: Document, _ counts: PlanStages.Counts?) -> Document
    {
        guard let pipeline = plan.pipeline else { return cursor }
        let first: Document = ["$cursor": .document(cursor.removing("explainVersion"))]
        let stages =
            counts.map { [counted(first, returned: $0.returned)] + plan.reports.map(described) }
            ?? [first] + pipeline.source
        return ["explainVersion": "1", "stages": .array(BSONArray(stages.map { .document($0) }))]
    }

    private static func described(_ report: StageReport) -> Document {
        var stage = report.source
        if let spills = report.spillCount {
            stage.append("usedDisk", .bool(spills > 0))
            stage.append("spills", Value(spills))
        }
        return report.returned.map { counted(stage, returned: $0) } ?? stage.appending("byColumns", true)
    }

    private static func counted(_ stage: Document, returned: Int) -> Document {
        stage.appending("nReturned", Value(returned)).appending("executionTimeMillisEstimate", 0)
    }
}
