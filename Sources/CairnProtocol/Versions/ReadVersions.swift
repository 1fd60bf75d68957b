import CairnBase

/// The ways in which a read of several groups comes by one moment. Each sees all that was acknowledged before it.
package enum ReadVersions {
    /// Without asking first: each group answers from its newest state and says until which version that will have been
    /// its state. The answers belong to one moment when the newest of what they saw lies within all of these.
    package static func areOneMoment(_ replies: some Sequence<CursorReply>) -> Bool {
        var (seen, settled) = (Version.zero, Version.max)
        for reply in replies {
            seen = max(seen, reply.version ?? .zero)
            settled = min(settled, reply.settled ?? .zero)
        }
        return seen <= settled
    }

    /// After each group has promised a version: the highest, for all. A group that is asked to read at it promises in
    /// turn never to commit at or below it.
    ///
    /// - Returns: nil when the promises are so far apart that some group would refuse to follow the highest.
    package static func agreed(from promised: [Version]) -> Version? {
        guard let highest = promised.max(), let lowest = promised.min() else { return nil }
        let spread = VersionClock.milliseconds(of: highest) - VersionClock.milliseconds(of: lowest)
        return spread <= VersionClock().driftMillisecondsMax / 2 ? highest : nil
    }

    /// For groups that cannot agree: each at its own version, if all have said the same twice. Between the two rounds
    /// there was a moment at which they all were in these states.
    package static func unchanged(from first: [AppliedState], to second: [AppliedState]) -> [Version]? {
        let versions = first.map(\.version)
        return versions == second.map(\.version) && !second.contains(where: \.hasStaged) ? versions : nil
    }

    /// For a joint read, which has the leaders close it: the end of this millisecond. What leaders give out in it is
    /// below, as far as clocks agree.
    ///
    /// - Parameter newest: the latest version that a leader has named because it was ahead.
    package static func toClose(wallMilliseconds: Int64, notBelow newest: Version) -> Version {
        max(newest, Version(VersionClock.version(milliseconds: UInt64(max(0, wallMilliseconds)) + 1).rawValue - 1))
    }
}
