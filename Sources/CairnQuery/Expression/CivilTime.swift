import CairnBSON
import Foundation
internal import _FoundationICU

/// A moment taken apart in the Gregorian calendar, extended to all years.
struct CivilTime: Sendable {
    var year: Int
    /// 1 to 12.
    var month: Int
    /// 1 to 31.
    var day: Int
    var hour = 0
    var minute = 0
    var second = 0
    var millisecond = 0

    static let dayMilliseconds: Int64 = 86_400_000

    init(year: Int, month: Int, day: Int) {
        self.year = year
        self.month = month
        self.day = day
    }

    /// - Parameter milliseconds: Since 1970, in whatever zone the parts shall be of.
    init(_ milliseconds: Int64) {
        let days = Int(Self.floored(milliseconds, by: Self.dayMilliseconds))
        // Not by multiplying the days: those of the first moment that there is begin before it.
        let remainder = Int(milliseconds % Self.dayMilliseconds)
        let rest = remainder < 0 ? remainder + Int(Self.dayMilliseconds) : remainder
        let date = CivilDate(days: days)
        (year, month, day) = (date.year, date.month, date.day)
        hour = rest / 3_600_000
        minute = rest / 60_000 % 60
        second = rest / 1000 % 60
        millisecond = rest % 1000
    }

    static func floored(_ value: Int64, by divisor: Int64) -> Int64 {
        let quotient = value / divisor
        return value % divisor < 0 ? quotient - 1 : quotient
    }

    /// Milliseconds since 1970 in the zone of the parts; parts may carry over. Beyond the first and the last moment that 64 bits reach it
    /// goes on at the other end.
    var milliseconds: Int64 {
        Int64(CivilDate.days(year: year, month: month, day: day)) &* Self.dayMilliseconds
            &+ Int64(hour) &* 3_600_000 &+ Int64(minute) &* 60_000 &+ Int64(second) &* 1000 &+ Int64(millisecond)
    }

    private var dayNumber: Int { CivilDate.days(year: year, month: month, day: day) }

    /// 1 (January 1st) to 366.
    var dayOfYear: Int { dayNumber - CivilDate.days(year: year, month: 1, day: 1) + 1 }

    /// 1 (Sunday) to 7 (Saturday).
    var dayOfWeek: Int { ((dayNumber + 4) % 7 + 7) % 7 + 1 }

    /// 1 (Monday) to 7 (Sunday).
    var isoDayOfWeek: Int { dayOfWeek == 1 ? 7 : dayOfWeek - 1 }

    /// 0 to 53; weeks begin on Sundays, and what comes before the first is week 0.
    var week: Int { (dayOfYear + 7 - dayOfWeek) / 7 }

    /// The ISO 8601 week and the year that it belongs to.
    var isoWeek: (year: Int, week: Int) {
        // The week is that of its Thursday.
        let thursday = CivilTime(Int64(dayNumber + 4 - isoDayOfWeek) &* Self.dayMilliseconds)
        return (thursday.year, (thursday.dayOfYear - 1) / 7 + 1)
    }

    /// Days since 1970 of a day of an ISO week; 1 is Monday.
    static func isoStart(year: Int, week: Int, day: Int) -> Int {
        let fourth = CivilDate.days(year: year, month: 1, day: 4)
        let weekday = CivilTime(Int64(fourth) * dayMilliseconds).isoDayOfWeek
        return fourth - (weekday - 1) + (week - 1) * 7 + (day - 1)
    }

    static let monthNames = [
        "January", "February", "March", "April", "May", "June", "July", "August", "September", "October", "November",
        "December",
    ]

    /// 1 to 12 for a month's name, whole or its first three letters, in any case.
    static func month(named name: String) -> Int? {
        let name = name.lowercased() == "sept" ? "sep" : name.lowercased()
        return monthNames.firstIndex { $0.lowercased() == name || $0.prefix(3).lowercased() == name }.map { $0 + 1 }
    }
}

/// A time zone of an expression: an offset, or a place whose offset changes.
enum Zone: Sendable {
    case fixed(seconds: Int)
    case place(TimeZone)

    static let utc = Zone.fixed(seconds: 0)
    /// Milliseconds of about 100,000 years.
    private static let farthest: Int64 = 3_200_000_000_000_000

    /// Foundation takes more: `GMT+5`, and ICU's names from Java's early days, by which `BST` is Bangladesh.
    private static let olsonNames: Set<String> = {
        let short = ["CET", "EET", "EST", "HST", "MET", "MST", "PRC", "ROC", "ROK", "UCT", "WET"]
        var status = U_ZERO_ERROR
        // Safety: ICU takes a null enumeration for an empty one, and each name is copied before the next is asked for.
        let all = unsafe swift_ucal_openTimeZones(&status)
        defer { unsafe swift_uenum_close(all) }
        var names = Set(short)
        while let next = unsafe swift_uenum_next(all, nil, &status) {
            let name = unsafe String(cString: next)
            if name.count != 3, !name.hasPrefix("SystemV/") { names.insert(name) }
        }
        return names
    }()

    /// - Throws: code 40485 for a name that is neither.
    init(_ name: String) throws(QueryError) {
        if name == "UTC" || name == "GMT" || name == "Z" {
            self = .utc
            return
        }
        if let first = name.first, first == "+" || first == "-" {
            // +HH, +HHMM or +HH:MM.
            var reader = DateReader(String(name.dropFirst()))
            if let hours = reader.number(digits: 2...2) {
                let hasColon = reader.take(":")
                let minutes = reader.number(digits: 2...2)
                if reader.isAtEnd, minutes != nil || !hasColon && name.utf8.count == 3 {
                    let seconds = hours * 3600 + (minutes ?? 0) * 60
                    self = .fixed(seconds: first == "-" ? -seconds : seconds)
                    return
                }
            }
        } else if Self.olsonNames.contains(name), let zone = TimeZone(identifier: name) {
            self = .place(zone)
            return
        }
        throw QueryError(ErrorCode(40485), "unrecognized time zone identifier: \"\(name)\"")
    }

    /// Whether it was given as UTC, or as an offset of nothing.
    var isUTC: Bool {
        if case .fixed(0) = self { true } else { false }
    }

    func offsetMilliseconds(at milliseconds: Int64) -> Int64 {
        switch self {
        case .fixed(let seconds): Int64(seconds) * 1000
        case .place(let zone):
            // No zone has rules for the time beyond.
            Int64(
                zone.secondsFromGMT(
                    for: Date(
                        timeIntervalSince1970: Double(min(max(milliseconds, -Self.farthest), Self.farthest)) / 1000)))
                * 1000
        }
    }

    func local(_ milliseconds: Int64) -> Int64 {
        milliseconds &+ offsetMilliseconds(at: milliseconds)
    }

    /// The moment at which clocks of the zone show `local`, one of two when they are put back. What they skip when they are put forward
    /// counts from the time before.
    func utc(_ local: Int64) -> Int64 {
        let near = offsetMilliseconds(at: local)
        let actual = offsetMilliseconds(at: local &- near)
        // West of Greenwich the skipped hour, taken for UTC, lies before the change.
        let isSkipped = actual > near && offsetMilliseconds(at: local &- actual) == near
        return local &- (isSkipped ? near : actual)
    }
}
