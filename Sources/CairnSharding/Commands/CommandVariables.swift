import CairnBSON
import CairnQuery

/// The `let` of commands, whose expressions depend on no document: they are evaluated here, once, and groups are sent
/// values.
extension Router {
    func variables(of command: ClientCommand) async throws(QueryError) -> Document? {
        try await values(of: try command.body.nested("let"), command.context)
    }

    func values(of variables: Document?, _ context: CommandContext) async throws(QueryError) -> Document? {
        guard let variables else { return nil }
        let environment = QueryContext(nowMilliseconds: clock.wallMilliseconds)
        return try await hereOrApart(context) { () throws(QueryError) in
            var builder = DocumentBuilder()
            for variable in variables {
                let value = try Expression(parsing: variable.value, context: environment).evaluate(Document())
                builder.append(variable.name, value ?? .null)
                guard builder.byteCount <= Update.documentBytesMax else {
                    throw QueryError(
                        .bsonObjectTooLarge, "the variables of a command exceed \(Update.documentBytesMax) bytes")
                }
            }
            return builder.finish()
        }
    }
}
