import CairnBSON
import CairnQuery

/// `aggregate`.
///
/// What can be done group by group is (``Pipeline/split()``): filters, projections, unwinding, partial groups, sorting.
/// The router merges and runs the rest, for which stages like `$lookup` read other collections through this router
/// again. When one group has all the documents and no other collection is asked, the group runs the whole pipeline.
extension Router {
    func aggregate(_ command: ClientCommand) async throws(QueryError) -> Document {
        if command.body.flag("explain") == true {
            var explaining = ClientCommand(
                name: "explain", database: command.database,
                body: ["explain": .document(command.body.removing("explain")), "verbosity": "queryPlanner"],
                command.context)
            explaining.clearance = command.clearance
            return try await explain(explaining)
        }
        let context = command.context
        guard let stages = try command.body.list("pipeline")?.documents(of: "pipeline") else {
            throw QueryError(
                .missingRequiredField, "BSON field 'aggregate.pipeline' is missing but a required field")
        }
        guard let cursorOptions = try command.body.nested("cursor") else {
            throw QueryError(
                .failedToParse,
                "The 'cursor' option is required, except for aggregate with the explain argument")
        }
        let given = try command.body.givenCollation()
        // Also when it does not name them: it may join a view that does.
        let variables = Self.adding(rolesOf: command.account, to: try await variables(of: command))
        var arguments = AggregateArguments(
            stages: stages, variables: variables, hint: command.body["hint"],
            batchSize: try cursorOptions.count("batchSize"), collation: given,
            allowsDiskUse: command.body.flag("allowDiskUse") ?? true)
        let collation = try given.flatMap { (given) throws(QueryError) in try Collation.parse(given) }
        if StreamOptions.isStream(stages) {
            if command.body[command.name]?.asString != nil { _ = try namespace(of: command) }
            return try await watch(command, arguments, collation)
        }
        let pipeline = try await parse(arguments, collation, context)
        try command.reach(pipeline)
        if context.clientsTransaction != nil, pipeline.output != nil || pipeline.report != nil {
            let stage = (pipeline.output == nil ? stages.first : stages.last)?.first?.name.string ?? ""
            throw QueryError(.operationNotSupportedInTransaction, "\(stage) cannot be used in a transaction")
        }
        if pipeline.output != nil {
            let stage = arguments.stages.removeLast().first?.name.string ?? ""
            if command.body["readConcern"]?.asDocument?["level"] == "linearizable" {
                throw QueryError(
                    .invalidOptions, "\(stage) cannot be used with a 'linearizable' read concern level")
            }
        }
        let output = pipeline.output
        let cursor: RouterCursor
        if case .string(let name)? = command.body[command.name] {
            let namespace = try Namespace(database: command.database, collection: name.string)
            // The sessions of the cluster are no documents of the collection that `$listSessions` is given on.
            if case .sessions? = pipeline.report {} else { try command.reach(namespace) }
            if !pipeline.startsWithDocuments, let view = try await view(namespace, context) {
                guard pipeline.report == nil else {
                    throw QueryError(
                        .commandNotSupportedOnView, "Namespace \(namespace) is a view, not a collection")
                }
                cursor = try await open(arguments, over: view, context)
            } else if let made = try await made(by: pipeline, of: namespace, context) {
                cursor = try self.cursor(
                    over: made, namespace: namespace.description,
                    executor: pipeline.isEmpty ? nil : MergeExecution(pipeline), database: command.database)
            } else {
                cursor = try await open(consume pipeline, arguments, over: namespace, context)
            }
        } else if let report = pipeline.report {
            cursor = try self.cursor(
                over: try await documents(of: report, inDatabase: command.database, context),
                namespace: "\(command.database).$cmd.aggregate",
                executor: pipeline.isEmpty ? nil : MergeExecution(pipeline), database: command.database)
        } else {
            guard pipeline.startsWithDocuments else {
                throw QueryError(
                    .invalidNamespace, "{aggregate: 1} is not valid for a pipeline that needs a collection.")
            }
            cursor = try RouterCursor(
                id: cursors.newID(random: random), namespace: "\(command.database).$cmd.aggregate", router: self,
                streams: [], executor: MergeExecution(pipeline), database: command.database)
        }
        cursor.transaction = context.transaction
        if let output { return try await write(cursor, to: output, for: command) }
        cursor.leftByLimit = .max
        return try await firstReply(
            cursor, batchSize: firstBatchSize(arguments.batchSize), isSingleBatch: false, context)
    }

