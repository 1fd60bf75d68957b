import CairnBSON
import CairnRouter
import CairnWire
import NIOCore

/// Sends commands to a node's router, as a driver does. This is the way of a user who may not route for itself.
///
/// It keeps to one node until that fails. Reads, and writes that can be numbered, are then repeated at the next node.
/// A cursor stays with the node that has opened it.
actor Relay {
    private static let connectionsMax = 100
    private static let cursorsMax = 100_000

    nonisolated let eventLoop: any EventLoop
    nonisolated var unownedExecutor: UnownedSerialExecutor { unsafe eventLoop.executor.asUnownedSerialExecutor() }

    private let credentials: Credentials?
    private let sessions: SessionPool
    private var place: Int
    /// A connection answers one command at a time.
    private var idle: [String: [WireConnection]] = [:]
    private var busy: [ObjectIdentifier: (connection: WireConnection, node: String, since: NIODeadline)] = [:]
    private var callCount = 0
    private var cursors: [Int64: String] = [:]
    private var isClosed = false

    /// - Parameter place: which of the nodes is tried first.
    init(credentials: Credentials?, sessions: SessionPool, eventLoop: any EventLoop, place: Int) {
        self.place = place
        self.credentials = credentials
        self.sessions = sessions
        self.eventLoop = eventLoop
    }

    /// The node that the relay keeps to, until that one fails.
    func usual(of nodes: [String]) -> String { nodes.isEmpty ? "" : nodes[place % nodes.count] }

    /// - Parameters:
    ///   - nodes: the client addresses of the cluster.
    ///   - chosen: the one node to ask.
    func run(_ command: ClientCommand, nodes: [String], timeout: Duration?, at chosen: String? = nil)
        async throws(ClientError) -> Document
    {
        var retry = RetryState(timeout: timeout ?? .seconds(15), backoff: .failover)
        var body = command.body.removing("$db").appending("$db", .text(command.database))
        let cursor = command.name == "killCursors" ? body["cursors"]?.asArray?[0] : body["getMore"]
        let pinned = cursor?.asInt64Exactly.flatMap { cursors.removeValue(forKey: $0) } ?? chosen
        if let timeout, cursor == nil, body["maxTimeMS"] == nil {
            body.append("maxTimeMS", .int64(max(TimeAmount(timeout).nanoseconds / 1_000_000, 1)))
        }
        let session = command.canBeNumbered ? sessions.take() : nil
        defer { if let session { sessions.giveBack(session) } }
        if let session {
            body.append("lsid", ["id": .binary(session.id)])
            body.append("txnNumber", .int64(session.number))
        }
        let isRepeatable = session != nil || cursor == nil && command.onlyReads
        var failure = ClientError(.unreachable, "all \(Self.connectionsMax) connections are busy")
        while retry.timeLeft > .zero, !nodes.isEmpty {
            guard !isClosed, !Task.isCancelled else { throw ClientError(.closed, "the operation was cancelled") }
            if callCount < Self.connectionsMax {
                let node = pinned ?? nodes[place % nodes.count]
                var wasSent = false
                do throws(ClientError) {
                    // The node's own answer to a time limit says more, so it gets a second for that.
                    let limit = timeout.map { _ in TimeAmount(retry.timeLeft + .seconds(1)) }
                    return try await send(body, command.sequences, to: node, timeout: limit, wasSent: &wasSent)
                } catch  where error.code == .unreachable && !Task.isCancelled {
                    if node == nodes[place % nodes.count] { place += 1 }
                    guard pinned == nil, isRepeatable || !wasSent else { throw error }
                    failure = error
                }
            }
            guard await retry.backOff() else { break }
        }
        throw failure
    }

    private func send(
        _ body: Document, _ sequences: [(name: String, documents: [Document])], to node: String, timeout: TimeAmount?,
        wasSent: inout Bool
    ) async throws(ClientError) -> Document {
        callCount += 1
        defer { callCount -= 1 }
        let connection = try await connection(to: node)
        busy[ObjectIdentifier(connection)] = (connection, node, .now())
        defer { busy[ObjectIdentifier(connection)] = nil }
        wasSent = true
        let reply: Document
        do throws(ConnectionError) {
            reply = try await connection.call(
                body, sequences: sequences.map { OpMsg.Sequence(name: $0.name, documents: $0.documents) },
                timeout: timeout)
        } catch {
            await connection.close()
            throw ClientError(Task.isCancelled ? .closed : .unreachable, "\(error)")
        }
        idle[node, default: []].append(connection)
        let stopping = [ErrorCode.shutdownInProgress, .interruptedAtShutdown].map { Int64($0.rawValue) }
        if let code = reply["code"]?.asInt64Exactly, stopping.contains(code) {
            throw ClientError(.unreachable, "\(node) is shutting down")
        }
        if let id = reply["cursor"]?.asDocument?["id"]?.asInt64Exactly, id != 0 {
            // So many were never read to their ends, and their nodes have long closed most of them.
            if cursors.count >= Self.cursorsMax { cursors.remove(at: cursors.startIndex) }
            cursors[id] = node
        }
        return reply
    }

    private func connection(to node: String) async throws(ClientError) -> WireConnection {
        while let connection = idle[node]?.popLast() { if await connection.isOpen { return connection } }
        let (host, port) = try ConnectionString(node).hosts[0]
        let connection = try await WireConnection.open(host: host, port: port, as: credentials, on: eventLoop)
        guard !isClosed else {
            await connection.close()
            throw ClientError(.closed, "the client is closed")
        }
        return connection
    }

    /// Gives up the calls to a node that keeps its connections and gives no sign of life, as a stopped process does.
    func watch() async {
        for node in Set(busy.values.filter { NIODeadline.now() - $0.since > .milliseconds(500) }.map(\.node)) {
            guard (try? await ClusterDiscovery.firstAlive(of: [node], as: credentials, on: eventLoop)) == nil else {
                continue
            }
            await close(
                busy.values.filter { $0.node == node }.map(\.connection) + (idle.removeValue(forKey: node) ?? []))
        }
    }

    func close() async {
        isClosed = true
        await close(busy.values.map(\.connection) + idle.values.joined())
    }

    private func close(_ connections: [WireConnection]) async {
        for connection in connections { await connection.close() }
    }
}

extension ClientCommand {
    fileprivate var onlyReads: Bool {
        let last = body["pipeline"]?.asArray.flatMap { Array($0).last }?.asDocument?.first?.name
        return declaration?.specification.effect == .reads && last != "$out" && last != "$merge"
    }

    /// Whether the drivers' specification of retryable writes lets it have a number, and it has none.
    fileprivate var canBeNumbered: Bool {
        func statements(_ field: String) -> [Document] {
            sequences.first { $0.name == field }?.documents ?? body[field]?.asArray?.compactMap(\.asDocument) ?? []
        }
        guard body["lsid"] == nil else { return false }
        return switch name {
        // Another node would give a document another `_id`, which another group might own.
        case "insert": statements("documents").allSatisfy { $0["_id"] != nil }
        case "update": statements("updates").allSatisfy { $0["multi"]?.isTruthy != true }
        case "delete": statements("deletes").allSatisfy { $0["limit"]?.isTruthy == true }
        case "findAndModify": true
        default: false
        }
    }
}
