import CairnBSON
import CairnBase

// Clients know versions as timestamps, one for each and in the same order: the seconds of the version, and as the
// increment its milliseconds within that second times 65,536, plus its counter, plus 1.
extension Timestamp {
    package init(_ version: Version) {
        let (seconds, rest) = version.rawValue.quotientAndRemainder(dividingBy: Version.inSecond)
        self.init(seconds: UInt32(clamping: seconds), increment: UInt32(rest + 1))
    }
}

extension Version {
    fileprivate static let inSecond: UInt64 = 1_000 << 16

    /// The last version at or before a timestamp.
    package init(_ time: Timestamp) {
        let next = UInt64(time.seconds) * Self.inSecond + Swift.min(UInt64(time.increment), Self.inSecond)
        self.init(Swift.max(next, 2) - 1)
    }
}
