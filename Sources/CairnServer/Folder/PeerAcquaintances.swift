import CairnBase
import CairnFiles
import CairnProtocol
import CairnRaft
import Synchronization

/// Which data folder each peer came with, so that a node that comes back without its data is known for what it is.
///
/// A founder with an empty folder would vote as though it had never promised anything, and two of three such would found the
/// cluster anew over the one that still has the data. So a folder gets a number when it is made, every hello names it, and what
/// a peer came with first is remembered in `NODE_ID`. So is its latest generation, which an older copy of it lacks.
///
/// May be called on any thread.
final class PeerAcquaintances: Sendable {
    private let identity: Mutex<NodeIdentity>
    /// Held over a write, so that readers of ``identity`` never wait for the disk.
    private let writing = Mutex(())
    private let introductions = Mutex<[NodeID: Introduction]>([:])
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

    var generation: Int64 { identity.withLock { $0.generation } }

    /// What a peer ran with when it last called; nil before it has, and for an older release.
    func protections(of peer: NodeID) -> Set<Protection>? { introductions.withLock { $0[peer]?.protections } }

    /// A change takes a sync. One that cannot be written is not made, and the next call tries again.
    func remember(sharedRules: String?) {
        guard self.sharedRules != sharedRules else { return }
        try? change { $0.sharedRules = sharedRules }
    }

    /// Writes down that the cluster has risen to a level, which takes a sync.
    func remember(_ level: Level) throws { try change { $0.level = max($0.level, level) } }

    func remember(_ addresses: [NodeAddress]) throws { try change { $0.addresses = addresses } }

    /// Writes down the generations that peers have named since the last time, which takes a sync if there are any.
    ///
    /// - Parameter advancing: whether this folder begins its next one.
    func rememberGenerations(advancing: Bool) throws {
        let named = introductions.withLock { $0.mapValues(\.generation) }
        try change { identity in
            if advancing { identity.generation += 1 }
            for (peer, generation) in named where generation > identity.generations[peer] ?? 0 {
                identity.generations[peer] = generation
            }
        }
    }

    /// Lets a peer in, or says why not. A member of the cluster that is new is written down first, which takes a sync.
    func admit(_ peer: NodeID, folder: UInt64, isMember: Bool) throws(LinkRefusal) {
        if isMember, !knows(peer) {
            do { try change { $0.acquaintances[peer] = $0.acquaintances[peer] ?? folder } } catch {
                throw LinkRefusal(reason: "its data folder cannot be remembered: \(error)")
            }
        }
        guard identity.withLock({ $0.acquaintances[peer] ?? folder }) == folder else {
            throw Self.dismissal(of: peer, comingWith: "another data folder than before")
        }
    }

    /// Takes in what a peer says of itself, or says why it stays out.
    func admit(_ peer: NodeID, as introduction: Introduction) throws(LinkRefusal) {
        let written = identity.withLock { $0.generations[peer] ?? 0 }
        let isAdmitted = introductions.withLock { introductions in
            let last = introductions[peer]
            guard introduction.generation >= max(written, last?.generation ?? 0) else {
                // The connections of one process overtake each other.
                return introduction.run == last?.run
            }
            introductions[peer] = introduction
            return true
        }
        guard isAdmitted else { throw Self.dismissal(of: peer, comingWith: "an older copy of its data folder") }
    }

    private static func dismissal(of peer: NodeID, comingWith folder: String) -> LinkRefusal {
        LinkRefusal(
            reason: "it comes with \(folder), so what it had promised is lost: bring it back "
                + "with 'cairn node rejoin \(peer.rawValue) --data DIR ADDRESS'",
            isDismissal: true)
    }

    /// Makes a change durable, and then visible.
    private func change(_ edit: (inout NodeIdentity) -> Void) throws {
        try writing.withLock { _ in
            let current = identity.withLock { $0 }
            var next = current
            edit(&next)
            guard next != current else { return }
            try next.write(in: directory, fileSystem)
            identity.withLock { [next] in $0 = next }
        }
    }
}
