import CairnBase
import CairnRaft
import Synchronization

/// Which peers this node pretends not to reach: frames to or from them vanish, as on a network that is cut, while the
/// connections stay open. They are those that fault injection names, and all while the node stands aside.
final class PeerBarrier: Sendable {
    struct Cut: Sendable {
        var outgoing: Set<NodeID> = []
        var incoming: Set<NodeID> = []
    }

    let standing: NodeStanding
    private let cut = Mutex(Cut())
    /// Spares the hot path the lock while nothing is cut.
    private let isActive = Atomic(false)

    init(standing: NodeStanding) { self.standing = standing }

    func set(_ newCut: Cut) {
        cut.withLock { $0 = newCut }
        isActive.store(!newCut.outgoing.isEmpty || !newCut.incoming.isEmpty, ordering: .releasing)
    }

    var current: Cut { cut.withLock { $0 } }

    func stopsSending(to peer: NodeID) -> Bool {
        standing.isAside || isActive.load(ordering: .acquiring) && cut.withLock { $0.outgoing.contains(peer) }
    }

    func stopsReceiving(from peer: NodeID) -> Bool { standing.isAside || isCut(from: peer) }

    /// By fault injection alone.
    func isCut(from peer: NodeID) -> Bool {
        isActive.load(ordering: .acquiring) && cut.withLock { $0.incoming.contains(peer) }
    }
}
