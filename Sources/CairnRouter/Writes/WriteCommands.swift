import CairnBSON
import CairnSecurity

extension RoutedCommand {
    /// The commands that change documents.
    package static let writes: [RoutedCommand] = [
        RoutedCommand(
            CommandSpecification(
                [
                    CommandField("insert", .collection), CommandField("documents", .array),
                    CommandField("ordered", .flag),
                ] + CommandField.ofWrites,
                help: "inserts documents", effect: .writes, access: .inserting,
                traits: [.stable, .transactional], statementsField: "documents", kind: .insert, tally: .inserted),
            fastPath: .insert
        ) { (router, command) throws(QueryError) in try await router.writes.insert(command, isOfClient: true) },
        RoutedCommand(
            CommandSpecification(
                [
                    CommandField("update", .collection),
                    CommandField(
                        "updates",
                        .statements([
                            CommandField("q", .object), CommandField("u"), CommandField("c", .object),
                            CommandField("arrayFilters", .array), CommandField("multi", .flag),
                            CommandField("upsert", .flag), CommandField("hint"), CommandField("collation", .object),
                            CommandField("sort", .object),
                        ])), CommandField("ordered", .flag), CommandField("let", .object),
                ] + CommandField.ofWrites,
                help: "updates documents", effect: .writes, access: .updating,
                traits: [.stable, .transactional, .planned], statementsField: "updates", kind: .update, tally: .modified
            ), fastPath: .update
        ) { (router, command) throws(QueryError) in try await router.writes.change(.update, command) },
        RoutedCommand(
            CommandSpecification(
                [
                    CommandField("delete", .collection),
                    CommandField(
                        "deletes",
                        .statements([
                            CommandField("q", .object), CommandField("limit", .number), CommandField("hint"),
                            CommandField("collation", .object),
                        ])), CommandField("ordered", .flag), CommandField("let", .object),
                ] + CommandField.ofWrites,
                help: "deletes documents", effect: .writes, access: .collection([.remove]),
                traits: [.stable, .transactional, .planned], statementsField: "deletes", kind: .remove, tally: .deleted)
        ) { (router, command) throws(QueryError) in try await router.writes.change(.delete, command) },
        RoutedCommand(
            CommandSpecification(
                [
                    CommandField("findAndModify", .collection), CommandField("query", .object),
                    CommandField("fields", .object), CommandField("sort", .object), CommandField("hint"),
                    CommandField("collation", .object), CommandField("update"), CommandField("arrayFilters", .array),
                    CommandField("remove", .flag), CommandField("new", .flag), CommandField("upsert", .flag),
                    CommandField("let", .object),
                ] + CommandField.ofWrites,
                aliases: ["findandmodify"], help: "changes one document and returns it", effect: .writes,
                access: .findingAndModifying, traits: [.stable, .transactional, .planned],
                tally: .lastErrorObject)
        ) { (router, command) throws(QueryError) in try await router.writes.findAndModify(command) },
        RoutedCommand(
            CommandSpecification(
                [
                    CommandField("bulkWrite"), CommandField("ops", .array), CommandField("nsInfo", .array),
                    CommandField("ordered", .flag), CommandField("let", .object), CommandField("errorsOnly", .flag),
                    CommandField("cursor", .object),
                ] + CommandField.ofWrites,
                help: "inserts, updates and deletes documents in several collections", effect: .writes,
                access: .writingInBulk, traits: [.stable, .transactional, .adminOnly],
                timeLimit: .none, statementsField: "ops", tally: .bulkCounts)
        ) { (router, command) throws(QueryError) in try await router.writes.bulkWrite(command) },
    ]
}
