import CairnBSON
import CairnSecurity

extension RoutedCommand {
    /// The commands that make, change, list and drop collections.
    package static let collections: [RoutedCommand] = [
        RoutedCommand(
            CommandSpecification(
                [
                    CommandField("create", .collection), CommandField("validator", .object),
                    CommandField("validationLevel", .string), CommandField("validationAction", .string),
                    CommandField("collation", .object), CommandField("viewOn", .string),
                    CommandField("pipeline", .array), CommandField("timeseries", .object),
                    CommandField("clusteredIndex"), CommandField("expireAfterSeconds"),
                    CommandField("encryptedFields", .object), CommandField("changeStreamPreAndPostImages", .object),
                    CommandField("idIndex", .object), CommandField("capped", .flag, isStable: false),
                    CommandField("size", .number, isStable: false), CommandField("max", .number, isStable: false),
                    CommandField("autoIndexId", .flag, isStable: false),
                    CommandField("storageEngine", .object, isStable: false),
                    CommandField("indexOptionDefaults", .object, isStable: false),
                    CommandField("flags", .number, isStable: false),
                    CommandField("placement", .string, isStable: false),
                ],
                help: "creates a collection", effect: .administers, access: .creating,
                traits: [.stable, .transactional])
        ) { (router, command) throws(QueryError) in try await router.definitions.create(command) },
        RoutedCommand(
            CommandSpecification(
                [CommandField("drop", .collection)],
                help: "drops a collection", effect: .administers, access: .collection([.dropCollection]),
                traits: [.stable])
        ) { (router, command) throws(QueryError) in try await router.definitions.drop(command) },
        RoutedCommand(
            CommandSpecification(
                [CommandField("dropDatabase")],
                help: "drops a database", effect: .administers, access: .database([.dropDatabase]), traits: [.stable])
        ) { (router, command) throws(QueryError) in try await router.definitions.dropDatabase(command) },
        RoutedCommand(
            CommandSpecification(
                [
                    CommandField("renameCollection", .string), CommandField("to", .string),
                    CommandField("dropTarget", .flag),
                ],
                help: "renames a collection", effect: .administers, access: .renaming,
                traits: [.adminOnly])
        ) { (router, command) throws(QueryError) in try await router.definitions.renameCollection(command) },
        RoutedCommand(
            CommandSpecification(
                [
                    CommandField("collMod", .collection), CommandField("index", .object),
                    CommandField("validator", .object), CommandField("validationLevel", .string),
                    CommandField("validationAction", .string), CommandField("viewOn", .string),
                    CommandField("pipeline", .array), CommandField("expireAfterSeconds"),
                    CommandField("timeseries", .object), CommandField("changeStreamPreAndPostImages", .object),
                    CommandField("cappedSize", .number), CommandField("cappedMax", .number),
                    CommandField("dryRun", .flag),
                ],
                help: "changes a collection's validator, or what one of its indexes does", effect: .administers,
                access: .modifying, traits: [.stable])
        ) { (router, command) throws(QueryError) in try await router.definitions.collMod(command) },
        RoutedCommand(
            CommandSpecification(
                [
                    CommandField("listCollections"), CommandField("filter", .object), CommandField("nameOnly", .flag),
                    CommandField("authorizedCollections", .flag), CommandField("cursor", .object),
                ],
                help: "lists the collections of a database", effect: .reads, access: .listingCollections,
                traits: [.stable], timeLimit: .none)
        ) { (router, command) throws(QueryError) in try await router.listings.listCollections(command) },
        RoutedCommand(
            CommandSpecification(
                [
                    CommandField("listDatabases"), CommandField("filter", .object), CommandField("nameOnly", .flag),
                    CommandField("authorizedDatabases", .flag),
                ],
                aliases: ["listdatabases"], help: "lists the databases", effect: .reads,
                access: .listingDatabases, traits: [.stable], timeLimit: .none)
        ) { (router, command) throws(QueryError) in try await router.listings.listDatabases(command) },
        RoutedCommand(
            CommandSpecification(
                [CommandField("convertToCapped", .collection), CommandField("size", .number)],
                help: "makes a collection capped", effect: .administers, access: .collection([.convertToCapped]))
        ) { (router, command) throws(QueryError) in try await router.copier.convertToCapped(command) },
        RoutedCommand(
            CommandSpecification(
                [
                    CommandField("cloneCollectionAsCapped", .collection), CommandField("toCollection", .string),
                    CommandField("size", .number),
                ],
                help: "copies a collection into a capped one", effect: .administers,
                access: .cloning)
        ) { (router, command) throws(QueryError) in try await router.copier.cloneCollectionAsCapped(command) },
        RoutedCommand(
            CommandSpecification(
                [
                    CommandField("shardCollection", .string), CommandField("key", .object),
                    CommandField("unique", .flag), CommandField("numInitialChunks", .number),
                    CommandField("collation", .object), CommandField("presplitHashedZones", .flag),
                    CommandField("timeseries", .object),
                ],
                aliases: ["shardcollection"], help: "spreads a collection over all groups", effect: .administers,
                access: .fullName([.enableSharding]), traits: [.adminOnly])
        ) { (router, command) throws(QueryError) in try await router.copier.shardCollection(command) },
        RoutedCommand(
            CommandSpecification(
                [CommandField("enableSharding", .string), CommandField("primaryShard", .string)],
                aliases: ["enablesharding"], help: "has nothing to do: collections of any database can be spread",
                effect: .administers, access: .enablingSharding, traits: [.adminOnly])
        ) { (router, command) throws(QueryError) in try router.copier.enableSharding(command) },
    ]
}
