import CairnBase
import CairnProtocol

/// The snapshots that a router's commands and cursors read at outside transactions.
///
/// A pipeline comes back to the collections that it joins for as long as its cursor lives, which may be longer than
/// groups keep their history. So the router names its old snapshots to all replicas, since any may come to lead.
struct OpenSnapshots {
    /// Several times within a lease, and within the shortest history.
    private static let renewalNanoseconds = SnapshotsBody.leaseMilliseconds * 1_000_000 / 4

    private struct Entry {
        weak var reading: RouterTransaction?
    }

    private var entries: [Entry] = []
    private var renewedAt: UInt64 = 0

    mutating func add(_ reading: RouterTransaction) {
        if entries.count == entries.capacity { entries.removeAll { $0.reading == nil } }
        entries.append(Entry(reading: reading))
    }

    /// The versions to name now; none for most calls.
    mutating func due(now: UInt64) -> [Version] {
        guard now >= renewedAt + Self.renewalNanoseconds else { return [] }
        renewedAt = now
        entries.removeAll { $0.reading == nil }
        let old = entries.compactMap(\.reading).filter { $0.began + Self.renewalNanoseconds <= now }
        return Set(old.compactMap(\.state.snapshot)).sorted()
    }
}
