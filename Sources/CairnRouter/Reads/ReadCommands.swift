import CairnQuery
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
                    DeclaredField("find", .collection), DeclaredField("filter", .object),
                    DeclaredField("projection", .object), DeclaredField("sort", .order), DeclaredField("hint", .hint),
                    DeclaredField("collation", .object), DeclaredField("skip", .number),
                    DeclaredField("limit", .number),
                    DeclaredField("batchSize", .number), DeclaredField("singleBatch", .bool),
                    DeclaredField("let", .object), DeclaredField("allowDiskUse", .bool),
                    DeclaredField("allowPartialResults", .bool), DeclaredField("max", .object, isStable: false),
                    DeclaredField("min", .object, isStable: false), DeclaredField("returnKey", .bool, isStable: false),
                    DeclaredField("showRecordId", .bool, isStable: false),
                    DeclaredField("tailable", .bool, isStable: false),
                    DeclaredField("awaitData", .bool, isStable: false),
                    DeclaredField("oplogReplay", .bool, isStable: false),
                    DeclaredField("noCursorTimeout", .bool, isStable: false),
                ],
                help: "finds documents", effect: .reads, access: .collection([.find]),
                traits: [.stable, .transactional, .readsViews, .planned], timeLimit: .none, kind: .query, tally: .cursor
            ), fastPath: .find
        ) { (router, command) throws(QueryError) in try await router.reads.find(command) },
        RoutedCommand(
            CommandSpecification(
                [
                    DeclaredField("aggregate"), DeclaredField("pipeline", .array), DeclaredField("explain", .bool),
                    DeclaredField("allowDiskUse", .bool), .cursor, DeclaredField("hint", .hint),
                    DeclaredField("collation", .object), DeclaredField("let", .object),
                    DeclaredField("bypassDocumentValidation", .flag), DeclaredField("allowPartialResults", .bool),
                ],
                help: "runs a pipeline", effect: .reads, access: .aggregating,
                traits: [.stable, .transactional, .readsViews, .planned, .mayWrite], timeLimit: .none, tally: .cursor),
            fastPath: .aggregate
        ) { (router, command) throws(QueryError) in try await router.aggregation.aggregate(command) },
        RoutedCommand(
            CommandSpecification(
                [
                    DeclaredField("count", .collection), DeclaredField("query", .object),
                    DeclaredField("limit", .number),
                    DeclaredField("skip", .number), DeclaredField("hint", .hint), DeclaredField("collation", .object),
                    DeclaredField("fields"),
                ],
                help: "counts documents", effect: .reads, access: .collection([.find]),
                traits: [.stable, .readsViews, .planned], timeLimit: .none)
        ) { (router, command) throws(QueryError) in try await router.reads.count(command) },
        RoutedCommand(
            CommandSpecification(
                [
                    DeclaredField("distinct", .collection), DeclaredField("key", .string),
                    DeclaredField("query", .object),
                    DeclaredField("collation", .object), DeclaredField("hint", .hint),
                ],
                help: "lists the distinct values of a field", effect: .reads, access: .collection([.find]),
                traits: [.transactional, .readsViews, .planned], timeLimit: .none)
        ) { (router, command) throws(QueryError) in try await router.reads.distinct(command) },
        RoutedCommand(
            CommandSpecification(
                [
                    DeclaredField("explain", .object),
                    DeclaredField("verbosity", .word(["queryPlanner", "executionStats", "allPlansExecution"])),
                ],
                help: "says how a command would be carried out", effect: .reads, access: .explaining,
                traits: [.stable, .readsViews], timeLimit: .none, subject: .innerCommand)
        ) { (router, command) throws(QueryError) in try await router.aggregation.explainer.explain(command) },
        RoutedCommand(
            CommandSpecification(
                [
                    DeclaredField("getMore", .long), DeclaredField("collection", .string),
                    DeclaredField("batchSize", .number),
                ],
                help: "returns a cursor's next batch", effect: .reads, access: .anyUser,
                traits: [.stable, .transactional], timeLimit: .awaitsData, kind: .getmore, tally: .cursor,
                subject: .field("collection"))
        ) { (router, command) throws(QueryError) in try await router.cursors.getMore(command) },
        RoutedCommand(
            CommandSpecification(
                [DeclaredField("killCursors", .collection), DeclaredField("cursors", .list(.long))],
                help: "closes cursors", effect: .administers, access: .anyUser, traits: [.stable, .transactional])
        ) { (router, command) throws(QueryError) in try await router.cursors.killCursors(command) },
    ]
}
