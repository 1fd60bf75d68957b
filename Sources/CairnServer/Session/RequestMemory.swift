import CairnWire
import Logging
import NIOCore
import Synchronization

/// The memory reservations that the connections of one event loop have in the node's `AdmissionQueue`.
///
/// A large message is read only once its memory is reserved; until then its bytes stay with the client. A connection
/// asks when it has nothing else under way, so none holds a reservation while it waits for another.
final class RequestMemory {
    /// What a connection shows of its reservation. Only ``RequestMemory`` changes it.
    struct Reservation {
        fileprivate enum Phase: Equatable {
            case waiting
            /// For the next message, which had `receivedBytes` when it last made progress, `checks` checks ago.
            case granted(receivedBytes: Int = 0, checks: Int = 0)
            /// For the message that is being answered.
            case inUse
        }

        fileprivate var phase: Phase?

        var isWaiting: Bool { phase == .waiting }
        var isGranted: Bool { if case .granted = phase { true } else { false } }
    }

    /// A large message of which only the beginning has come.
    struct PartialMessage {
        /// So much has to come before memory is reserved, so that a length alone takes nothing from anybody.
        static let bytesMin = 64 << 10

        fileprivate let neededBytes: Int
        fileprivate let receivedBytes: Int
    }

    /// While others wait for memory, a client that has a reservation must send so many bytes in so many seconds.
    private static let progress = (bytes: 16 << 10, seconds: 5)

    private let shared: NodeShared
    /// Connections that have a reservation or wait for one, also closed ones whose writes have arrived.
    private var holders: [ConnectionID: ClientConnection] = [:]

    init(_ shared: NodeShared) { self.shared = shared }

    /// Takes note of the beginning of a connection's incomplete message, whose header has been checked.
    func notePartialMessage(_ bytes: ArraySlice<UInt8>, on connection: ClientConnection) {
        guard !connection.isEnding, !connection.isRouting,
            let length = (try? MessageHeader(parsing: bytes)).map({ Int($0.length) }),
            let neededBytes = Self.bytesNeeded(length: length, beginning: bytes)
        else { return }
        connection.partialMessage = PartialMessage(neededBytes: neededBytes, receivedBytes: bytes.count)
        reserveForPartialMessage(on: connection)
    }

    /// Reserves memory for an incomplete message once it is the next one, and has the socket read if that is granted.
    func reserveForPartialMessage(on connection: ClientConnection) {
        guard let message = connection.partialMessage else { return }
        if connection.reservation.phase == nil, connection.isReady, connection.waiting.isEmpty, !connection.isRouting {
            reserve(message.neededBytes, for: connection)
        }
        connection.adjustReading()
    }

    /// Whether the next message of a connection that is ready may be begun. If not, it is in the wait queue.
    func admit(_ message: ArraySlice<UInt8>, on connection: ClientConnection) -> Bool {
        if connection.reservation.phase == nil {
            guard !connection.isRouting, let neededBytes = Self.bytesNeeded(length: message.count, beginning: message)
            else { return true }
            reserve(neededBytes, for: connection)
        }
        guard !connection.reservation.isWaiting else { return false }
        connection.reservation.phase = .inUse
        return true
    }

    /// The memory for a message, compressed and not; nil for a small one, which needs no reservation.
    private static func bytesNeeded(length: Int, beginning: ArraySlice<UInt8>) -> Int? {
        // A size beyond the limit ends the connection when the message is read.
        let unpacked = min(max(OpCompressed.announcedByteCount(in: beginning) ?? 0, 0), WireLimits.messageBytesMax)
        return max(length, unpacked) > ClientMessage.bytesAtOnce ? length + unpacked : nil
    }

    private func reserve(_ byteCount: Int, for connection: ClientConnection) {
        let id = connection.id
        holders[id] = connection
        let isGranted = shared.requestAdmission.withLock { $0.claim(byteCount, for: id) }
        connection.reservation.phase = isGranted ? .granted() : .waiting
    }

    /// Gives up a connection's reservation, or its place in the wait queue.
    ///
    /// - Returns: the connections that get the memory; each is to be passed to ``grant(_:)`` on its own loop.
    func release(_ connection: ClientConnection) -> [ConnectionID] {
        guard connection.reservation.phase.take() != nil else { return [] }
        let id = connection.id
        holders[id] = nil
        return shared.requestAdmission.withLock { $0.release(id) }
    }

    /// - Returns: nil if the connection has left meanwhile, and thereby released the memory again.
    func grant(_ id: ConnectionID) -> ClientConnection? {
        holders[id]?.reservation.phase = .granted()
        return holders[id]
    }

    /// Closes connections that keep memory from others and do not use it. To be called every second.
    ///
    /// Calls are counted and not time: a node that stood still could not read what its clients sent.
    func closeStalledSenders() {
        var stalled: [ClientConnection] = []
        for connection in holders.values {
            guard case .granted(let before, let checks) = connection.reservation.phase else { continue }
            let received = connection.partialMessage?.receivedBytes ?? 0
            // A whole message waits for its client only if that does not read the replies before it.
            let waitsForClient = connection.waiting.isEmpty || !connection.isReady
            if received >= before + Self.progress.bytes || !waitsForClient {
                connection.reservation.phase = .granted(receivedBytes: received)
            } else {
                connection.reservation.phase = .granted(receivedBytes: before, checks: checks + 1)
                if checks + 1 >= Self.progress.seconds { stalled.append(connection) }
            }
        }
        guard let first = stalled.first, shared.requestAdmission.withLock({ $0.waitingCount > 0 }) else { return }
        let closed = stalled.prefix(ClientConnection.closedPerSecondMax)
        shared.logger.warning(
            "closed connections that stalled in a long message while others waited for memory",
            metadata: ["count": "\(closed.count)", "first": "\(first.remote)"])
        for connection in closed { connection.channel.close(promise: nil) }
    }
}
