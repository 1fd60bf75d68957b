import CairnBase
import CairnRaft
import Synchronization

/// Whether peers say that this node has no place in the cluster: it was removed, given up, has lost data, or is weaker
/// than the cluster requires.
///
/// If that is true, the node would do harm by going on: two nodes that were given up are a majority of three. If a peer
/// is mistaken, it must not be able to end the others. So on one peer's word the node *stands aside*, as if its network
/// were cut, until that peer takes it back. It ends when a second one says the same.
///
/// May be called on any thread.
final class NodeStanding: Sendable {
    enum Consequence: Sendable {
        /// The peer has said so before.
        case unchanged
        case standAside
        case end
    }

    private let dismissal = Mutex<(peer: NodeID, reason: String)?>(nil)
    /// Spares the hot path the lock.
    private let aside = Atomic(false)

    var isAside: Bool { aside.load(ordering: .acquiring) }

    /// Why the node stands aside, for its owner and its clients.
    var explanation: String? {
        dismissal.withLock { $0 }.map { "this node stands aside, because node \($0.peer.rawValue) says: \($0.reason)" }
    }

    func dismissed(by peer: NodeID, because reason: String) -> Consequence {
        dismissal.withLock { dismissal in
            if let first = dismissal?.peer { return first == peer ? .unchanged : .end }
            dismissal = (peer, reason)
            aside.store(true, ordering: .releasing)
            return .standAside
        }
    }

    /// - Returns: whether the node takes part again because of it.
    func admitted(by peer: NodeID) -> Bool {
        dismissal.withLock { dismissal in
            guard dismissal?.peer == peer else { return false }
            dismissal = nil
            aside.store(false, ordering: .releasing)
            return true
        }
    }
}
