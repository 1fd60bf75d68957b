import CairnBSON

/// Dates as text by a format of `%` letters, as `$dateToString` and `$dateFromString` take it.
enum DateText {
    /// What an ISO 8601 moment in UTC looks like.
    static let iso = "%Y-%m-%dT%H:%M:%S.%LZ"
    private static let writtenLetters = Set("bBdGHjLmMSwuUVYzZ%")
    private static let readLetters = Set("bBdGHjLmMSuVYzZ%")

    /// - Throws: codes 18535 and 18536 for a letter that no date is written (or read) by.
    static func check(_ format: String, forReading: Bool) throws(QueryError) {
        var letters = format[...]
        while let character = letters.popFirst() {
            try WorkMeter.pass(1)
            guard character == "%" else { continue }
            guard let letter = letters.popFirst() else {
                throw QueryError(ErrorCode(18535), "Unmatched '%' at end of format string")
            }
            guard (forReading ? readLetters : writtenLetters).contains(letter) else {
                throw QueryError(ErrorCode(18536), "Invalid format character '%\(letter)' in format string")
            }
        }
    }

    /// - Precondition: ``check(_:forReading:)`` let the format pass.
    static func format(_ milliseconds: Int64, _ format: String, zone: Zone) throws(QueryError) -> String {
        var growth = Growth()
        let time = CivilTime(zone.local(milliseconds))
        var text = ""
        var rest = format.unicodeScalars[...]
        func padded(_ number: Int, _ width: Int) -> String {
            let digits = String(abs(number))
            return (number < 0 ? "-" : "") + String(repeating: "0", count: max(0, width - digits.count)) + digits
        }
        while let scalar = rest.popFirst() {
            try growth.reach(text.utf8.count)
            guard scalar == "%", let letter = rest.popFirst() else {
                text.unicodeScalars.append(scalar)
                continue
            }
            switch letter {
            case "Y": text += padded(time.year, 4)
            case "m": text += padded(time.month, 2)
            case "d": text += padded(time.day, 2)
            case "H": text += padded(time.hour, 2)
            case "M": text += padded(time.minute, 2)
            case "S": text += padded(time.second, 2)
            case "L": text += padded(time.millisecond, 3)
            case "j": text += padded(time.dayOfYear, 3)
            case "w": text += String(time.dayOfWeek)
            case "u": text += String(time.isoDayOfWeek)
            case "U": text += padded(time.week, 2)
            case "V": text += padded(time.isoWeek.week, 2)
            case "G": text += padded(time.isoWeek.year, 4)
            case "b": text += CivilTime.monthNames[time.month - 1].prefix(3)
            case "B": text += CivilTime.monthNames[time.month - 1]
            case "z":
                let minutes = Int(zone.offsetMilliseconds(at: milliseconds) / 60_000)
                text += (minutes < 0 ? "-" : "+") + padded(abs(minutes) / 60, 2) + padded(abs(minutes) % 60, 2)
            case "Z": text += String(zone.offsetMilliseconds(at: milliseconds) / 60_000)
            default: text.unicodeScalars.append(letter)
            }
        }
        return text
    }

    static func failure(_ text: String, _ why: String) -> QueryError {
        QueryError(.conversionFailure, "Error parsing date string '\(text)'; \(why)")
    }