    /// Parses what a client sent, which may be long.
    ///
    /// - Parameter merge: the router's part of it, to parse in the place of the whole.
    func parse(
        _ arguments: AggregateArguments, merge: [Document]? = nil, _ collation: Collation?, _ context: CommandContext
    ) async throws(QueryError) -> Pipeline {
        let (stages, environment) = (merge ?? arguments.stages, queryContext(arguments, collation))
        return try await hereOrApart(reading: stages.byteCount, context) { () throws(QueryError) in
            let pipeline = try Pipeline(parsing: stages, context: environment, allowsInternal: merge != nil)
            try pipeline.checkCollation()
            for name in pipeline.foreignCollections { try Namespace.checkLength(name.utf8.count) }
            return pipeline
        }
    }

    private func queryContext(_ arguments: AggregateArguments, _ collation: Collation?) -> QueryContext {
        var context = QueryContext(nowMilliseconds: clock.wallMilliseconds, randomSeed: random())
        context.sortBytesMax = options.stageMemory.sortBytesMax
        context.groupBytesMax = options.stageMemory.groupBytesMax
        context.memoryBytesMax = options.mergeBytesMax
        context.memory = MemoryAccount(bytesMax: options.queryBytesMax, parent: options.queryMemory)
        context.collation = collation
        if arguments.allowsDiskUse { context.spill = spill }
        for variable in arguments.variables ?? Document() {
            context.variables.append((variable.name.string, variable.value))
        }
        return context
    }

    /// Opens the pipeline on its groups.
    ///
    /// - Parameter name: what clients know the cursor by, if that is not the collection.
    func open(
        _ pipeline: consuming Pipeline, _ arguments: AggregateArguments, over namespace: Namespace,
        named name: Namespace? = nil, _ context: CommandContext
    ) async throws(QueryError) -> RouterCursor {
        let given = try arguments.collation.flatMap { (given) throws(QueryError) in try Collation.parse(given) }
        let needsCollection = !pipeline.startsWithDocuments
        // A long pipeline is far larger parsed than it was sent, and groups may work for long. So it is given up
        // before they are asked, and parsed again should they have to be asked again.
        var parsed: Pipeline? = consume pipeline
        if needsCollection, let made = try await madeDocuments(of: namespace, context), let whole = parsed.take() {
            return try cursor(
                over: made, namespace: (name ?? namespace).description,
                executor: whole.isEmpty ? nil : MergeExecution(whole), database: namespace.database)
        }
        if needsCollection {
            let cursor = try await withOwners(of: namespace, context) {
                (descriptor, isRepeated) async throws(QueryError) in
                let collation = try descriptor.collation(asGiven: arguments.collation)
                if collation != given { parsed = nil }
                let plan = try await plan(
                    parsed.take(), arguments, descriptor, collation, isRepeated: isRepeated, context)
                let (streams, isJoint, snapshot) = try await open(plan.read, context)
                let cursor = try merge(
                    streams, plan.split, plan.merging, descriptor, isWhole: plan.isWhole || isJoint, name ?? namespace)
                cursor.snapshot = snapshot
                return cursor
            }
            if let cursor { return cursor }
        }
        // No collection, no documents; what the pipeline makes of none is for the pipeline to say.
        let whole = if let parsed { parsed } else { try await parse(arguments, given, context) }
        return try RouterCursor(
            id: cursors.newID(random: random), namespace: (name ?? namespace).description, router: self, streams: [],
            executor: MergeExecution(whole), database: namespace.database)
    }

