import CairnBSON
import CairnWire
import NIOCore

/// What answers to a connection wait for without asking anyone: a new topology, or an amount of time. A wait is a timer and a
/// suspended task; it ends with the connection.
final class ConnectionWait {
    let isForTopology: Bool
    private let timer: Scheduled<Void>
    private var continuation: CheckedContinuation<Void, Never>?

    init(isForTopology: Bool, timer: Scheduled<Void>, continuation: CheckedContinuation<Void, Never>) {
        self.isForTopology = isForTopology
        self.timer = timer
        self.continuation = continuation
    }

    func end() {
        timer.cancel()
        continuation?.resume()
        continuation = nil
    }
}

extension NodeLoop {
    /// Returns when the topology is another than `known`, when the time is over, or when the connection is gone.
    func awaitTopologyChange(from known: TopologyVersion, milliseconds: Int64, on connection: ClientConnection) async {
        await wait(milliseconds, isForTopology: true, on: connection) { [shared] in shared.topology.version == known }
    }

    /// Returns after that time, or when the connection is gone.
    func pause(milliseconds: Int64, on connection: ClientConnection) async {
        await wait(milliseconds, isForTopology: false, on: connection) { true }
    }

    private func wait(
        _ milliseconds: Int64, isForTopology: Bool, on connection: ClientConnection, while isWanted: () -> Bool
    ) async {
        guard milliseconds > 0, isWanted(), sessions.connections[connection.id] != nil else { return }
        await withCheckedContinuation { continuation in
            // Once more: the way here may lead over an executor's queue.
            guard isWanted(), sessions.connections[connection.id] != nil else { return continuation.resume() }
            let id = connection.id
            let timer = eventLoop.scheduleTask(in: .milliseconds(milliseconds)) { [weak self] in
                guard let self else { return }
                assumeIsolated { $0.endWait(on: id) }
            }
            connection.wait = ConnectionWait(isForTopology: isForTopology, timer: timer, continuation: continuation)
        }
    }

    private func endWait(on id: ConnectionID) { sessions.connections[id]?.endWait() }

    /// `hello` has something new to say.
    func endTopologyWaits() {
        for connection in sessions.connections.values where connection.wait?.isForTopology == true {
            connection.endWait()
        }
    }
}
