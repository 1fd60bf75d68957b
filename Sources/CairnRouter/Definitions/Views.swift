import CairnBSON
import CairnProtocol
import CairnQuery

/// Views: made, changed and dropped in the catalog alone.
extension Definitions {
    /// Options of `create` that a view may have besides `viewOn` and those that are ignored.
    private static let viewOptions: Set<String> = ["viewOn", "pipeline", "collation", "comment"]

    /// The options of `create` that a view cannot have.
    private static let collectionOptions: Set<String> = [
        "validator", "validationLevel", "validationAction", "placement", "capped", "size", "max", "timeseries",
        "expireAfterSeconds", "clusteredIndex", "encryptedFields", "changeStreamPreAndPostImages",
    ]

    /// `create` with `viewOn`.
    func createView(_ namespace: Namespace, _ command: ClientCommand) async throws(QueryError) -> Document {
        for element in command.body {
            let name = element.name.string
            guard Self.viewOptions.contains(name) || Definitions.ignoredOptions.contains(name) else {
                let isKnown = Self.collectionOptions.contains(name)
                throw isKnown
                    ? QueryError(.invalidOptions, "the option '\(name)' cannot be given for a view")
                    : QueryError(.unknownField, "BSON field 'create.\(name)' is an unknown field.")
            }
        }
        let (source, context) = (try viewSource(command.body, "create.viewOn")!, command.context)
        let definition = try await work.offloadIfLong(reading: command.body.byteCount, context) {
            () throws(QueryError) in
            try ViewDefinition(
                source: source, pipeline: try command.body.list("pipeline")?.documents(of: "pipeline") ?? [],
                collation: try Collation.parse(given: command.body.nested("collation")))
        }
        return try await caller.repeatingWhileStale(context) { (_) async throws(QueryError) in
            if let existing = try await catalog.lookUp(namespace, fresh: true, context) {
                guard existing.options == definition.options else {
                    throw QueryError(.namespaceExists, "Namespace \(namespace) already exists")
                }
                return Reply.done
            }
            try await check(definition, as: namespace, context)
            if try await catalog.createCollection(
                namespace, options: definition.options, chunks: ShardMap.whole(in: Chunk.nobody), context)
                != nil
            {
                return Reply.done
            }
            throw .stale
        }
    }

    /// `collMod` of a view.
    func changeView(_ namespace: Namespace, _ command: ClientCommand) async throws(QueryError) -> Document {
        for element in command.body {
            let name = element.name.string
            guard
                ["collMod", "viewOn", "pipeline", "comment"].contains(name) || Definitions.ignoredOptions.contains(name)
            else { throw QueryError(.invalidOptions, "option not supported on a view: \(name)") }
        }
        let context = command.context
        let source = try viewSource(command.body, "collMod.viewOn")
        let pipeline = try command.body.list("pipeline")?.documents(of: "pipeline")
        return try await caller.repeatingWhileStale(context) { (_) async throws(QueryError) in
            guard let current = try await catalog.lookUp(namespace, fresh: true, context) else {
                throw .noCollection(namespace)
            }
            guard let former = try ViewDefinition(current) else {
                throw QueryError(.invalidOptions, "option only supported on a view: viewOn")
            }
            let definition = try await work.offloadIfLong(context) { () throws(QueryError) in
                try ViewDefinition(
                    source: source ?? former.source, pipeline: pipeline ?? former.pipeline, collation: former.collation)
            }
            guard definition.options != current.options else { return Reply.done }
            try await check(definition, as: namespace, context)
            var changed = current
            changed.epoch += 1
            changed.options = definition.options
            let entry = CatalogEntry(changed, since: clock.wallMilliseconds)
            if try await store.replace(entry, ifEpoch: current.epoch, context) { return Reply.done }
            throw .stale
        }
    }

    private func viewSource(_ body: Document, _ field: String) throws(QueryError) -> String? {
        guard let source = try body.string("viewOn") else { return nil }
        guard !source.isEmpty else { throw QueryError(.badValue, "'\(field)' cannot be empty") }
        return source
    }

    /// - Throws: what is wrong with the view beside those that there are.
    private func check(
        _ definition: ViewDefinition, as namespace: Namespace, _ context: CommandContext
    ) async throws(QueryError) {
        _ = try Namespace(database: namespace.database, collection: definition.source)
        let entries = try await store.entries(.views(in: namespace.database), context)
        try await work.offloadIfLong(context) { () throws(QueryError) in
            try Self.check(definition, as: namespace, beside: entries)
        }
    }

    private static func check(
        _ definition: ViewDefinition, as namespace: Namespace, beside entries: [CatalogEntry]
    ) throws(QueryError) {
        var references: [BSONString: Set<BSONString>] = [:]
        for entry in entries where entry.state == .ready {
            try WorkMeter.count(32)
            guard let view = try ViewDefinition(entry.descriptor) else { continue }
            references[BSONString(entry.descriptor.name)] = try view.references()
            if entry.descriptor.name.hasBytes(of: definition.source), view.collation != definition.collation {
                throw QueryError(
                    .optionNotSupportedOnView,
                    "View \(namespace) has another collation than the view \(entry.descriptor.namespace), which it reads"
                )
            }
        }
        var graph = ViewGraph(references)
        try graph.set(BSONString(namespace.collection), reads: try definition.references())
    }
}
