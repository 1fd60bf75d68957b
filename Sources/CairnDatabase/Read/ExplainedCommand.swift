import CairnBSON
import CairnProtocol
import CairnQuery

/// A command as `explain` sees it: what it looks for, and what it would do with that.
struct ExplainedCommand {
    private enum Purpose {
        case find, count, delete
        case distinct(Distinct)
        case aggregate(AggregateBody)
        case update(UpdateStatement)
    }

    private let query: Query
    private let arguments: FindArguments
    private let purpose: Purpose

    /// - Parameter command: the body of the command; of `update` and `delete` its one statement.
    /// - Throws: ``QueryError`` as the command would, and 59 for one that finds no documents.
    init(_ name: String, _ command: Document, of query: Query) throws {
        let (collection, context) = (query.collection, query.queryContext(command["let"]?.asDocument))
        func statement(of list: String) throws -> Document {
            guard let statement = command[list]?.asArray?[0]?.asDocument ?? (command["q"] == nil ? nil : command) else {
                throw QueryError(.failedToParse, "explain of \(name) needs a statement")
            }
            return statement
        }
        var arguments: FindArguments
        switch name {
        case "find":
            arguments = try FindArguments(command)
            purpose = .find
        case "count":
            arguments = try FindArguments(summarizing: command)
            purpose = .count
        case "distinct":
            let key = try FindBody(command).requiredDistinctKey()
            arguments = try FindArguments(summarizing: command, distinctKey: key)
            purpose = .distinct(try Distinct(path: key, collation: arguments.collation(in: collection)))
        case "aggregate":
            arguments = FindArguments()
            purpose = .aggregate(AggregateBody(command))
        case "findAndModify", "findandmodify":
            arguments = try FindArguments(command)
            arguments.limit = 1
            let isRemove = command["remove"]?.isTruthy ?? false
            purpose =
                isRemove
                ? .delete
                : .update(try UpdateStatement(command, updateName: "update", in: collection, context: context))
        case "update":
            let statement = try statement(of: "updates")
            arguments = try FindArguments(statement)
            let update = try UpdateStatement(statement, in: collection, context: context)
            arguments.limit = update.isMulti ? 0 : 1
            purpose = .update(update)
        case "delete":
            // The limit of a deletion is 0 or 1, as that of a query is.
            arguments = try FindArguments(try statement(of: "deletes"))
            purpose = .delete
        default: throw QueryError(.commandNotFound, "Explain failed due to unknown command: \(name)")
        }
        arguments.variables = command["let"]?.asDocument
        (self.query, self.arguments) = (query, arguments)
    }

    /// Whether it is no write. Those search in the documents themselves, never in columns.
    var isRead: Bool {
        switch purpose {
        case .update, .delete: false
        case .find, .count, .distinct, .aggregate: true
        }
    }

    /// Whether it counts all documents, for which their keys suffice.
    private var countsRecords: Bool {
        if case .count = purpose { return arguments.meansEverything }
        return false
    }

    /// The plan that the command itself would make.
    func makePlan(trial: QueryPlan.Trial? = nil) throws -> QueryPlan {
        let plan =
            switch purpose {
            case .aggregate(let body): try QueryPlan(body, of: query, trial: trial)
            case .count: try QueryPlan(arguments, for: .count, of: query, trial: trial)
            case .distinct(let none): try QueryPlan(arguments, for: .distinct(none), of: query, trial: trial)
            case .find, .update, .delete: try QueryPlan(arguments, of: query, trial: trial)
            }
        plan.isMeasured = true
        return plan
    }

    /// What is asked of the plan's selection; of a pipeline, the part that it has taken over.
    func arguments(in plan: QueryPlan) -> FindArguments {
        guard case .aggregate = purpose else { return arguments }
        return FindArguments(filter: plan.selection.filter.source, skip: plan.selection.page.skip)
    }

    /// Does what the command does, except to write.
    ///
    /// - Parameter trialMax: after how many results a trial ends; nil for no trial.
    func carryOut(_ plan: QueryPlan, trialMax: Int? = nil) throws -> PlanStages.Counts {
        var (returned, modified) = (0, 0)
        func drain(_ stream: any DocumentStream, _ take: (Document) throws -> Void = { _ in }) throws {
            while returned != trialMax, let document = try stream.next() {
                returned += 1
                try take(document)
            }
        }
        switch purpose {
        case .count where countsRecords:
            returned = try arguments.page.count(of: Int(query.countRecords().totals.documents))
        case .count: returned = try plan.count()
        case .find, .delete: try drain(plan.documents())
        case .distinct where trialMax != nil, .aggregate where trialMax != nil: try drain(plan.selection)
        case .distinct:
            _ = try plan.distinctValues()
            returned = plan.selection.matched
        case .aggregate:
            try drain(plan.documents())
            returned = plan.storedCount ?? plan.selection.page.count(of: plan.selection.matched)
        case .update(let statement):
            try drain(plan.documents()) { document in
                let index = try statement.update.positionalPath.flatMap {
                    try statement.filter.matchedArrayIndex(in: document, arrayPath: $0)
                }
                if try statement.update.apply(to: document, matchedIndex: index).isModified { modified += 1 }
            }
        }
        return PlanStages.Counts(plan, returned: returned, modified: modified, isAtEnd: returned != trialMax)
    }

    /// Documents after which a plan has been tried out, as in MongoDB.
    private static let trialResults = 101

