import CairnSecurity
import CairnBSON
import CairnQuery
import Glibc

/// The `let` of commands, whose expressions depend on no document: they are evaluated here, once, and groups are sent
/// values.
struct CommandVariables {
    let work: Offloader
    let snapshots: Snapshots

    func evaluate(_ command: ClientCommand) async throws(QueryError) -> Document? {
        let time = command.namesClusterTime ? try await snapshots.clusterTime(command.context) : nil
        var given = try await values(of: try command.body.nested("let"), at: time, command.context)
        if let time { given = Self.adding(time, to: given) }
        return command.namesUserRoles ? Self.adding(rolesOf: command.account, to: given) : given
    }

    /// With `$$USER_ROLES`. Without it, that variable is an empty array.
    static func adding(rolesOf account: Account?, to variables: Document?) -> Document? {
        guard let account else { return variables }
        return (variables ?? Document()).removing(userRoles).appending(userRoles, account.rolesVariable)
    }

    static func adding(_ time: Timestamp, to variables: Document?) -> Document {
        (variables ?? Document()).removing(clusterTimeName).appending(clusterTimeName, .timestamp(time))
    }

    private static let clusterTimeName = "CLUSTER_TIME"

    /// Each group lists them on its loop, for each part of a write.
    private static let variablesMax = 10_000
    private static let userRoles = "USER_ROLES"

    private func values(
        of variables: Document?, at time: Timestamp?, _ context: CommandContext
    ) async throws(QueryError) -> Document? {
        guard let variables else { return nil }
        let environment = QueryContext(nowMilliseconds: work.clock.wallMilliseconds, clusterTime: time)
        return try await work.offloadIfLong(reading: variables.byteCount, context) { () throws(QueryError) in
            guard variables.count <= Self.variablesMax else {
                throw QueryError(
                    .badValue, "'let' may have \(Self.variablesMax) variables; put more values into an array")
            }
            var (builder, environment) = (DocumentBuilder(), environment)
            // A view may filter by the user's roles, so no client may say what they are.
            for variable in variables where variable.name != Self.userRoles {
                builder.append(variable.name, try environment.define(variable.name.string, as: variable.value))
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
    var namesUserRoles: Bool { account != nil && names("$$USER_ROLES") }

    /// Whether it may have `$$CLUSTER_TIME` in an expression.
    var namesClusterTime: Bool { names(Document.clusterTimeVariable) }

    private func names(_ variable: StaticString) -> Bool {
        guard declaration?.specification.kind != .insert else { return false }
        return body.mentions(variable) || sequences.contains { $0.documents.contains { $0.mentions(variable) } }
    }
}

extension Document {
    static let clusterTimeVariable: StaticString = "$$CLUSTER_TIME"

    /// Whether a variable's name, with its dollar signs, is anywhere in the bytes. Each command but an insertion comes
    /// by here.
    func mentions(_ variable: StaticString) -> Bool {
        let count = variable.utf8CodeUnitCount
        // Safety: `place` stays within the bytes, and at least `count` of them are left wherever they are compared.
        return unsafe bytes.withUnsafeBytes { bytes in
            guard let start = bytes.baseAddress else { return false }
            var place = 0
            while place + count <= bytes.count,
                let found = unsafe memchr(start + place, Int32(UInt8(ascii: "$")), bytes.count - count - place + 1)
            {
                if unsafe memcmp(found, variable.utf8Start, count) == 0 { return true }
                place = unsafe UnsafeRawPointer(found) - start + 1
            }
            return false
        }
    }
}
