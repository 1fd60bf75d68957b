import CairnBSON

// Dates put together from their parts and taken apart into them.
extension ExpressionOperators {
    static let dateParts: [String: Parse] = [
        "$dateFromParts": { (parser, value, name) throws(QueryError) in
            let names = [
                "year", "month", "day", "hour", "minute", "second", "millisecond", "timezone", "isoWeekYear", "isoWeek",
                "isoDayOfWeek",
            ]
            let operands = try parser.named(
                value, name, names, required: 0, codes: ArgumentCodes(notObject: 40519, unknown: 40518))
            let given = operands.map { $0 != nil }
            let isISO = given[8]
            guard isISO || given[0] else {
                throw QueryError(
                    ErrorCode(40516), "$dateFromParts requires either 'year' or 'isoWeekYear' to be present")
            }
            guard isISO || !given[9] && !given[10] else {
                throw QueryError(ErrorCode(40489), "$dateFromParts does not allow mixing natural dates with ISO dates")
            }
            guard !isISO || !given[0] && !given[1] && !given[2] else {
                throw QueryError(ErrorCode(40525), "$dateFromParts does not allow mixing ISO dates with natural dates")
            }
            let nodes = operands.map { $0 ?? .constant(nil) }
            return parser.folded(
                .nary({ (values) throws(QueryError) in try assembled(values, given) }, nodes), nodes)
        },
        "$dateToParts": { (parser, value, name) throws(QueryError) in
            let operands = try parser.named(
                value, name, ["date", "timezone", "iso8601"], required: 1,
                codes: ArgumentCodes(notObject: 40524, unknown: 40520, missing: 40522))
            let (hasZone, hasISO) = (operands[1] != nil, operands[2] != nil)
            let nodes = operands.map { $0 ?? .constant(nil) }
            return parser.folded(
                .nary(
                    { (values) throws(QueryError) in
                        guard let zone = try zone(values[1], isGiven: hasZone) else { return .null }
                        var isISO = false
                        if hasISO {
                            guard let value = values[2], !value.isNullish else { return .null }
                            guard case .bool(let flag) = value else {
                                throw QueryError(
                                    ErrorCode(40521), "iso8601 must evaluate to a bool, found \(value.type.alias)")
                            }
                            isISO = flag
                        }
                        guard let value = values[0], !value.isNullish else { return .null }
                        return .document(parts(of: CivilTime(zone.local(try moment(value))), isISO: isISO))
                    }, nodes), nodes)
        },
    ]

    private static func parts(of time: CivilTime, isISO: Bool) -> Document {
        var builder = DocumentBuilder()
        if isISO {
            builder.append("isoWeekYear", Int32(clamping: time.isoWeek.year))
            builder.append("isoWeek", Int32(time.isoWeek.week))
            builder.append("isoDayOfWeek", Int32(time.isoDayOfWeek))
        } else {
            builder.append("year", Int32(clamping: time.year))
            builder.append("month", Int32(time.month))
            builder.append("day", Int32(time.day))
        }
        builder.append("hour", Int32(time.hour))
        builder.append("minute", Int32(time.minute))
        builder.append("second", Int32(time.second))
        builder.append("millisecond", Int32(time.millisecond))
        return builder.finish()
    }

    /// - Parameters:
    ///   - values: in the order of `$dateFromParts`' names.
    ///   - given: which of them the expression has; the others are those of a year's begin.
    private static func assembled(_ values: [Value?], _ given: [Bool]) throws(QueryError) -> Value? {
        func part(_ index: Int, _ standard: Int, _ name: String, isShort: Bool = true) throws(QueryError) -> Int? {
            guard given[index] else { return standard }
            guard let value = values[index], !value.isNullish else { return nil }
            guard let number = value.intExactly else {
                throw QueryError(
                    ErrorCode(40515),
                    "'\(name)' must evaluate to an integer, found \(value.type.alias) with value :\(brief: value)")
            }
            guard !isShort || Int16(exactly: number) != nil else {
                throw QueryError(
                    ErrorCode(31034), "'\(name)' must evaluate to a value in the range [-32768, 32767]; value \(number)"
                )
            }
            return number
        }
        func year(_ index: Int, _ name: String, _ code: Int32) throws(QueryError) -> Int? {
            guard let year = try part(index, 1970, name, isShort: false) else { return nil }
            guard (1...9999).contains(year) else {
                throw QueryError(
                    ErrorCode(code), "'\(name)' must evaluate to an integer in the range 1 to 9999, found \(year)")
            }
            return year
        }
        guard let hour = try part(3, 0, "hour"), let minute = try part(4, 0, "minute"),
            let second = try part(5, 0, "second", isShort: false),
            let millisecond = try part(6, 0, "millisecond", isShort: false),
            let zone = try zone(values[7], isGiven: given[7])
        else { return .null }
        let days: Int
        if given[8] {
            guard let year = try year(8, "isoWeekYear", 31095), let week = try part(9, 1, "isoWeek"),
                let day = try part(10, 1, "isoDayOfWeek")
            else { return .null }
            days = CivilTime.isoStart(year: year, week: week, day: day)
        } else {
            guard let year = try year(0, "year", 40523), let month = try part(1, 1, "month"),
                let day = try part(2, 1, "day")
            else { return .null }
            days = CivilDate.days(year: year, month: month, day: day)
        }
        let local = Int64(days) * CivilTime.dayMilliseconds + Int64(hour) * 3_600_000 + Int64(minute) * 60_000
        let (seconds, isLong) = Int64(second).multipliedReportingOverflow(by: 1000)
        let (sum, isLarge) = local.addingReportingOverflow(seconds)
        let (total, isTooLarge) = sum.addingReportingOverflow(Int64(millisecond))
        guard !isLong, !isLarge, !isTooLarge else {
            throw QueryError(.durationOverflow, "the date of $dateFromParts is out of range")
        }
        return .date(milliseconds: zone.utc(total))
    }
}
