import CairnBSON
import CairnBase
import CairnProtocol

/// One history of one cluster. Versions of two lineages cannot be compared: a recovery may take writes back.
package struct Lineage: Hashable, Sendable, CustomStringConvertible {
    let cluster: String
    let recoveries: Int

    package var description: String { "\(cluster)r\(recoveries)" }
}

extension Lineage {
    init?(_ text: Substring) {
        guard let (_, cluster, number) = text.wholeMatch(of: /([0-9a-f]+)r([0-9]+)/)?.output,
            let recoveries = Int(number)
        else { return nil }
        self.init(cluster: String(cluster), recoveries: recoveries)
    }
}

/// `2027-01-05T140307.412Z-LINEAGE`: the time of a backup's version, and whose it is. Names sort by time.
package struct BackupName: Hashable, Comparable, Sendable, CustomStringConvertible {
    package let description: String
    package let milliseconds: Int64
    package let lineage: Lineage

    init(_ version: Version, _ lineage: Lineage) {
        (milliseconds, self.lineage) = (version.milliseconds, lineage)
        let second = timeText(milliseconds - milliseconds % 1_000).dropLast().filter { $0 != ":" }
        description = "\(second).\(String(1_000 + milliseconds % 1_000).dropFirst())Z-\(lineage)"
    }

    /// - Parameter object: a name, alone or in its folder.
    package init?(_ object: String) {
        let text = object.split(separator: "/").last ?? ""
        guard let parts = text.wholeMatch(of: /([0-9-]{10}T[0-9]{2})([0-9]{2})([0-9.]{6}Z)-(\w+)/)?.output,
            let milliseconds = ISO8601.milliseconds("\(parts.1):\(parts.2):\(parts.3)"), let lineage = Lineage(parts.4)
        else { return nil }
        (description, self.milliseconds, self.lineage) = (String(text), milliseconds, lineage)
    }

    package static func < (left: Self, right: Self) -> Bool { left.description < right.description }
}

extension Version {
    package var milliseconds: Int64 { Int64(VersionClock.milliseconds(of: self)) }

    /// As BSON has room for it.
    var bits: Int64 { Int64(bitPattern: rawValue) }

    init(bits: Int64) { self.init(UInt64(bitPattern: bits)) }

    /// The last version of that millisecond.
    package init(endOf milliseconds: Int64) {
        self.init(
            VersionClock.version(milliseconds: UInt64(Swift.min(Swift.max(milliseconds, 0), 1 << 46)) + 1).rawValue - 1)
    }
}

/// As RFC 3339 has it, in UTC.
package func timeText(_ milliseconds: Int64) -> String {
    ISO8601.string(milliseconds: milliseconds) ?? "\(milliseconds)"
}
