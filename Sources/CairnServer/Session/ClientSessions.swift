import CairnBSON
import DequeModule
import NIOCore

/// What one event loop knows of its clients: their connections and sessions, what they did, and what they wait for.
///
/// - Note: not `Sendable`; its ``NodeLoop`` owns it.
final class ClientSessions {
    private(set) var connections: [ConnectionID: ClientConnection] = [:]
    var recentSessions = RecentSessions()
    var collectionUses = CollectionUses()
    var traffic = Traffic()
    /// How often it is asked for the plan of an operation that is only logged.
    var planQuestions = SecondQuota(perSecond: 10)
    var slowLinesWhileSaturated = SecondQuota(perSecond: 20)
    /// Since the last slow operation that was logged.
    var slowLinesLeftOut = 0
    /// Collections that had long answers lately: how long the last one was, and when that was.
    var longAnswers: [String: (byteCount: Int, at: NIODeadline)] = [:]
    /// Long answers that wait for room, in order.
    var answersWaiting: Deque<WaitingAnswer> = []
    /// Connections that have room for a long message or wait for it, also closed ones whose writes have arrived.
    var claimants: [ConnectionID: ClientConnection] = [:]
    var clusterTime = ClusterTime()

    /// Connections that were written to in this turn of the loop.
    private var unflushed: [ClientConnection] = []
    private var nextConnection: UInt64
    private var nextOperation: Int32 = 1
    private var randomSource = SystemRandomNumberGenerator()

    private static let longAnswerMemory = TimeAmount.seconds(5)

    /// - Parameter index: the loop's place among those of the node.
    init(loop index: Int) {
        // Numbers of connections are unique within the node, and say which loop has them.
        nextConnection = UInt64(index) << ConnectionID.numberBits | 1
    }

    func open(_ channel: any Channel) -> ConnectionID {
        let id = ConnectionID(rawValue: nextConnection)
        nextConnection += 1
        connections[id] = ClientConnection(id: id, channel: channel)
        return id
    }

    func remove(_ id: ConnectionID) -> ClientConnection? { connections.removeValue(forKey: id) }

    /// Has what a connection gathers leave at the end of this turn, with that of the others.
    func flushAtEndOfTurn(_ connection: ClientConnection) {
        unflushed.append(connection)
        guard unflushed.count == 1 else { return }
        // Safety: a connection is written to on its own loop only.
        connection.channel.eventLoop.assumeIsolatedUnsafeUnchecked().execute { [self] in flushConnections() }
    }

    private func flushConnections() {
        let written = unflushed
        unflushed = []
        for connection in written { connection.flush() }
    }

    func everySecond() {
        clusterTime.followWallClock()
        guard !longAnswers.isEmpty else { return }
        let now = NIODeadline.now()
        longAnswers = longAnswers.filter { now - $0.value.at < Self.longAnswerMemory }
    }

    func nextRequestID() -> Int32 {
        defer { nextOperation &+= 1 }
        return nextOperation
    }

    /// Sixteen random bytes with the marks of a version 4 UUID.
    func randomUUID() -> [UInt8] {
        var bytes = (0..<16).map { _ in UInt8.random(in: 0...255, using: &randomSource) }
        bytes[6] = bytes[6] & 0x0F | 0x40
        bytes[8] = bytes[8] & 0x3F | 0x80
        return bytes
    }
}