    /// What the groups are asked, and what is left for the router.
    private func plan(
        _ parsed: Pipeline?, _ arguments: AggregateArguments, _ descriptor: CollectionDescriptor,
        _ collation: Collation?, isRepeated: Bool, _ context: CommandContext
    ) async throws(QueryError) -> (read: GroupRead, split: Pipeline.Split, merging: Pipeline?, isWhole: Bool) {
        let pipeline = if let parsed { parsed } else { try await parse(arguments, collation, context) }
        let (filter, split) = try await hereOrApart(reading: arguments.stages.byteCount, context) {
            () throws(QueryError) in
            (try pipeline.leading().filter.source, try pipeline.split(over: descriptor))
        }
        // All are sent the same pipeline, whatever `_id`s it lists.
        let targets = Targets(try await targets(for: filter, in: descriptor, collation, context).chunks)
        let groups = targets.groups
        // What the router remembers of the joined collections may be what a group has refused.
        // Those of a snapshot are asked for one by one, so that each is checked against it.
        let joined =
            isRepeated || context.transaction != nil
            ? nil : joinedCollections(of: pipeline, in: groups, descriptor.database)
        let isWhole = groups.count == 1 && (!pipeline.needsForeignDocuments || joined != nil)
        var read = GroupRead(.aggregate, on: targets, of: descriptor) {
            arguments.groupBody(isWhole ? arguments.stages : split.shard, isWhole: isWhole, joining: joined ?? [])
        }
        read.byteCount = arguments.byteCount
        read.isJoinedByRouter = !isWhole && pipeline.needsForeignDocuments
        if !isRepeated, groups.count > 1 {
            read.jointRequest = jointRequest(pipeline, arguments, on: groups, of: descriptor)
        }
        // Before cursors are open at the groups, which a failure would leave behind.
        let rest = isWhole ? [] : split.sorted?.merge ?? split.merge
        let merging = rest.isEmpty ? nil : try await parse(arguments, merge: rest, collation, context)
        return (read, split, merging, isWhole)
    }

    /// What a node with replicas of all groups is asked to run the whole pipeline; nil when it cannot.
    private func jointRequest(
        _ pipeline: Pipeline, _ arguments: AggregateArguments, on groups: [GroupID], of descriptor: CollectionDescriptor
    ) -> GroupRequest? {
        guard let joined = pipeline.needsForeignDocuments ? joinedDescriptors(of: pipeline, descriptor.database) : []
        else { return nil }
        return jointRequest(
            .aggregate, arguments.groupBody(arguments.stages, isWhole: true, joining: joined),
            copying: arguments.byteCount, on: Set(groups).union(joined.flatMap(\.groups)).sorted(), of: descriptor)
    }

    /// The collections that a pipeline joins with, as its group is told of them, when that one group has all of them
    /// whole and can do without the router: nothing has to travel then.
    ///
    /// - Returns: nil when it cannot, and when it needs none.
    func joinedCollections(of pipeline: Pipeline, in groups: [GroupID], _ database: String) -> [CollectionDescriptor]? {
        guard groups.count == 1, pipeline.needsForeignDocuments,
            let joined = joinedDescriptors(of: pipeline, database), joined.allSatisfy({ $0.groups == groups })
        else { return nil }
        return joined
    }

    /// The collections that a pipeline joins with, as this router knows them; nil when one is not known, or is no
    /// collection, or when the pipeline does more than to look up equal fields there.
    private func joinedDescriptors(of pipeline: Pipeline, _ database: String) -> [CollectionDescriptor]? {
        guard pipeline.joinsByFieldsOnly else { return nil }
        return joinedDescriptors(pipeline.foreignCollections, database)
    }

    /// Collections as this router knows them; nil when one is not known, or is no collection.
    func joinedDescriptors(_ names: Set<String>, _ database: String) -> [CollectionDescriptor]? {
        var joined: [CollectionDescriptor] = []
        for name in names.sorted() {
            let namespace = Namespace(trusted: database, name)
            guard CatalogCollections.descriptor(of: namespace) == nil, let descriptor = shardMap[namespace],
                !descriptor.isView
            else { return nil }
            joined.append(descriptor)
        }
        return joined
    }

