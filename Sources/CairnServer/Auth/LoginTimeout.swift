import Logging
import NIOCore

/// Closes idle connections that have not logged in, on a node that requires it.
///
/// A driver's monitor never logs in, and asks for `hello` every ten seconds. So such a connection may stay while it
/// completes messages, unless the node is short of connections for users.
enum LoginTimeout {
    /// To be called about once a second.
    static func enforce(on connections: ClientConnections, _ shared: NodeShared) {
        guard shared.users.mode == .require else { return }
        let now = NIODeadline.now()
        let count = shared.connectionCount
        let isCrowded = count.placesTaken * 10 >= shared.configuration.connectionsMax * 9 || count.lacksDescriptors
        var closed = 0
        for connection in connections.all where connection.login.account == nil {
            // An awaitable `hello` that waits is activity too.
            let isActive =
                connection.isAnswering && connection.isWritable
                || connection.login.seen?.answers != connection.answerCount
            guard let seen = connection.login.seen, isCrowded || !isActive else {
                connection.login.seen = (connection.answerCount, now)
                continue
            }
            guard now - seen.at >= .seconds(isCrowded ? 2 : seen.answers == 0 ? 10 : 300) else { continue }
            connection.channel.close(promise: nil)
            closed += 1
            if closed == ClientConnection.closedPerSecondMax { break }
        }
        guard closed > 0 else { return }
        shared.logger.notice("connections that did not log in were ended", metadata: ["count": "\(closed)"])
    }
}
