import CairnBSON

/// A number as people and spreadsheets write it: `-1,234.5`, `1.234,5`, `1 234`, `1'234`, `1e-3`.
struct Numeral {
    private var isNegative = false
    private var isInfinite = false
    /// The digits without their marks. It has wrapped around if there are more than 38.
    private var digits: UInt128 = 0
    /// From the first one that is not 0.
    private var digitCount = 0
    /// The power of ten by which the digits are multiplied.
    private var exponent = 0
    /// True if it has neither a fraction nor an exponent.
    private(set) var isWhole = true
    /// True if it has a point or a comma, so that the decimal mark matters.
    private(set) var hasMark = false
    /// True for `00501` and `+4930123`, which are codes that would lose a part of themselves as numbers.
    private(set) var looksLikeCode = false

    private static let powersOfTen = Array(sequence(first: 1.0) { $0 * 10 }.prefix(23))

    /// Nil if the text is no number with that decimal mark.
    init?(_ text: Span<UInt8>, mark: DecimalMark) {
        let (decimal, grouping) = mark == .point ? (ASCII.point, ASCII.comma) : (ASCII.comma, ASCII.point)
        var index = 0
        let sign = Self.sign(in: text, at: &index)
        isNegative = sign < 0
        let start = index
        let leading = takeDigits(text, &index)
        if leading == 0, text.count - index <= 8,
            ["inf", "infinity"].contains(String(text.extracting(droppingFirst: index)).lowercased())
        {
            (isWhole, isInfinite) = (false, true)
            return
        }
        let hasLeadingZero = leading > 0 && text[start] == ASCII.zero
        if (1...3).contains(leading), !hasLeadingZero {
            while let length = Self.groupSeparator(in: text, at: index, grouping) {
                hasMark = hasMark || text[index] == grouping
                index += length
                guard takeDigits(text, &index) == 3 else { return nil }
            }
        }
        if index < text.count, text[index] == decimal {
            index += 1
            (isWhole, hasMark, exponent) = (false, true, -takeDigits(text, &index))
            guard exponent < 0 else { return nil }
        }
        guard leading > 0 || !isWhole else { return nil }
        if index < text.count, text[index] | 0x20 == UInt8(ascii: "e") {
            index += 1
            let sign = Self.sign(in: text, at: &index)
            guard (1...4).contains(text.count - index), let power = Int(String(text.extracting(droppingFirst: index))),
                ASCII.isDigit(text[index])
            else { return nil }
            (isWhole, exponent, index) = (false, exponent + (sign < 0 ? -power : power), text.count)
        }
        guard index == text.count, digitCount <= 34 else { return nil }
        looksLikeCode = hasLeadingZero && leading > 1 || sign > 0 && isWhole
    }

    /// -1 or 1 for a sign, which it consumes; 0 without one.
    private static func sign(in text: Span<UInt8>, at index: inout Int) -> Int {
        guard index < text.count else { return 0 }
        if text[index] == ASCII.minus || text[index] == ASCII.plus {
            index += 1
            return text[index - 1] == ASCII.minus ? -1 : 1
        }
        guard text[index] >= 0x80, text.extracting(droppingFirst: index).extracting(first: 3).equals(typographicMinus)
        else { return 0 }
        index += 3
        return -1
    }

    private static let typographicMinus = Array("\u{2212}".utf8)
    private static let groupSeparators = [" ", "'", "\u{A0}", "\u{202F}", "\u{2019}"].map { Array($0.utf8) }

    /// The bytes of what separates thousands at `index`; nil if nothing does.
    private static func groupSeparator(in text: Span<UInt8>, at index: Int, _ grouping: UInt8) -> Int? {
        guard index < text.count else { return nil }
        if text[index] == grouping { return 1 }
        let rest = text.extracting(droppingFirst: index)
        for spelling in groupSeparators where rest.extracting(first: spelling.count).equals(spelling) {
            return spelling.count
        }
        return nil
    }

    private mutating func takeDigits(_ text: Span<UInt8>, _ index: inout Int) -> Int {
        let start = index
        while index < text.count, ASCII.isDigit(text[index]) {
            digits = digits &* 10 &+ UInt128(text[index] - ASCII.zero)
            if digitCount > 0 || digits > 0 { digitCount += 1 }
            index += 1
        }
        return index - start
    }

    /// The whole number that it is, also when it is written `5.0`; nil if it is none or has more than 64 bits.
    var integer: Int64? {
        guard isWhole else { return decimal.flatMap { Value.decimal128($0).int64Exactly } }
        return Int64(exactly: isNegative ? -Int128(digits) : Int128(digits))
    }

    /// Whether a double gives all its digits back. Programs print doubles with up to 17.
    var fitsDouble: Bool {
        isWhole ? digits <= 1 << 53 : digitCount <= 17 && (-307...308).contains(exponent + digitCount)
    }

    var double: Double? {
        // Both operands are exact then, so the one rounding is the right one (Clinger, 1990).
        guard !isInfinite else { return isNegative ? -.infinity : .infinity }
        guard digits <= 1 << 53, abs(exponent) < Self.powersOfTen.count else {
            return Double(scientific).flatMap { $0.isFinite ? $0 : nil }
        }
        let (mantissa, scale) = (Double(UInt64(digits)), Self.powersOfTen[abs(exponent)])
        let magnitude = exponent < 0 ? mantissa / scale : mantissa * scale
        return isNegative ? -magnitude : magnitude
    }

    var decimal: Decimal128? { Decimal128(scientific) }

    private var scientific: String { (isNegative ? "-" : "") + (isInfinite ? "inf" : "\(digits)e\(exponent)") }
}
