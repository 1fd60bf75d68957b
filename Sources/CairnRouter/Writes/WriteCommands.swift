import CairnBSON
import CairnProtocol
import CairnQuery
import CairnSecurity

extension RoutedCommand {
    /// The commands that change documents.
    package static let writes: [RoutedCommand] = [
        RoutedCommand(
            CommandSpecification(
                [
                    DeclaredField("insert", .collection), DeclaredField("documents", .array),
                    DeclaredField("ordered", .bool), DeclaredField(BirthList.commandField),
                ] + DeclaredField.ofWrites,
                help: "inserts documents", effect: .writes, access: .inserting,
                traits: [.stable, .transactional], statementsField: "documents", kind: .insert, tally: .inserted),
            fastPath: .insert
        ) { (router, command) throws(QueryError) in try await router.writes.insert(command, isOfClient: true) },
        RoutedCommand(
            CommandSpecification(
                [
                    DeclaredField("update", .collection),
                    DeclaredField(
                        "updates",
                        .list(
                            .record([
                                DeclaredField("q", .object), DeclaredField("u"), DeclaredField("c", .object),
                                DeclaredField("arrayFilters", .array), DeclaredField("multi", .bool),
                                DeclaredField("upsert", .bool), DeclaredField("hint", .hint),
                                DeclaredField("collation", .object),
                                DeclaredField("sort", .order),
                            ]))), DeclaredField("ordered", .bool), DeclaredField("let", .object),
                    DeclaredField(BirthList.commandField),
                ] + DeclaredField.ofWrites,
                help: "updates documents", effect: .writes, access: .updating,
                traits: [.stable, .transactional, .planned], statementsField: "updates", kind: .update, tally: .modified
            ), fastPath: .update
        ) { (router, command) throws(QueryError) in try await router.writes.change(.update, command) },
        RoutedCommand(
            CommandSpecification(
                [
                    DeclaredField("delete", .collection),
                    DeclaredField(
                        "deletes",
                        .list(
                            .record([
                                DeclaredField("q", .object), DeclaredField("limit", .number),
                                DeclaredField("hint", .hint),
                                DeclaredField("collation", .object),
                            ]))), DeclaredField("ordered", .bool), DeclaredField("let", .object),
                ] + DeclaredField.ofWrites,
                help: "deletes documents", effect: .writes, access: .collection([.remove]),
                traits: [.stable, .transactional, .planned], statementsField: "deletes", kind: .remove, tally: .deleted)
        ) { (router, command) throws(QueryError) in try await router.writes.change(.delete, command) },
        RoutedCommand(
            CommandSpecification(
                [
                    DeclaredField("findAndModify", .collection), DeclaredField("query", .object),
                    DeclaredField("fields", .object), DeclaredField("sort", .order), DeclaredField("hint", .hint),
                    DeclaredField("collation", .object), DeclaredField("update"), DeclaredField("arrayFilters", .array),
                    DeclaredField("remove", .flag), DeclaredField("new", .flag), DeclaredField("upsert", .flag),
                    DeclaredField("let", .object),
                ] + DeclaredField.ofWrites,
                aliases: ["findandmodify"], help: "changes one document and returns it", effect: .writes,
                access: .findingAndModifying, traits: [.stable, .transactional, .planned],
                tally: .lastErrorObject)
        ) { (router, command) throws(QueryError) in try await router.writes.findAndModify(command) },
        RoutedCommand(
            CommandSpecification(
                [
                    DeclaredField("bulkWrite"), DeclaredField("ops", .array),
                    DeclaredField("nsInfo", .list(.record(BulkRequest.namespaceFields))),
                    DeclaredField("ordered", .bool), DeclaredField("let", .object), DeclaredField("errorsOnly", .bool),
                    .cursor,
                ] + DeclaredField.ofWrites,
                help: "inserts, updates and deletes documents in several collections", effect: .writes,
                access: .writingInBulk, traits: [.stable, .transactional, .adminOnly],
                timeLimit: .none, statementsField: "ops", tally: .bulkCounts)
        ) { (router, command) throws(QueryError) in try await router.writes.bulkWrite(command) },
    ]
}
