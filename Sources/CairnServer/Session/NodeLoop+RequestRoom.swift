import CairnWire
import Logging
import NIOCore
import Synchronization

/// A long message of which only the beginning has come.
struct IncomingMessage {
    /// So much has to come before a message claims room, so that a length alone takes nothing from anybody.
    static let shownBytes = 64 << 10

    /// What it needs of the ``AdmissionQueue``.
    let neededBytes: Int
    let receivedBytes: Int
}

/// Where a connection stands with the ``AdmissionQueue``.
enum RoomClaim: Equatable {
    case waiting
    /// For its next message, which had so many bytes when it last made progress, so many looks ago.
    case granted(receivedBytes: Int = 0, looks: Int = 0)
    /// For the message that is being answered.
    case inUse

    var isGranted: Bool { if case .granted = self { true } else { false } }
}

// A long message is read only when there is room for it; until then its bytes stay with its client. A connection asks
// when it has nothing else under way, so none holds room while it waits for more.
extension NodeLoop {
    /// While others wait for room, a client that has some must send so many bytes in so many seconds.
    private static let progress = (bytes: 16 << 10, seconds: 5)
    /// To close costs a system call, and the next second is soon enough.
    private static let closedAtOnceMax = 500

    /// Takes in the bytes of a connection's incomplete message, whose header has been checked.
    func noteIncoming(_ bytes: ArraySlice<UInt8>, on id: ConnectionID) {
        guard let connection = sessions.connections[id], !connection.isEnding, !connection.isRouting,
            let length = (try? MessageHeader(parsing: bytes)).map({ Int($0.length) }),
            let neededBytes = ClientMessage.roomNeeded(length: length, beginning: bytes)
        else { return }
        connection.incoming = IncomingMessage(neededBytes: neededBytes, receivedBytes: bytes.count)
        claimRoomForIncoming(on: connection)
    }

    /// Asks for room for an incomplete message once it is the next one, and has the socket read if there is some.
    func claimRoomForIncoming(on connection: ClientConnection) {
        guard let incoming = connection.incoming else { return }
        if connection.claim == nil, connection.isReady, connection.waiting.isEmpty, !connection.isRouting {
            claimRoom(incoming.neededBytes, for: connection)
        }
        connection.adjustReading()
    }

    /// Whether the next message of a connection that is ready may be begun. If not, the connection goes on later.
    func takeRoom(for message: ArraySlice<UInt8>, on connection: ClientConnection) -> Bool {
        if connection.claim == nil {
            guard !connection.isRouting,
                let neededBytes = ClientMessage.roomNeeded(length: message.count, beginning: message)
            else { return true }
            claimRoom(neededBytes, for: connection)
        }
        guard connection.claim != .waiting else { return false }
        connection.claim = .inUse
        return true
    }

    private func claimRoom(_ byteCount: Int, for connection: ClientConnection) {
        let id = connection.id
        sessions.claimants[id] = connection
        connection.claim = shared.requestRoom.withLock { $0.claim(byteCount, for: id) } ? .granted() : .waiting
    }

    /// Gives a connection's room, or its place in line, to the next ones.
    func releaseRoom(of connection: ClientConnection) {
        guard connection.claim.take() != nil else { return }
        let id = connection.id
        sessions.claimants[id] = nil
        for next in shared.requestRoom.withLock({ $0.release(id) }) {
            siblings[next.loopIndex].onLoop { $0.roomGranted(to: next) }
        }
    }

    private func roomGranted(to id: ConnectionID) {
        // It may have left meanwhile, and has given the room back then.
        guard let connection = sessions.claimants[id] else { return }
        connection.claim = .granted()
        proceedInNextTurn(on: connection, in: .tasks)
    }

    /// Ends connections that keep room from others and do not use it. To be called every second.
    ///
    /// Looks are counted and not time: a node that stood still could not read what its clients sent.
    func closeStalledSenders() {
        var stalled: [ClientConnection] = []
        for connection in sessions.claimants.values {
            guard case .granted(let before, let looks)? = connection.claim else { continue }
            let received = connection.incoming?.receivedBytes ?? 0
            // A whole message waits for its client only if that does not take the answers before it.
            let waitsForClient = connection.waiting.isEmpty || !connection.isReady
            if received >= before + Self.progress.bytes || !waitsForClient {
                connection.claim = .granted(receivedBytes: received)
            } else {
                connection.claim = .granted(receivedBytes: before, looks: looks + 1)
                if looks + 1 >= Self.progress.seconds { stalled.append(connection) }
            }
        }
        guard let first = stalled.first, shared.requestRoom.withLock({ $0.waitingCount > 0 }) else { return }
        let closed = stalled.prefix(Self.closedAtOnceMax)
        shared.logger.warning(
            "closed connections that stalled in a long message while others waited for room",
            metadata: ["count": "\(closed.count)", "first": "\(first.remote)"])
        for connection in closed { connection.channel.close(promise: nil) }
    }
}

extension ClientMessage {
    /// The memory for a message, packed and unpacked; nil for a short one, which every connection may have.
    fileprivate static func roomNeeded(length: Int, beginning: ArraySlice<UInt8>) -> Int? {
        // A size beyond the limit ends the connection when the message is read.
        let unpacked = min(max(OpCompressed.announcedByteCount(in: beginning) ?? 0, 0), WireLimits.messageBytesMax)
        return max(length, unpacked) > bytesAtOnce ? length + unpacked : nil
    }
}
