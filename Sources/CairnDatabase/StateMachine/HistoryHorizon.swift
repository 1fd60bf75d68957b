import CairnBase
import CairnProtocol
import CairnStorage

/// Decides below which version a tablet may forget what was superseded, and when it looks for that.
struct HistoryHorizon {
    private static let lookMilliseconds: UInt64 = 10_000

    private let historyMilliseconds: UInt64
    private var horizon = Version(rawValue: 0)
    /// The last applied version, and when it was first seen by the monotonic clock.
    private var quiet: (version: Version, since: UInt64)?
    private var nextLookAt: UInt64 = 0

    init(historyMilliseconds: UInt64) { self.historyMilliseconds = historyMilliseconds }

    /// The horizon after an entry, if it has moved.
    mutating func moved(byApplying version: Version) -> Version? {
        let milliseconds = VersionClock.milliseconds(of: version)
        // Once a second is often enough.
        guard milliseconds >= VersionClock.milliseconds(of: horizon) + historyMilliseconds + 1_000 else { return nil }
        horizon = VersionClock.version(milliseconds: milliseconds - historyMilliseconds)
        return horizon
    }

    /// The horizon, if it is time for a look. Where no entries come, it is the last one once that is older than the
    /// history. Both clocks have to say so: the wall clock may be set, and readers take their versions from it.
    mutating func look(applied: Version, _ context: EvaluationContext) -> Version? {
        let now = context.monotonicMilliseconds
        if quiet?.version != applied { quiet = (applied, now) }
        guard now >= nextLookAt else { return nil }
        nextLookAt = now + Self.lookMilliseconds
        if let quiet, now > quiet.since + historyMilliseconds,
            context.nowMilliseconds > VersionClock.milliseconds(of: applied) + historyMilliseconds
        {
            horizon = applied
        }
        return horizon
    }
}
