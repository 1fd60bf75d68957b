import Algorithms

/// Which versions a merge has to keep, as known when it began.
///
/// Readers may look from the horizon on, and at the versions that are pinned. An entry written at `v` and superseded at
/// `s` is what readers at `v ..< s` see; it is needed if there may be one.
struct RetainedVersions: Sendable {
    let horizon: UInt64
    /// Ascending.
    let pins: [UInt64]
    /// Of keys that begin so, nothing is needed that is superseded.
    var transientPrefix: [UInt8]?

    func hasHistory(_ key: BorrowedBytes) -> Bool {
        transientPrefix?.withBorrowedBytes { $0.commonPrefixLength(with: key) < $0.count } ?? true
    }

    func isNeeded(_ version: UInt64, supersededAt superseded: UInt64) -> Bool {
        if superseded > horizon { return true }
        let first = pins.partitioningIndex { $0 >= version }
        return first < pins.count && pins[first] < superseded
    }

    /// Whether nobody can look from before `version` any more, so that what it deleted is gone for all.
    func isSeenByAll(_ version: UInt64) -> Bool {
        version <= horizon && (pins.first.map { $0 >= version } ?? true)
    }
}
