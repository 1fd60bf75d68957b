import CairnQuery
import CairnBSON
import CairnSecurity

extension RoutedCommand {
    /// The commands that measure and check what is stored.
    package static let reports: [RoutedCommand] = [
        RoutedCommand(
            CommandSpecification(
                [
                    DeclaredField("collStats", .collection), DeclaredField("scale", .number),
                    DeclaredField("verbose", .flag),
                ],
                aliases: ["collstats"], help: "statistics of a collection", effect: .reads,
                access: .collection([.collStats]), timeLimit: .none)
        ) { (router, command) throws(QueryError) in try await router.reports.collectionStatistics(command) },
        RoutedCommand(
            CommandSpecification(
                [DeclaredField("dbStats"), DeclaredField("scale", .number), DeclaredField("freeStorage", .flag)],
                aliases: ["dbstats"], help: "statistics of a database", effect: .reads, access: .database([.dbStats]),
                timeLimit: .none)
        ) { (router, command) throws(QueryError) in try await router.reports.databaseStatistics(command) },
        RoutedCommand(
            CommandSpecification(
                [
                    DeclaredField("dataSize", .string), DeclaredField("keyPattern", .object),
                    DeclaredField("min", .object), DeclaredField("max", .object), DeclaredField("estimate", .flag),
                ],
                aliases: ["datasize"], help: "the size of a collection's documents, or of those between two keys",
                effect: .reads, access: .fullName([.find]), timeLimit: .none)
        ) { (router, command) throws(QueryError) in try await router.reads.dataSize(command) },
        RoutedCommand(
            CommandSpecification(
                [
                    DeclaredField("validate", .collection), DeclaredField("full", .flag),
                    DeclaredField("background", .flag), DeclaredField("repair", .flag),
                    DeclaredField("metadata", .flag),
                    DeclaredField("fixMultikey", .flag), DeclaredField("checkBSONConformance", .flag),
                    DeclaredField("enforceFastCount", .flag), DeclaredField("scandata", .flag),
                ],
                help: "compares a collection's indexes with its documents", effect: .reads,
                access: .collection([.validate]), timeLimit: .none)
        ) { (router, command) throws(QueryError) in try await router.reports.validate(command) },
    ]
}
