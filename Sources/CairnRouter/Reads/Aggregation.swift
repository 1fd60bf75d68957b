import CairnBSON
import CairnQuery

/// Answers `aggregate`: finds out what a pipeline reads and where its results go, and hands it to the part for that.
struct Aggregation: CatalogClient {
    let catalog: Catalog
    let cursors: Cursors
    let reader: GroupReader
    let pipelines: Pipelines
    let reports: Reports
    let streams: Streams
    let writes: Writes
    let lets: CommandVariables

    var explainer: Explainer { Explainer(catalog: catalog, pipelines: pipelines, lets: lets) }

    /// The fast path, for a pipeline whose collections one group has whole. The group parses what it is sent, and
    /// refuses what is wrong with it, so the router looks no further than at which stages there are.
    func begin(
        _ command: ClientCommand, _ cancellation: Cancellation?, _ completion: @escaping (FastPathOutcome) -> Void
    ) -> Bool {
        guard command.sequences.isEmpty, command.session == nil, command.context.transaction == nil,
            command.body.byteCount <= options.argumentBytesAtOnce,
            let (namespace, descriptor) = catalog.cached(for: command),
            let owner = descriptor.soleOwner, let arguments = try? AggregateArguments(command), arguments.isPlain,
            arguments.batchSize != 0,
            let names = arguments.plainJoins,
            names.allSatisfy({ command.mayReach(Namespace(trusted: command.database, $0.string)) }),
            let joined = catalog.cached(names, in: command.database),
            joined.allSatisfy({ $0.groups == descriptor.groups })
        else { return false }
        let body = arguments.groupBody(arguments.stages, isWhole: true, joining: joined)
        let call = GroupCall(.aggregate, to: owner, of: descriptor, body: body)
        reader.begin(command, call, namespace, documentsMax: .max, cancellation, completion)
        return true
    }

    /// The general path.
    func aggregate(_ command: ClientCommand) async throws(QueryError) -> Document {
        if command.body.flag("explain") == true {
            return try await explainer.explain(
                command.body.removing("explain"), verbosity: "queryPlanner", for: command)
        }
        let context = command.context
        var arguments = try AggregateArguments(command)
        // Also when it does not name them: it may join a view that does.
        arguments.variables = CommandVariables.adding(rolesOf: command.account, to: try await lets.evaluate(command))
        let (stages, collation) = (arguments.stages, try Collation.parse(given: arguments.collation))
        if StreamOptions.isStream(stages) {
            if command.body[command.name]?.asString != nil { _ = try command.namespace() }
            return try await streams.watch(command, arguments, collation)
        }
        let pipeline = try await pipelines.parse(arguments, collation, context)
        try command.reach(pipeline)
        let output = pipeline.output
        if context.clientsTransaction != nil, output != nil || pipeline.report != nil {
            let stage = (output == nil ? stages.first : stages.last)?.first?.name.string ?? ""
            throw QueryError(.operationNotSupportedInTransaction, "\(stage) cannot be used in a transaction")
        }
        if output != nil {
            let stage = arguments.stages.removeLast().first?.name.string ?? ""
            if ReadConcern(command.body).level == "linearizable" {
                throw QueryError(.invalidOptions, "\(stage) cannot be used with a 'linearizable' read concern level")
            }
        }
        let cursor = try await open(consume pipeline, arguments, of: command)
        cursor.transaction = context.transaction
        if let output { return try await OutputWriter(writes, for: command).write(cursor, to: output) }
        cursor.leftByLimit = .max
        return try await cursors.firstReply(cursor, batchSize: arguments.batchSize, context)
    }

    private func open(
        _ pipeline: consuming Pipeline, _ arguments: AggregateArguments, of command: ClientCommand
    ) async throws(QueryError) -> RouterCursor {
        let (context, report, startsWithDocuments) = (command.context, pipeline.report, pipeline.startsWithDocuments)
        guard case .string(let name)? = command.body[command.name] else {
            guard report != nil || startsWithDocuments else {
                throw QueryError(
                    .invalidNamespace, "{aggregate: 1} is not valid for a pipeline that needs a collection.")
            }
            var documents: [Document] = []
            if let report { documents = try await reports.documents(of: report, inDatabase: command.database, context) }
            return pipelines.cursor(
                running: pipeline, over: documents, named: Namespace(trusted: command.database, "$cmd.aggregate"))
        }
        let namespace = try Namespace(database: command.database, collection: name.string)
        // The sessions of the cluster are no documents of the collection that `$listSessions` is given on.
        if case .sessions? = report {} else { try command.reach(namespace) }
        if !startsWithDocuments, let view = try await catalog.view(namespace, context) {
            guard report == nil else { throw .isView(namespace.description) }
            return try await pipelines.open(arguments, over: view, context)
        }
        guard let report else { return try await pipelines.open(pipeline, arguments, over: namespace, context) }
        let documents = try await reports.documents(of: report, on: namespace, context)
        return pipelines.cursor(running: pipeline, over: documents, named: namespace)
    }
}
