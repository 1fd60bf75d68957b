/// The three ways in which a read of several groups comes by one moment. Each sees all that was acknowledged before it.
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
    /// A group refuses a version that is far ahead of its clock, because it would have to follow. So while a node's
    /// clock is wrong, each group is read at its own promise, and the moments may differ by as long as those took.
    package static func agreed(from promised: [Version], wallMilliseconds: Int64) -> [Version] {
        guard let highest = promised.max(), let lowest = promised.min() else { return promised }
        let latest = VersionClock.milliseconds(of: highest)
        let bound = VersionClock().driftMillisecondsMax / 2
        let areClose =
            latest - VersionClock.milliseconds(of: lowest) <= bound
            && latest <= UInt64(max(0, wallMilliseconds)) + bound
        return areClose ? promised.map { _ in highest } : promised
    }

    /// For a joint read, which has the leaders close it: the end of this millisecond. What leaders give out in it is
    /// below, as far as clocks agree.
    ///
    /// - Parameter newest: the latest version that a leader has named because it was ahead.
    package static func toClose(wallMilliseconds: Int64, notBelow newest: Version) -> Version {
        max(newest, Version(VersionClock.version(milliseconds: UInt64(max(0, wallMilliseconds)) + 1).rawValue - 1))
    }
}
