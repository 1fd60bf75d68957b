import CairnBSON
import CairnRouter
import CairnSecurity
import CairnWire
import NIOCore

/// Whoever has sent a request to the console, and what they may do.
struct Viewer: Sendable {
    let loops: [NodeLoop]
    let channel: any Channel
    /// Nil for a stranger.
    let account: Account?

    var shared: NodeShared { loops[0].shared }

    /// Whether it may read the metrics without a login: on a node that requires users, from the node's own machine or
    /// with a certificate of its authority.
    var isKnown: Bool { shared.users.mode != .require || channel.isLocal || shared.tls.certificate(of: channel) != nil }

    var mayMonitor: Bool { isKnown || account?.rights.allow(onCluster: [.serverStatus]) == true }

    /// Whether it gets to data at all. A stranger does so only from the node's machine: the HTTP port may be open to
    /// a monitoring system where the client port is not.
    var mayBrowse: Bool { account != nil || shared.users.mode != .require && channel.isLocal }

    func may(_ action: Action) -> Bool { mayBrowse && account?.rights.allow(onCluster: [action]) ?? true }

    /// `HOST:PORT`.
    var address: String { "\(channel.remoteAddress?.ipAddress ?? "local"):\(channel.remoteAddress?.port ?? 0)" }

    /// Gives a command as if it had come to the client port, through the same checks of rights and the same audit.
    func run(_ command: Document, in database: String, milliseconds: Int = 15_000) async throws(QueryError) -> Document
    {
        guard mayBrowse else { throw QueryError(.unauthorized, "log in first") }
        let body = command.appending("maxTimeMS", Value(milliseconds)).appending("$db", .text(database))
        let bytes = OpMsg(body: body).encoded(requestID: 1, responseTo: 0)
        guard case .request(let request)? = try? ClientMessage(parsing: bytes[...], shared.commands) else {
            throw QueryError(.invalidBSON, "that cannot be sent as a command: it is too large, or nested too deeply")
        }
        let reply = await loops[0].perform { loop in
            let connection = ClientConnection(id: ConnectionID(rawValue: 0), channel: channel, on: loop.eventLoop)
            connection.login.account = account
            connection.clientMetadata = ["application": ["name": "console"]]
            return await loop.dispatcher.run(request, on: connection, node: loop) ?? Document()
        }
        let failure = reply["ok"]?.isTruthy == true ? reply["writeErrors"]?.asArray?[0]?.asDocument : reply
        guard let failure else { return reply }
        let details = failure["errInfo"]?.asDocument?["details"].map { ": \(ExtendedJSON.string(from: $0))" } ?? ""
        throw QueryError(
            ErrorCode(Int32(truncatingIfNeeded: failure["code"]?.intExactly ?? 1)),
            (failure["errmsg"]?.stringValue ?? "the command has failed") + details)
    }

    /// The first batch of a command's cursor, which is closed then.
    ///
    /// - Returns: also whether there was more.
    func documents(of command: Document, in database: String) async throws(QueryError) -> (
        batch: [Document], isCut: Bool
    ) {
        let cursor = try await run(command, in: database)["cursor"]?.asDocument
        let batch = cursor?["firstBatch"]?.asArray?.compactMap(\.asDocument) ?? []
        guard let id = cursor?["id"], id.isTruthy, let name = cursor?["ns"]?.stringValue?.splitAtDots(maxSplits: 1).last
        else {
            return (batch, false)
        }
        _ = try? await run(["killCursors": .text(String(name)), "cursors": [id]], in: database)
        return (batch, true)
    }
}
