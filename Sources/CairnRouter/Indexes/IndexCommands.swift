import CairnBSON
import CairnSecurity

extension RoutedCommand {
    /// The commands that make, list and drop indexes, and their plans.
    package static let indexes: [RoutedCommand] = [
        RoutedCommand(
            CommandSpecification(
                [
                    CommandField("createIndexes", .collection), CommandField("indexes", .array),
                    CommandField("commitQuorum"), CommandField("ignoreUnknownIndexOptions", .flag),
                ],
                help: "creates indexes", effect: .administers, access: .collection([.createIndex]),
                traits: [.stable, .transactional])
        ) { (router, command) throws(QueryError) in try await router.indexes.createIndexes(command) },
        RoutedCommand(
            CommandSpecification(
                [
                    CommandField("listIndexes", .collection), CommandField("cursor", .object),
                    CommandField("includeBuildUUIDs", .flag), CommandField("includeIndexBuildInfo", .flag),
                ],
                help: "lists the indexes of a collection", effect: .reads, access: .collection([.listIndexes]),
                traits: [.stable])
        ) { (router, command) throws(QueryError) in try await router.listings.listIndexes(command) },
        RoutedCommand(
            CommandSpecification(
                [CommandField("dropIndexes", .collection), CommandField("index")],
                aliases: ["deleteIndexes"], help: "drops indexes", effect: .administers,
                access: .collection([.dropIndex]), traits: [.stable])
        ) { (router, command) throws(QueryError) in try await router.indexes.dropIndexes(command) },
        RoutedCommand(
            CommandSpecification(
                [
                    CommandField("planCacheClear", .string), CommandField("query", .object),
                    CommandField("sort", .object), CommandField("projection", .object),
                    CommandField("collation", .object),
                ],
                help: "forgets which indexes served a collection's queries best", effect: .administers,
                access: .collection([.planCacheWrite]))
        ) { (router, command) throws(QueryError) in try await router.reports.clearPlanCaches(command) },
        RoutedCommand(
            CommandSpecification(
                [CommandField("planCacheListFilters", .string)],
                help: "lists index filters, of which there are none", effect: .reads,
                access: .collection([.planCacheIndexFilter]))
        ) { (router, command) throws(QueryError) in try router.reports.planFilters(command) },
    ]
}
