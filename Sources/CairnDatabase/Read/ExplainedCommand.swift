import CairnBSON
import CairnQuery

/// A command as `explain` sees it: what it looks for, and what it would do with that.
struct ExplainedCommand {
    private enum Purpose {
        case find, count, distinct, aggregate, delete
        case update(UpdateStatement)
    }

    let arguments: FindArguments
    private let purpose: Purpose

    /// - Parameter command: the body of the command; of `update` and `delete` its one statement.
    /// - Throws: ``QueryError`` as the command would, and 59 for one that finds no documents.
    init(_ name: String, _ command: Document, in collection: CollectionState, context: QueryContext) throws {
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
        case "count", "distinct":
            arguments = try FindArguments(
                summarizing: command, distinctKey: name == "distinct" ? command["key"]?.stringValue : nil)
            purpose = name == "count" ? .count : .distinct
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
        self.arguments = arguments
    }

    /// Whether it counts all documents, for which their keys suffice.
    var countsRecords: Bool {
        if case .count = purpose { return arguments.meansEverything }
        return false
    }

    /// The part of a pipeline that a plan has taken over.
    init(aggregating source: QueryStream) {
        arguments = FindArguments(filter: source.filter.source)
        purpose = .aggregate
    }

    /// Does what the command does, except to write.
    func carryOut(_ stream: QueryStream, documentsMax: Int = .max) throws -> PlanStages.Counts {
        var modified = 0
        switch purpose {
        case .count: _ = try stream.count()
        case .update(let statement):
            while stream.returned < documentsMax, let document = try stream.next() {
                var index: Int?
                if let path = statement.update.positionalPath {
                    index = try statement.filter.matchedArrayIndex(in: document, arrayPath: path)
                }
                if try statement.update.apply(to: document, matchedIndex: index).isModified { modified += 1 }
            }
        case .find, .distinct, .delete, .aggregate:
            while stream.returned < documentsMax, try stream.next() != nil {}
        }
        var counts = PlanStages.Counts(stream)
        counts.modified = modified
        counts.isAtEnd = stream.returned < documentsMax
        return counts
    }

    /// Documents after which a plan has been tried out, as in MongoDB.
    private static let trialResults = 101

    /// Begins with one of several plans, to see how it does.
    func tryOut(
        _ plan: Plan, view: ReadView, follow: (Plan, ReadView) throws -> QueryStream
    ) throws -> PlanStages.Counts {
        let stream = try follow(plan, view)
        do {
            return try carryOut(stream, documentsMax: Self.trialResults)
        } catch is ReadLimit.Reached {
            var counts = PlanStages.Counts(stream)
            counts.isAtEnd = false
            return counts
        }
    }

    /// - Parameter counts: nil to show what would be done, not what was.
    func stages(
        of plan: Plan, for stream: QueryStream, _ counts: PlanStages.Counts?, _ options: GroupDatabaseOptions
    ) -> Document {
        if countsRecords {
            var stages = PlanStages(counts: counts)
            stages.add("RECORD_STORE_COUNT", counted: counted(counts))
            return stages.document
        }
        if let express = expressStage(of: plan, counts) { return express }
        let isCount = if case .count = purpose { true } else { false }
        let covering = stream.needs.covering(by: plan)
        var keyUse: PlanStages.KeyUse?
        if isCount, plan.isExact {
            keyUse = .toCount
        } else if stream.needs.runs(by: plan) != nil {
            keyUse = .asValues
        } else if covering != nil {
            keyUse = .asDocuments
        }
        var stages = PlanStages(plan, arguments, stream.filter, counts: counts, looksAtKeysOnly: keyUse)
        if let sort = arguments.sort, !sort.isEmpty, sort["$natural"] == nil, !plan.providesSort {
            stages.addSort(sort, memoryMax: options.stageMemory.sortBytesMax)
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
            if covering != nil, let shown = stream.needs.shown {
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

extension FindArguments {
    /// Asks for all documents.
    static let everything = FindArguments(filter: Document())

    init(filter: Document) { self.filter = filter }
}
