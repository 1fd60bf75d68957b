import CairnBSON

/// A date as people and spreadsheets write it, with a time and a zone or without. One without a zone is in UTC.
///
/// `2024-01-31`, `2024/1/31`, `31.01.2024`, `31 Jan 2024` and `January 31, 2024` have one reading. `1/2/2024` has one
/// for each ``DateOrder``. A year of two digits is from 1969 to 2068, as in POSIX.
struct WrittenDate {
    private enum Part {
        case number(Int, digits: Int)
        case month(Int)
    }

    /// Since 1970; nil where that order gives no date.
    private(set) var dayFirst: Int64?
    private(set) var monthFirst: Int64?
    /// True if its year has two digits, so that it could also stand first.
    private(set) var hasShortYear = false

    private static let months = [
        "january", "february", "march", "april", "may", "june", "july", "august", "september", "october", "november",
        "december",
    ]

    subscript(order: DateOrder) -> Int64? { order == .dayFirst ? dayFirst : monthFirst }

    init?(_ text: Span<UInt8>) {
        var index = 0
        guard text.count <= 48, let first = Self.part(text, &index), let separator = Self.separator(text, &index),
            let second = Self.part(text, &index), let other = Self.separator(text, &index),
            let third = Self.part(text, &index), let time = Self.time(text, from: index)
        else { return nil }
        func moment(_ year: Int, _ month: Int, _ day: Int) -> Int64? {
            guard (1...12).contains(month), (1...CivilDate.daysIn(month: month, year: year)).contains(day) else {
                return nil
            }
            return Int64(CivilDate.days(year: year, month: month, day: day)) * 86_400_000 + time
        }
        guard case .number(let last, let lastDigits) = third else { return nil }
        let year = lastDigits == 2 ? last + (last < 69 ? 2000 : 1900) : last
        let isNumeric = separator == other && separator != ASCII.space
        switch (first, second, lastDigits) {
        case (.number(let year, digits: 4), .number(let month, digits: ...2), ...2) where isNumeric:
            dayFirst = moment(year, month, last)
            monthFirst = dayFirst
        case (.number(let day, digits: ...2), .month(let month), 2),
            (.number(let day, digits: ...2), .month(let month), 4),
            (.month(let month), .number(let day, digits: ...2), 4):
            dayFirst = moment(year, month, day)
            monthFirst = dayFirst
        case (.number(let day, digits: ...2), .number(let month, digits: ...2), 4)
        where isNumeric && separator == ASCII.point:
            dayFirst = moment(year, month, day)
            monthFirst = dayFirst
        case (.number(let one, digits: ...2), .number(let two, digits: ...2), 4) where isNumeric,
            (.number(let one, digits: ...2), .number(let two, digits: ...2), 2) where isNumeric:
            (dayFirst, monthFirst) = (moment(year, two, one), moment(year, one, two))
            hasShortYear = lastDigits == 2
        default: return nil
        }
        guard dayFirst != nil || monthFirst != nil else { return nil }
    }

    private static func part(_ text: Span<UInt8>, _ index: inout Int) -> Part? {
        let start = index
        if let number = number(text, &index, digits: 1...4) { return .number(number, digits: index - start) }
        let name = word(text, &index)
        return name.utf8.count < 3 ? nil : months.firstIndex { $0.hasPrefix(name) }.map { .month($0 + 1) }
    }

    /// The first of the up to two characters between two parts.
    private static func separator(_ text: Span<UInt8>, _ index: inout Int) -> UInt8? {
        guard index < text.count, "-/., ".utf8.contains(text[index]) else { return nil }
        let separator = text[index]
        index += 1
        _ = take(" ", text, &index)
        return separator
    }

    /// Milliseconds from midnight in UTC for the rest of the text; 0 if there is none.
    private static func time(_ text: Span<UInt8>, from start: Int) -> Int64? {
        guard start < text.count else { return 0 }
        var index = start
        _ = take(",", text, &index)
        guard take("T", text, &index) || take(" ", text, &index), var hour = number(text, &index, digits: 1...2),
            take(":", text, &index), let minute = number(text, &index, digits: 2...2)
        else { return nil }
        var (second, millisecond) = (0, 0)
        if take(":", text, &index) {
            guard let whole = number(text, &index, digits: 2...2) else { return nil }
            second = whole
            if take(".", text, &index) || take(",", text, &index) {
                let start = index
                guard let fraction = number(text, &index, digits: 1...9) else { return nil }
                millisecond = (index - start..<9).reduce(fraction) { value, _ in value * 10 } / 1_000_000
            }
        }
        _ = take(" ", text, &index)
        switch word(text, &index) {
        case "am" where (1...12).contains(hour): hour %= 12
        case "pm" where (1...12).contains(hour): hour = hour % 12 + 12
        case "", "z", "utc", "gmt": break
        default: return nil
        }
        guard hour < 24, minute < 60, second < 60, let offset = offset(text, from: index) else { return nil }
        return Int64(((hour * 60 + minute - offset) * 60 + second) * 1_000 + millisecond)
    }

    /// Minutes east of UTC for the rest of the text; 0 if there is none.
    private static func offset(_ text: Span<UInt8>, from start: Int) -> Int? {
        guard start < text.count else { return 0 }
        var index = start
        let isWest = take("-", text, &index)
        guard isWest || take("+", text, &index), let hours = number(text, &index, digits: 2...2) else { return nil }
        let minutes = take(":", text, &index) || index < text.count ? number(text, &index, digits: 2...2) : 0
        guard let minutes, hours < 24, minutes < 60, index == text.count else { return nil }
        return (hours * 60 + minutes) * (isWest ? -1 : 1)
    }

    private static func number(_ text: Span<UInt8>, _ index: inout Int, digits: ClosedRange<Int>) -> Int? {
        let start = index
        var value = 0
        while index < text.count, index - start < digits.upperBound, ASCII.isDigit(text[index]) {
            value = value * 10 + Int(text[index] - ASCII.zero)
            index += 1
        }
        return index - start >= digits.lowerBound ? value : nil
    }

    /// The letters at `index`, in lower case.
    private static func word(_ text: Span<UInt8>, _ index: inout Int) -> String {
        var word = ""
        while index < text.count, (text[index] | 0x20) &- UInt8(ascii: "a") < 26 {
            word.unicodeScalars.append(Unicode.Scalar(text[index] | 0x20))
            index += 1
        }
        return word
    }

    private static func take(_ character: Unicode.Scalar, _ text: Span<UInt8>, _ index: inout Int) -> Bool {
        guard index < text.count, text[index] == UInt8(ascii: character) else { return false }
        index += 1
        return true
    }
}
