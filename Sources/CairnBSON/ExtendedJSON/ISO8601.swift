/// Dates as Extended JSON writes them: `2012-12-24T12:15:30.501Z`, in the proleptic Gregorian calendar.
package enum ISO8601 {
    /// The text for the years up to 9999; nil for others. The relaxed format writes out those from 1970 on.
    package static func string(milliseconds: Int64, fromYear year: Int = 1970) -> String? {
        let firstDay = CivilDate.days(year: year, month: 1, day: 1)
        // 253,402,300,800,000 is the start of the year 10000.
        guard milliseconds >= firstDay * 86_400_000, milliseconds < 253_402_300_800_000 else { return nil }
        let (later, rest) = (Int(milliseconds) - firstDay * 86_400_000).quotientAndRemainder(dividingBy: 86_400_000)
        let days = firstDay + later
        let date = CivilDate(days: days)
        let second = rest / 1000
        var text = "\(padded(date.year, 4))-\(padded(date.month, 2))-\(padded(date.day, 2))"
        text += "T\(padded(second / 3600, 2)):\(padded(second / 60 % 60, 2)):\(padded(second % 60, 2))"
        if rest % 1000 != 0 { text += ".\(padded(rest % 1000, 3))" }
        return text + "Z"
    }

    /// Milliseconds since 1970 for a date with a time; nil if it is malformed. The zone is Z, +hh:mm, +hhmm or +hh.
    package static func milliseconds(_ text: String) -> Int64? {
        var rest = Array(text.utf8)[...]
        guard let year = number(&rest, 4), take(&rest, "-"), let month = number(&rest, 2), take(&rest, "-"),
            let day = number(&rest, 2), take(&rest, "T"), let hour = number(&rest, 2), take(&rest, ":"),
            let minute = number(&rest, 2)
        else { return nil }
        var second = 0
        var fraction = 0
        if take(&rest, ":") {
            guard let value = number(&rest, 2) else { return nil }
            second = value
            if take(&rest, ".") {
                var digits = 0
                while let digit = rest.first, digit >= 0x30, digit <= 0x39 {
                    if digits < 3 { fraction = fraction * 10 + Int(digit - 0x30) }
                    digits += 1
                    rest = rest.dropFirst()
                }
                guard digits > 0 else { return nil }
                for _ in min(digits, 3)..<3 { fraction *= 10 }
            }
        }
        guard let offset = zone(&rest), rest.isEmpty else { return nil }
        guard (1...12).contains(month), day >= 1, day <= CivilDate.daysIn(month: month, year: year), hour <= 23,
            minute <= 59, second <= 59
        else { return nil }
        let days = CivilDate.days(year: year, month: month, day: day)
        return Int64((days * 86_400 + hour * 3600 + minute * 60 + second - offset) * 1000 + fraction)
    }

    private static func zone(_ rest: inout ArraySlice<UInt8>) -> Int? {
        if take(&rest, "Z") { return 0 }
        let sign: Int
        if take(&rest, "+") {
            sign = 1
        } else if take(&rest, "-") {
            sign = -1
        } else {
            return nil
        }
        guard let hours = number(&rest, 2) else { return nil }
        if rest.isEmpty { return sign * hours * 3600 }
        _ = take(&rest, ":")
        guard let minutes = number(&rest, 2) else { return nil }
        return sign * (hours * 3600 + minutes * 60)
    }

    private static func number(_ rest: inout ArraySlice<UInt8>, _ digits: Int) -> Int? {
        guard rest.count >= digits else { return nil }
        var value = 0
        for digit in rest.prefix(digits) {
            guard digit >= 0x30, digit <= 0x39 else { return nil }
            value = value * 10 + Int(digit - 0x30)
        }
        rest = rest.dropFirst(digits)
        return value
    }

    private static func take(_ rest: inout ArraySlice<UInt8>, _ character: Unicode.Scalar) -> Bool {
        guard rest.first == UInt8(ascii: character) else { return false }
        rest = rest.dropFirst()
        return true
    }

    private static func padded(_ value: Int, _ width: Int) -> String {
        let digits = "\(value)"
        return String(repeating: "0", count: max(0, width - digits.utf8.count)) + digits
    }
}