    private func merge(
        _ streams: [CursorStream], _ split: Pipeline.Split, _ rest: Pipeline?, _ descriptor: CollectionDescriptor,
        isWhole: Bool, _ namespace: Namespace
    ) throws(QueryError) -> RouterCursor {
        let id = cursors.newID(random: random)
        if isWhole {
            return try RouterCursor(id: id, namespace: namespace.description, router: self, streams: streams)
        }
        let executor = rest.map { MergeExecution($0) }
        let order = streams.count > 1 ? try split.order(in: descriptor) : split.sorted?.by
        return try RouterCursor(
            id: id, namespace: namespace.description, router: self, streams: streams, order: order,
            executor: executor, database: namespace.database)
    }

    /// A cursor over what a stage needs of another collection.
    ///
    /// - Parameter depth: how many cursors wait for this one, each for the next.
    func cursor(
        for request: MergeExecution.Question, in database: String, depth: Int, _ context: CommandContext
    ) async throws(QueryError) -> RouterCursor {
        // Views can read each other in a circle, see `ViewGraph`.
        guard depth <= Router.foreignDepthMax else {
            throw QueryError(
                .maxSubPipelineDepthExceeded,
                "Maximum number of nested sub-pipelines exceeded. Limit is \(Router.foreignDepthMax)")
        }
        let namespace = try Namespace(database: database, collection: request.collection)
        let arguments = AggregateArguments(
            stages: request.pipeline, variables: request.variables.isEmpty ? nil : request.variables, batchSize: 1000,
            collation: request.collation, isAnswer: false)
        let cursor: RouterCursor
        if let view = try await view(namespace, context) {
            cursor = try await open(arguments, over: view, context)
        } else {
            let collation = try request.collation.flatMap { (given) throws(QueryError) in try Collation.parse(given) }
            let pipeline = try await parse(arguments, collation, context)
            cursor = try await open(pipeline, arguments, over: namespace, context)
        }
        cursor.depth = depth
        return cursor
    }

    private static let foreignDepthMax = 20

    /// Everything that a stage needs of another collection; nil when that is more than it takes at once.
    func documents(
        for request: MergeExecution.Question, in database: String, depth: Int, _ context: CommandContext
    ) async throws(QueryError) -> [Document]? {
        let cursor = try await cursor(for: request, in: database, depth: depth, context)
        var documents: [Document] = []
        var bytes = 0
        do throws(QueryError) {
            while !cursor.isFinished {
                let batch = try await cursor.nextBatch(1000, context)
                bytes += batch.reduce(0) { $0 + $1.byteCount }
                guard bytes <= options.mergeBytesMax else {
                    closeAtGroups(cursor)
                    return nil
                }
                documents += batch
                if batch.isEmpty { break }
            }
        } catch {
            closeAtGroups(cursor)
            throw error
        }
        closeAtGroups(cursor)
        return documents
    }
}

/// The arguments of `aggregate`.
struct AggregateArguments {
    var stages: [Document]
    /// Values, no expressions: the groups take them as they are.
    var variables: Document?
    var hint: Value?
    var batchSize: Int64?
    var collation: Document?
    /// As MongoDB's `allowDiskUseByDefault` has it.
    var allowsDiskUse = true
    /// Whether a client is given the results, and no stage of another pipeline.
    var isAnswer = true

    /// Of the parts that may be long.
    var byteCount: Int { stages.byteCount + (variables?.byteCount ?? 0) }

    /// What a group is asked.
    func groupBody(_ stages: [Document], isWhole: Bool, joining joined: [CollectionDescriptor]) -> Document {
        // Documents on their way into a merge are not what the client counts.
        let size = isWhole ? batchSize ?? 101 : 1000
        var body = ReadBody(
            AggregateBody(
                stages: stages, batchSize: min(size, 10_000), hint: hint, variables: variables, collation: collation,
                allowsDiskUse: allowsDiskUse, isAnswer: isWhole && isAnswer
            ).document)
        body.join(joined)
        return body.document
    }
}
