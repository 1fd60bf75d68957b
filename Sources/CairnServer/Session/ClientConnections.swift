import NIOCore

/// The open client connections of one event loop, and the numbers that it gives to them and to their replies.
///
/// - Note: not `Sendable`; its ``NodeLoop`` owns it.
final class ClientConnections {
    var traffic = Traffic()

    private var byID: [ConnectionID: ClientConnection] = [:]
    /// Connections that were written to in this loop iteration.
    private var unflushed: [ClientConnection] = []
    private var nextConnection: UInt64
    private var nextMessage: Int32 = 1

    /// - Parameter index: the loop's place among those of the node.
    init(loop index: Int) {
        // Numbers of connections are unique within the node, and say which loop has them.
        nextConnection = UInt64(index) << ConnectionID.numberBits | 1
    }

    subscript(id: ConnectionID) -> ClientConnection? { byID[id] }

    var all: Dictionary<ConnectionID, ClientConnection>.Values { byID.values }

    func open(_ channel: any Channel) -> ConnectionID {
        let id = ConnectionID(rawValue: nextConnection)
        nextConnection += 1
        byID[id] = ClientConnection(id: id, channel: channel)
        return id
    }

    func remove(_ id: ConnectionID) -> ClientConnection? { byID.removeValue(forKey: id) }

    /// Sends a connection's buffered replies at the end of this loop iteration, with those of the others.
    func flushAtEndOfIteration(_ connection: ClientConnection) {
        unflushed.append(connection)
        guard unflushed.count == 1 else { return }
        // Safety: a connection is written to on its own loop only.
        connection.channel.eventLoop.assumeIsolatedUnsafeUnchecked().execute { [self] in
            for connection in exchange(&unflushed, with: []) { connection.flush() }
        }
    }

    func nextRequestID() -> Int32 {
        defer { nextMessage &+= 1 }
        return nextMessage
    }
}
