import CairnBSON
import CairnQuery

extension Router {
    /// `delete`: see ``StatementWriter`` for who carries out what.
    func delete(_ command: ClientCommand) async throws(QueryError) -> Document {
        let namespace = try namespace(of: command)
        let statements = try await apartIfMany(command) { () throws(QueryError) in
            try Router.deleteStatements(of: command)
        }
        let variables = try await variables(of: command)
        let stamp = command.session ?? caller.takeSession()
        defer { if command.session == nil { caller.giveBack(stamp) } }
        let writer = StatementWriter(
            router: self, operation: .delete, namespace: namespace, stamp: stamp, mayBeRetry: command.session != nil,
            variables: variables, options: WriteOptions(command.body), command.context)
        try await writer.run(statements, ordered: command.body.flag("ordered") ?? true)
        return try await reply(to: writer.outcome)
    }

    private static func deleteStatements(of command: ClientCommand) throws(QueryError) -> [WriteStatement] {
        let documents = try statements(of: command, field: "deletes")
        let ids = try statementIDs(of: command, count: documents.count)
        var statements: [WriteStatement] = []
        statements.reserveCapacity(documents.count)
        for (index, document) in documents.enumerated() {
            guard let filter = try document.nested("q") else {
                throw QueryError(
                    .missingRequiredField, "BSON field 'delete.deletes.q' is missing but a required field")
            }
            guard let limit = try document.integer("limit") else {
                throw QueryError(
                    .missingRequiredField, "BSON field 'delete.deletes.limit' is missing but a required field")
            }
            guard limit == 0 || limit == 1 else {
                throw QueryError(
                    .failedToParse, "The limit field in delete objects must be 0 or 1. Got \(limit)")
            }
            if limit == 0 { try command.refuseNumber(for: "limit=0") }
            statements.append(
                WriteStatement(
                    index: index, id: ids[index], document: document, filter: filter, isMulti: limit == 0,
                    isUpsert: false, collation: try document.givenCollation()))
        }
        return statements
    }
}
