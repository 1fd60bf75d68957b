import CairnFiles
import CairnProtocol
import CairnRaft
import Synchronization

/// Which data folder each peer came with, so that a node that comes back without its data is known for what it is.
///
/// A founder with an empty folder would vote as though it had never promised anything, and two of three such would found the
/// cluster anew over the one that still has the data. So a folder gets a number when it is made, every hello names it, and what
/// a peer came with first is remembered in `NODE_ID`.
///
/// May be called on any thread.
final class PeerAcquaintances: Sendable {
    private let identity: Mutex<NodeIdentity>
    private let directory: String
    private let fileSystem: any FileSystem

    init(_ identity: NodeIdentity, in directory: String, _ fileSystem: any FileSystem) {
        self.identity = Mutex(identity)
        self.directory = directory
        self.fileSystem = fileSystem
    }

    /// Whether a node has run with some folder, as far as this one has seen.
    func knows(_ node: NodeID) -> Bool { identity.withLock { $0.node == node || $0.acquaintances[node] != nil } }

    var sharedRules: String? { identity.withLock { $0.sharedRules } }

    /// A change takes a sync. One that cannot be written is not made, and the next call tries again.
    func remember(sharedRules: String?) {
        identity.withLock { identity in
            guard identity.sharedRules != sharedRules else { return }
            var next = identity
            next.sharedRules = sharedRules
            if (try? next.write(in: directory, fileSystem)) != nil { identity = next }
        }
    }

    /// Writes down that the cluster has risen to a level, which takes a sync.
    func remember(_ level: Level) throws {
        try identity.withLock { identity in
            var next = identity
            next.level = max(identity.level, level)
            try next.write(in: directory, fileSystem)
            identity = next
        }
    }

    /// Lets a peer in, or says why not. A member of the cluster that is new is written down first, which takes a sync.
    func admit(_ peer: NodeID, folder: UInt64, isMember: Bool) throws(LinkRefusal) {
        let failure: LinkRefusal? = identity.withLock { identity in
            if let known = identity.acquaintances[peer] {
                guard known != folder else { return nil }
                return LinkRefusal(
                    reason:
                        "it comes with another data folder than before, so what it had promised is lost: bring it back "
                        + "with 'cairn node rejoin \(peer.rawValue) --data DIR ADDRESS'",
                    isDismissal: true)
            }
            guard isMember else { return nil }
            var next = identity
            next.acquaintances[peer] = folder
            do { try next.write(in: directory, fileSystem) } catch {
                return LinkRefusal(reason: "its data folder cannot be remembered: \(error)")
            }
            identity = next
            return nil
        }
        if let failure { throw failure }
    }
}