    /// Begins with one of several plans, to see how it does.
    func tryOut(_ plan: Plan, view: ReadView) throws -> PlanStages.Counts {
        let tried = try makePlan(trial: QueryPlan.Trial(plan: plan, view: view))
        do {
            return try carryOut(tried, trialMax: Self.trialResults)
        } catch is ReadLimit.Reached {
            let returned = tried.selection.isDrained ? 0 : tried.selection.page.count(of: tried.selection.matched)
            return PlanStages.Counts(tried, returned: returned, modified: 0, isAtEnd: false)
        }
    }

    /// - Parameters:
    ///   - plan: that which `chosen` goes by, or one that was rejected for it.
    ///   - counts: nil to show what would be done, not what was.
    func stages(of plan: Plan, in chosen: QueryPlan, _ counts: PlanStages.Counts?) throws -> Document {
        if countsRecords || chosen.storedCount != nil {
            var stages = PlanStages(counts: counts)
            stages.add("RECORD_STORE_COUNT", counted: counted(counts))
            return stages.document
        }
        if let express = expressStage(of: plan, counts) { return express }
        let (selection, arguments) = (chosen.selection, arguments(in: chosen))
        let covering = selection.needs.covering(by: plan)
        var keyUse: PlanStages.KeyUse?
        if chosen.isCounted, plan.isExact {
            keyUse = .toCount
        } else if selection.needs.runs(by: plan) != nil {
            keyUse = .asValues
        } else if covering != nil {
            keyUse = .asDocuments
        }
        var stages = try PlanStages(
            plan, arguments, selection.filter, counts: counts, looksAtKeysOnly: keyUse, columns: chosen.columns,
            statistics: Statistics(of: query.collection, in: selection.source.view))
        if let sort = arguments.sort, !sort.isEmpty, sort["$natural"] == nil, !plan.providesSort {
            stages.addSort(sort, memoryMax: query.options.stageMemory.sortBytesMax)
        }
        let returned = counts?.returned ?? 0
        switch purpose {
        case .find:
            stages.addSkip()
            if let projection = arguments.projection, !projection.isEmpty {
                stages.addProjection(projection, isCovered: covering != nil)
            }
            // A sort has kept no more than are wanted.
            if arguments.sort == nil || plan.providesSort { stages.addLimit() }
        case .count:
            stages.add("COUNT", returned: 0, counted: counted(counts))
        case .update(let statement):
            let isInserted = returned == 0 && statement.isUpsert
            stages.add(
                "UPDATE", returned: 0,
                counted: [
                    ("nMatched", Value(returned)), ("nWouldModify", Value(counts?.modified ?? 0)),
                    ("nWouldUpsert", isInserted ? 1 : 0),
                ])
        case .delete: stages.add("DELETE", returned: 0, counted: [("nWouldDelete", Value(returned))])
        case .distinct, .aggregate:
            stages.addSkip()
            if covering != nil, keyUse != .toCount, let shown = selection.needs.shown {
                let id: [(String, Value)] = shown.contains(.id) ? [] : [("_id", 0)]
                let included = shown.map { path -> (String, Value) in (path.string, 1) }
                stages.addProjection(Document(included + id), isCovered: true)
            }
        }
        return stages.document
    }

    /// The one stage by which MongoDB 8 shows a command that names a single document by one indexed value.
    private func expressStage(of plan: Plan, _ counts: PlanStages.Counts?) -> Document? {
        guard arguments.filter.count == 1, let only = arguments.filter.first, arguments.hint == nil,
            KeySpace.isPlainID(only.value), arguments.sort?.isEmpty ?? true, arguments.skip == 0
        else { return nil }
        var index = (name: "_id_", key: ["_id": 1] as Document)
        switch (plan.access, purpose) {
        case (.records, _): break
        case (.index(let used, _, _), .find)
        where used.descriptor.key.names.elementsEqual([only.name]) && (used.descriptor.isUnique || arguments.limit == 1)
            && arguments.projection?.isEmpty ?? true:
            index = (used.descriptor.name, used.descriptor.key)
        default: return nil
        }
        let fields = [("keyPattern", Value(Value.document(index.key).messageText)), ("indexName", Value(index.name))]
        let found = counts?.returned ?? 0
        let examined = [
            ("keysExamined", Value(counts?.keysExamined ?? 0)), ("docsExamined", Value(counts?.documentsExamined ?? 0)),
        ]
        var stages = PlanStages(counts: counts)
        switch purpose {
        case .find: stages.add("EXPRESS_IXSCAN", fields, returned: found, counted: examined)
        case .delete: stages.add("EXPRESS_DELETE", fields, counted: examined + [("nWouldDelete", Value(found))])
        case .update(let statement) where !statement.isUpsert:
            let changed: [(String, Value)] = [
                ("nMatched", Value(found)), ("nWouldModify", Value(counts?.modified ?? 0)), ("nWouldUpsert", 0),
            ]
            stages.add("EXPRESS_UPDATE", fields, counted: examined + changed)
        default: return nil
        }
        return stages.document
    }

    private func counted(_ counts: PlanStages.Counts?) -> [(String, Value)] {
        [("nCounted", Value(counts?.returned ?? 0)), ("nSkipped", Value(arguments.skip))]
    }
}

extension PlanStages.Counts {
    /// With what a plan has done up to now.
    fileprivate init(_ plan: QueryPlan, returned: Int, modified: Int, isAtEnd: Bool) {
        let source = plan.selection.source
        self.init(
            keysExamined: source.keysExamined,
            documentsExamined: source.documentsExamined + (source.columns?.documentsExamined ?? 0),
            matched: plan.selection.matched, returned: returned, spillCount: plan.reports.first?.spillCount ?? 0,
            modified: modified, isAtEnd: isAtEnd)
    }
}
