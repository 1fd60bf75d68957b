import CairnBSON
import CairnSecurity

// A field that Cairn cannot obey is declared all the same: the command that meets it says so, which is more use than
// "unknown". That holds for all declarations; their fields are those that MongoDB 8 documents.
extension RoutedCommand {
    /// The commands that find documents.
    package static let reads: [RoutedCommand] = [
        RoutedCommand(
            CommandSpecification(
                [
                    CommandField("find", .collection), CommandField("filter", .object),
                    CommandField("projection", .object), CommandField("sort", .object), CommandField("hint"),
                    CommandField("collation", .object), CommandField("skip", .number), CommandField("limit", .number),
                    CommandField("batchSize", .number), CommandField("singleBatch", .flag),
                    CommandField("let", .object), CommandField("allowDiskUse", .flag),
                    CommandField("allowPartialResults", .flag), CommandField("max", .object, isStable: false),
                    CommandField("min", .object, isStable: false), CommandField("returnKey", .flag, isStable: false),
                    CommandField("showRecordId", .flag, isStable: false),
                    CommandField("tailable", .flag, isStable: false), CommandField("awaitData", .flag, isStable: false),
                    CommandField("oplogReplay", .flag, isStable: false),
                    CommandField("noCursorTimeout", .flag, isStable: false),
                ],
                help: "finds documents", effect: .reads, access: .collection([.find]),
                traits: [.stable, .transactional, .readsViews, .planned], timeLimit: .none, kind: .query, tally: .cursor
            ), fastPath: .find
        ) { (router, command) throws(QueryError) in try await router.reads.find(command) },
        RoutedCommand(
            CommandSpecification(
                [
                    CommandField("aggregate"), CommandField("pipeline", .array), CommandField("explain", .flag),
                    CommandField("allowDiskUse", .flag), CommandField("cursor", .object), CommandField("hint"),
                    CommandField("collation", .object), CommandField("let", .object),
                    CommandField("bypassDocumentValidation", .flag), CommandField("allowPartialResults", .flag),
                ],
                help: "runs a pipeline", effect: .reads, access: .aggregating,
                traits: [.stable, .transactional, .readsViews, .planned], timeLimit: .none, tally: .cursor),
            fastPath: .aggregate
        ) { (router, command) throws(QueryError) in try await router.aggregation.aggregate(command) },
        RoutedCommand(
            CommandSpecification(
                [
                    CommandField("count", .collection), CommandField("query", .object), CommandField("limit", .number),
                    CommandField("skip", .number), CommandField("hint"), CommandField("collation", .object),
                    CommandField("fields", .object),
                ],
                help: "counts documents", effect: .reads, access: .collection([.find]),
                traits: [.stable, .readsViews, .planned], timeLimit: .none)
        ) { (router, command) throws(QueryError) in try await router.reads.count(command) },
        RoutedCommand(
            CommandSpecification(
                [
                    CommandField("distinct", .collection), CommandField("key", .string), CommandField("query", .object),
                    CommandField("collation", .object), CommandField("hint"),
                ],
                help: "lists the distinct values of a field", effect: .reads, access: .collection([.find]),
                traits: [.transactional, .readsViews, .planned], timeLimit: .none)
        ) { (router, command) throws(QueryError) in try await router.reads.distinct(command) },
        RoutedCommand(
            CommandSpecification(
                [CommandField("explain", .object), CommandField("verbosity", .string)],
                help: "says how a command would be carried out", effect: .reads, access: .explaining,
                traits: [.stable, .readsViews], timeLimit: .none, subject: .innerCommand)
        ) { (router, command) throws(QueryError) in try await router.aggregation.explainer.explain(command) },
        RoutedCommand(
            CommandSpecification(
                [
                    CommandField("getMore", .long), CommandField("collection", .string),
                    CommandField("batchSize", .number),
                ],
                help: "returns a cursor's next batch", effect: .reads, access: .anyUser,
                traits: [.stable, .transactional], timeLimit: .awaitsData, kind: .getmore, tally: .cursor,
                subject: .field("collection"))
        ) { (router, command) throws(QueryError) in try await router.cursors.getMore(command) },
        RoutedCommand(
            CommandSpecification(
                [CommandField("killCursors", .collection), CommandField("cursors", .array)],
                help: "closes cursors", effect: .administers, access: .anyUser, traits: [.stable, .transactional])
        ) { (router, command) throws(QueryError) in try await router.cursors.killCursors(command) },
    ]
}
