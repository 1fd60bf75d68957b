import CairnBase
import CairnProtocol
import NIOCore
import Synchronization

/// A node's ``ClusterLevel``, for all of its threads.
///
/// An offer travels in a ping, behind ``LinkFrame/pingPrefix``, where releases that name no level do not look. A ping
/// is the second frame of every peer connection, so a caller whose second frame has no offer is of such a release.
final class NodeLevels: Sendable {
    private let state: Mutex<ClusterLevel>
    /// A copy, since it is asked for with each frame.
    private let current: Atomic<UInt16>

    init(node: NodeID, newest: Level, level: Level) {
        state = Mutex(
            ClusterLevel(
                node: node, known: Level.known.lowerBound...newest, level: level, release: CairnVersion.current))
        current = Atomic(level.rawValue)
    }

    /// The cluster's level.
    var level: Level { Level(rawValue: current.load(ordering: .relaxed)) }

    /// The payload of this node's pings.
    var ping: [UInt8] { LinkFrame.pingPrefix + state.withLock { $0.offer }.encoded }

    /// Takes in the offer that a frame makes or implies.
    ///
    /// - Returns: the level at which the two nodes speak.
    func hear(_ frame: LinkFrame, from peer: NodeID) throws(LinkRefusal) -> Level {
        let bytes = frame.kind == .ping ? frame.payload.readableBytesView.dropFirst(LinkFrame.pingPrefix.count) : nil
        let offer: LevelOffer
        do throws(ProtocolError) {
            offer = try LevelOffer(decoding: bytes.map { Array($0.prefix(64)) }?[...] ?? [])
        } catch {
            throw LinkRefusal(reason: "its offer of levels cannot be read: \(error.message)")
        }
        return try hear(offer, from: peer)
    }

    func hear(_ offer: LevelOffer, from peer: NodeID) throws(LinkRefusal) -> Level {
        try state.withLock { state in
            Result { () throws(ClusterLevel.Mismatch) in
                try state.hear(offer, from: peer)
                return state.agreed(with: peer) ?? .first
            }
        }.mapError { LinkRefusal(reason: $0.reason) }.get()
    }

    /// The level and the peers' offers as they are now.
    var snapshot: ClusterLevel { state.withLock { $0 } }

    /// Works at a higher level, which the disk has already.
    func rise(to level: Level) {
        state.withLock { $0.rise(to: level) }
        current.store(level.rawValue, ordering: .relaxed)
    }
}
