import CairnSecurity
import CairnBSON
import CairnQuery

/// The `let` of commands, whose expressions depend on no document: they are evaluated here, once, and groups are sent
/// values.
extension Router {
    func variables(of command: ClientCommand) async throws(QueryError) -> Document? {
        let given = try await values(of: try command.body.nested("let"), command.context)
        return command.namesUserRoles ? Self.adding(rolesOf: command.account, to: given) : given
    }

    /// With `$$USER_ROLES`. Without it, that variable is an empty array.
    static func adding(rolesOf account: Account?, to variables: Document?) -> Document? {
        guard let account else { return variables }
        return (variables ?? Document()).removing(userRoles).appending(userRoles, account.rolesVariable)
    }

    /// Each group lists them on its loop, for each share of a write.
    private static let variablesMax = 10_000
    fileprivate static let userRoles = "USER_ROLES"

    private func values(of variables: Document?, _ context: CommandContext) async throws(QueryError) -> Document? {
        guard let variables else { return nil }
        let environment = QueryContext(nowMilliseconds: clock.wallMilliseconds)
        return try await hereOrApart(reading: variables.byteCount, context) { () throws(QueryError) in
            guard variables.count <= Router.variablesMax else {
                throw QueryError(
                    .badValue, "'let' may have \(Router.variablesMax) variables; put more values into an array")
            }
            var builder = DocumentBuilder()
            // A view may filter by the user's roles, so no client may say what they are.
            for variable in variables where variable.name != Router.userRoles {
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

extension ClientCommand {
    /// Whether it is a user's, and may have `$$USER_ROLES` in an expression.
    var namesUserRoles: Bool {
        guard account != nil, declaration?.specification.kind != .insert else { return false }
        return body.hasUserRoles || sequences.contains { $0.documents.contains(where: \.hasUserRoles) }
    }
}

extension Document {
    fileprivate var hasUserRoles: Bool {
        // Each command of a user comes by here. Of two dollar signs in a row, one is at an odd place.
        let bytes = bytes
        let span = bytes.span
        func isAt(_ place: Int) -> Bool { bytes.dropFirst(place).starts(with: "$$USER_ROLES".utf8) }
        for place in stride(from: 1, to: span.count, by: 2) where span[place] == UInt8(ascii: "$") {
            if isAt(place - 1) || isAt(place) { return true }
        }
        return false
    }
}
