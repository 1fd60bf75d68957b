import CairnBase
import CairnProtocol
import CairnStorage

/// The versions that a tablet keeps beyond its history, because cursors of routers still read at them. Each is kept for
/// a while after a router has named it, so one that dies leaves nothing behind.
///
/// - Invariant: the engine retains each version exactly as long as it is here.
struct SnapshotLeases {
    /// Each costs compactions a comparison for every key that they see twice.
    private static let countMax = 10_000

    /// When each ends, by the monotonic clock in milliseconds.
    private var ends: [Version: UInt64] = [:]

    func contains(_ version: Version) -> Bool { ends[version] != nil }

    /// A version that is gone already is passed over: its readers get their error when they come.
    mutating func renew(_ versions: [Version], in engine: Engine, now: UInt64) {
        for version in versions {
            guard contains(version) || ends.count < Self.countMax && (try? engine.retain(version)) != nil else {
                continue
            }
            ends[version] = now + SnapshotsBody.leaseMilliseconds
        }
    }

    mutating func expire(in engine: Engine, now: UInt64) {
        for (version, end) in ends where end <= now {
            engine.release(version)
            ends[version] = nil
        }
    }
}
