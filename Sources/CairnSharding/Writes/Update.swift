import CairnBSON
import CairnQuery

extension Router {
    /// `update`: see ``StatementWriter`` for who carries out what.
    func update(_ command: ClientCommand) async throws(QueryError) -> Document {
        let namespace = try namespace(of: command)
        let statements = try await apartIfMany(command) { () throws(QueryError) in
            try Router.updateStatements(of: command)
        }
        let variables = try await variables(of: command)
        let stamp = command.session ?? command.routersStamp ?? caller.takeSession()
        defer { if command.session == nil { caller.giveBack(stamp) } }
        let writer = StatementWriter(
            router: self, operation: .update, namespace: namespace, stamp: stamp,
            mayBeRetry: command.session != nil || command.routersStamp != nil, variables: variables,
            options: WriteOptions(command.body), command.context)
        try await writer.run(statements, ordered: command.body.flag("ordered") ?? true)
        return try await reply(to: writer.outcome, isUpdate: true)
    }

    private static func updateStatements(of command: ClientCommand) throws(QueryError) -> [WriteStatement] {
        let documents = try statements(of: command, field: "updates")
        let ids = try statementIDs(of: command, count: documents.count)
        var statements: [WriteStatement] = []
        statements.reserveCapacity(documents.count)
        for (index, document) in documents.enumerated() {
            guard let filter = try document.nested("q") else {
                throw QueryError(
                    .missingRequiredField, "BSON field 'update.updates.q' is missing but a required field")
            }
            guard document["u"] != nil else {
                throw QueryError(
                    .missingRequiredField, "BSON field 'update.updates.u' is missing but a required field")
            }
            if document["sort"] != nil, document.flag("multi") == true {
                throw QueryError(.failedToParse, "Cannot specify sort with multi=true")
            }
            if document.flag("multi") == true { try command.refuseNumber(for: "multi=true") }
            statements.append(
                WriteStatement(
                    index: index, id: ids[index], document: document, filter: filter,
                    isMulti: document.flag("multi") ?? false, isUpsert: document.flag("upsert") ?? false,
                    collation: try document.givenCollation()))
        }
        return statements
    }
}
