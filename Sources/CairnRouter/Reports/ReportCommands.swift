import CairnBSON
import CairnSecurity

extension RoutedCommand {
    /// The commands that measure and check what is stored.
    package static let reports: [RoutedCommand] = [
        RoutedCommand(
            CommandSpecification(
                [
                    CommandField("collStats", .collection), CommandField("scale", .number),
                    CommandField("verbose", .flag),
                ],
                aliases: ["collstats"], help: "statistics of a collection", effect: .reads,
                access: .collection([.collStats]), timeLimit: .none)
        ) { (router, command) throws(QueryError) in try await router.reports.collectionStatistics(command) },
        RoutedCommand(
            CommandSpecification(
                [CommandField("dbStats"), CommandField("scale", .number), CommandField("freeStorage", .number)],
                aliases: ["dbstats"], help: "statistics of a database", effect: .reads, access: .database([.dbStats]),
                timeLimit: .none)
        ) { (router, command) throws(QueryError) in try await router.reports.databaseStatistics(command) },
        RoutedCommand(
            CommandSpecification(
                [
                    CommandField("dataSize", .string), CommandField("keyPattern", .object),
                    CommandField("min", .object), CommandField("max", .object), CommandField("estimate", .flag),
                ],
                aliases: ["datasize"], help: "the size of a collection's documents, or of those between two keys",
                effect: .reads, access: .fullName([.find]), timeLimit: .none)
        ) { (router, command) throws(QueryError) in try await router.reads.dataSize(command) },
        RoutedCommand(
            CommandSpecification(
                [
                    CommandField("validate", .collection), CommandField("full", .flag),
                    CommandField("background", .flag), CommandField("repair", .flag), CommandField("metadata", .flag),
                    CommandField("fixMultikey", .flag), CommandField("checkBSONConformance", .flag),
                    CommandField("enforceFastCount", .flag), CommandField("scandata", .flag),
                ],
                help: "compares a collection's indexes with its documents", effect: .reads,
                access: .collection([.validate]), timeLimit: .none)
        ) { (router, command) throws(QueryError) in try await router.reports.validate(command) },
    ]
}
