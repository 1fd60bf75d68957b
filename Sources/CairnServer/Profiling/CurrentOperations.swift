import CairnBSON
import CairnRouter
import CairnScheduling
import CairnSecurity
import Foundation
import NIOCore

/// Lists and kills the operations that run on one event loop.
struct CurrentOperations {
    /// Bytes of a command that are shown.
    private static let commandBytesMax = 256 << 10

    private let router: Router
    private let connections: ClientConnections
    private let clock: LoopClock
    private let host: String
    private let loopCount: Int

    init(_ router: Router, _ connections: ClientConnections, _ clock: LoopClock, host: String, loopCount: Int) {
        self.loopCount = loopCount
        (self.router, self.connections, self.clock, self.host) = (router, connections, clock, host)
    }

    /// Describes each command that is being carried out, in the shape of `currentOp`.
    ///
    /// - Parameters:
    ///   - idleConnections: whether connections that wait for their client's next command are among them.
    ///   - idleCursors: whether cursors follow that wait for their client's next `getMore`.
    func list(idleConnections: Bool, idleCursors: Bool) async -> [Document] {
        var operations = await clock.compactMapYielding(Array(connections.all)) {
            $0.current != nil || idleConnections ? describe($0) : nil
        }
        operations += await router.transactions.unfinished(host: host)
        if idleCursors { operations += await router.cursors.idle(host: host) }
        return operations
    }

    private func describe(_ connection: ClientConnection) -> Document {
        var builder = DocumentBuilder()
        builder.append("type", "op")
        builder.append("host", host)
        let number = connection.id.shown(among: loopCount)
        builder.append("desc", "conn\(number)")
        builder.append("connectionId", .int32(number))
        builder.append("client", connection.remote)
        if let name = connection.applicationName { builder.append("appName", name) }
        if let metadata = connection.clientMetadata { builder.append("clientMetadata", metadata) }
        if let user = connection.login.account?.name { builder.append("effectiveUsers", [user].value(.user)) }
        builder.append("active", connection.current != nil)
        builder.append("currentOpTime", Date().ISO8601Format())
        guard let operation = connection.current else { return builder.finish() }
        let running = (NIODeadline.now() - operation.startedAt).nanoseconds
        let request = operation.request
        builder.append("opid", operation.number)
        if let session = request.body["lsid"] { builder.append("lsid", session) }
        builder.append("secs_running", running / 1_000_000_000)
        builder.append("microsecs_running", running / 1_000)
        builder.append("op", (request.command?.specification.kind ?? .command).rawValue)
        let collection: String = request.body.first?.value.stringValue ?? "$cmd"
        builder.append("ns", "\(request.database).\(collection)")
        builder.append("command", Self.shown(request.shownBody, within: Self.commandBytesMax))
        if request.command?.name == "createIndexes",
            let build = router.copier.builds.progress(on: "\(request.database).\(collection)").first
        {
            let percent = build.total > 0 ? build.done * 100 / build.total : 0
            let message = "Index Build: scanning collection"
            builder.append("msg", "\(message) \(message): \(build.done)/\(build.total) \(percent)%")
            builder.appendDocument("progress") { progress in
                progress.append("done", build.done)
                progress.append("total", build.total)
            }
        }
        if connection.isKilled { builder.append("killPending", true) }
        return builder.finish()
    }

    /// Cancels the operation of that number if it runs on this loop.
    ///
    /// - Parameter user: whose it has to be; nil for anybody's.
    /// - Returns: whether there was one.
    func kill(_ number: Int32, of user: Name?) -> Bool {
        guard let connection = connections.all.first(where: { $0.current?.number == number }),
            user == nil || connection.login.account?.name == user
        else { return false }
        connection.interrupt()
        return true
    }

    /// A long command keeps its short fields, by which filters find it. `$truncated` has the beginning of all of it.
    static func shown(_ command: Document, within bytesMax: Int) -> Document {
        guard command.byteCount > bytesMax else { return command }
        var builder = DocumentBuilder()
        var budget = bytesMax
        for field in command.prefix(64) where field.bytes.count <= budget / 2 && !field.isNamed("$truncated") {
            builder.append(element: field)
            budget -= field.bytes.count
        }
        builder.append("$truncated", ExtendedJSON.beginning(of: command, bytesMax: min(bytesMax / 2, 1_000)))
        return builder.finish()
    }
}