    /// Reads by a format.
    ///
    /// - Parameter zone: what the text is in. Any but UTC excludes a zone in the text.
    /// - Precondition: ``check(_:forReading:)`` let the format pass.
    static func parse(_ text: String, format: String, zone: Zone) throws(QueryError) -> Int64 {
        var reader = DateReader(text)
        var moment = ReadMoment()
        var iso: (year: Int?, week: Int?, day: Int?) = (nil, nil, nil)
        var rest = format.unicodeScalars[...]
        while let scalar = rest.popFirst() {
            try WorkMeter.pass(1)
            guard !reader.isAtEnd else { throw failure(text, "Data missing for format \(format)") }
            guard scalar == "%", let letter = rest.popFirst(), letter != "%" else {
                guard reader.take(scalar) else { throw failure(text, "Format literal not found: \(scalar)") }
                continue
            }
            func number(_ digits: ClosedRange<Int>) throws(QueryError) -> Int {
                guard let number = reader.number(digits: digits) else {
                    throw failure(text, "a number was expected for %\(letter)")
                }
                return number
            }
            switch letter {
            case "Y": moment.year = try number(4...4)
            case "m": moment.month = try number(1...2)
            case "d": moment.day = try number(1...2)
            case "H": moment.hour = try number(1...2)
            case "M": moment.minute = try number(1...2)
            case "S": moment.second = try number(1...2)
            case "L":
                guard let milliseconds = reader.fraction(digits: 3) else {
                    throw failure(text, "a number was expected for %L")
                }
                moment.millisecond = milliseconds
            case "j":
                guard moment.year != nil else {
                    throw failure(text, "A 'day of year' can only come after a year has been found")
                }
                moment.month = 1
                moment.day = 1
                moment.extraDays = try number(1...3) - 1
            case "G": iso.year = try number(1...4)
            case "V": iso.week = try number(1...2)
            case "u": iso.day = try number(1...1)
            case "b", "B":
                guard let month = reader.month() else { throw failure(text, "A textual month could not be found") }
                moment.month = month
            case "z":
                guard let minutes = reader.zone() else {
                    throw failure(text, "The timezone could not be found in the database")
                }
                moment.offset = minutes
            default:
                let isNegative = reader.take("-")
                guard isNegative || reader.take("+") else { throw failure(text, "an offset was expected for %Z") }
                let minutes = try number(1...5)
                moment.offset = isNegative ? -minutes : minutes
            }
        }
        guard reader.isAtEnd else { throw failure(text, "Trailing data") }
        if iso.year != nil || iso.week != nil || iso.day != nil {
            guard moment.year == nil, moment.month == nil, moment.day == nil else {
                throw failure(text, "Mixing of ISO dates with natural dates is not allowed")
            }
            guard let year = iso.year else { throw failure(text, "The parsed date was invalid") }
            let start = CivilTime(
                Int64(CivilTime.isoStart(year: year, week: iso.week ?? 1, day: iso.day ?? 1))
                    * CivilTime.dayMilliseconds)
            (moment.year, moment.month, moment.day) = (start.year, start.month, start.day)
        }
        return try moment.milliseconds(of: text, in: zone)
    }
}

/// What was found in a text that stands for a moment.
struct ReadMoment {
    var year: Int?
    var month: Int?
    var day: Int?
    var hour: Int?
    var minute: Int?
    var second: Int?
    var millisecond: Int?
    /// Minutes east of Greenwich.
    var offset: Int?
    /// Days to be added at the end.
    var extraDays = 0

    /// - Throws: ``ErrorCode/conversionFailure`` when the date is incomplete, or none of the calendar.
    func milliseconds(of text: String, in zone: Zone) throws(QueryError) -> Int64 {
        guard let year, let month, let day else {
            throw QueryError(
                .conversionFailure,
                "an incomplete date/time string has been found, with elements missing: \"\(text)\"")
        }
        var time = CivilTime(year: year, month: month, day: day)
        guard (1...12).contains(month), day >= 1, day <= CivilDate.daysIn(month: month, year: year) else {
            throw DateText.failure(text, "The parsed date was invalid")
        }
        (time.hour, time.minute, time.second) = (hour ?? 0, minute ?? 0, second ?? 0)
        time.millisecond = millisecond ?? 0
        guard time.hour < 24, time.minute < 60, time.second < 60 else {
            throw DateText.failure(text, "The parsed time was invalid")
        }
        time.day += extraDays
        guard let offset else { return zone.utc(time.milliseconds) }
        guard zone.isUTC else {
            throw QueryError(
                .conversionFailure,
                "you cannot pass in a date/time string with GMT offset together with a timezone argument")
        }
        return time.milliseconds - Int64(offset) * 60_000
    }
}
