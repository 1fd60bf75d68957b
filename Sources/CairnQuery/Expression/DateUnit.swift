import CairnBSON

/// The units of date arithmetic.
enum DateUnit: String, Sendable {
    case year, quarter, month, week, day, hour, minute, second, millisecond

    init(_ value: Value, _ operation: String) throws(QueryError) {
        guard let text = value.asString?.string else {
            throw QueryError(
                ErrorCode(5_439_013), "\(operation) requires 'unit' to be a string, but got \(value.type.alias)")
        }
        guard let unit = DateUnit(rawValue: text) else {
            throw QueryError(
                .failedToParse, "\(operation) parameter 'unit' value cannot be recognized as a time unit: \(text)")
        }
        self = unit
    }

    /// The unit's length, where it is always the same.
    var fixedMilliseconds: Int64? {
        switch self {
        case .week: 7 * CivilTime.dayMilliseconds
        case .day: CivilTime.dayMilliseconds
        case .hour: 3_600_000
        case .minute: 60_000
        case .second: 1000
        case .millisecond: 1
        case .year, .quarter, .month: nil
        }
    }

    func adding(_ amount: Int64, to moment: Int64, zone: Zone) throws(QueryError) -> Int64 {
        if let unit = fixedMilliseconds {
            let (span, overflow) = unit.multipliedReportingOverflow(by: amount)
            // Days and weeks keep the time of day of the zone, shorter units the time that passes.
            let isCalendar = self == .day || self == .week
            let (sum, sumOverflow) = (isCalendar ? zone.local(moment) : moment).addingReportingOverflow(span)
            guard !overflow, !sumOverflow else { throw QueryError(ErrorCode(5_166_406), "date overflow") }
            return isCalendar ? zone.utc(sum) : sum
        }
        let months = self == .year ? 12 : (self == .quarter ? 3 : 1)
        guard (-1_000_000_000...1_000_000_000).contains(amount) else {
            throw QueryError(ErrorCode(5_166_406), "date overflow")
        }
        var time = CivilTime(zone.local(moment))
        let total = time.year * 12 + time.month - 1 + Int(amount) * months
        time.year = Int(CivilTime.floored(Int64(total), by: 12))
        time.month = total - time.year * 12 + 1
        guard abs(time.year) < 290_000_000 else { throw QueryError(ErrorCode(5_166_406), "date overflow") }
        time.day = min(time.day, CivilDate.daysIn(month: time.month, year: time.year))
        return zone.utc(time.milliseconds)
    }

    /// Whether the unit is shorter than a day: what passes of it does not depend on the zone's calendar.
    private var isShort: Bool {
        switch self {
        case .hour, .minute, .second, .millisecond: true
        default: false
        }
    }

    /// How many boundaries of the unit are passed on the way, as clocks of the zone show them. An hour that clocks skip has not passed.
    ///
    /// - Parameter startOfWeek: 1 (Monday) to 7.
    func difference(from start: Int64, to end: Int64, zone: Zone, startOfWeek: Int) throws(QueryError) -> Int64 {
        if self == .millisecond {
            let (difference, overflow) = end.subtractingReportingOverflow(start)
            guard !overflow else { throw QueryError(ErrorCode(5_166_308), "dateDiff overflowed") }
            return difference
        }
        let (first, last) = (zone.offsetMilliseconds(at: start), zone.offsetMilliseconds(at: end))
        let passed = ordinal(of: end &+ last, startOfWeek) - ordinal(of: start &+ first, startOfWeek)
        return isShort ? passed + (first - last) / (fixedMilliseconds ?? 1) : passed
    }

    /// How many boundaries of the unit lie between a fixed one and the local moment.
    private func ordinal(of local: Int64, _ startOfWeek: Int) -> Int64 {
        switch self {
        case .year: return Int64(CivilTime(local).year)
        case .quarter:
            let time = CivilTime(local)
            return Int64(time.year * 4 + (time.month - 1) / 3)
        case .month:
            let time = CivilTime(local)
            return Int64(time.year * 12 + time.month - 1)
        case .week:
            // 1970-01-01 was a Thursday (4).
            let days = CivilTime.floored(local, by: CivilTime.dayMilliseconds)
            return CivilTime.floored(days + Int64(4 - startOfWeek), by: 7)
        default: return CivilTime.floored(local, by: fixedMilliseconds ?? 1)
        }
    }

    /// The start of the bin of `size` units that the moment lies in. Bins are counted from 2000-01-01 in the zone.
    ///
    /// - Throws: code 5439006 for bins that no calendar has room for.
    func truncated(_ moment: Int64, size: Int64, zone: Zone, startOfWeek: Int) throws(QueryError) -> Int64 {
        guard isShort || size <= Self.binSizeMax else {
            throw QueryError(ErrorCode(5_439_006), "dateTrunc unsupported binSize value")
        }
        let origin = CivilTime(year: 2000, month: 1, day: 1).milliseconds
        if isShort { return bin(moment, zone.utc(origin), fixedMilliseconds ?? 1, size) }
        return zone.utc(truncated(local: zone.local(moment), size: size, startOfWeek: startOfWeek, origin: origin))
    }

    /// Of days and longer units.
    private static let binSizeMax: Int64 = 100_000_000_000

    private func truncated(local: Int64, size: Int64, startOfWeek: Int, origin: Int64) -> Int64 {
        switch self {
        case .year, .quarter, .month:
            let perUnit: Int64 = self == .year ? 12 : (self == .quarter ? 3 : 1)
            let time = CivilTime(local)
            let months = Int64(time.year - 2000) * 12 + Int64(time.month - 1)
            let (width, overflow) = perUnit.multipliedReportingOverflow(by: size)
            let start = overflow ? 0 : CivilTime.floored(months, by: width) * width
            return CivilTime(year: 2000, month: Int(start) + 1, day: 1).milliseconds
        case .week:
            // 2000-01-01 was a Saturday (6); the reference is the first such weekday on or after it.
            let reference = origin + Int64((startOfWeek - 6 + 7) % 7) * CivilTime.dayMilliseconds
            return bin(local, reference, 7 * CivilTime.dayMilliseconds, size)
        default: return bin(local, origin, fixedMilliseconds ?? 1, size)
        }
    }

    private func bin(_ local: Int64, _ origin: Int64, _ unit: Int64, _ size: Int64) -> Int64 {
        let (width, overflow) = unit.multipliedReportingOverflow(by: size)
        guard !overflow else { return origin }
        return origin &+ CivilTime.floored(local &- origin, by: width) &* width
    }
}
