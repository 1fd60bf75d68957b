import CDecimal

// Arithmetic to 34 digits, rounded half to even, by Intel's library, as in MongoDB. A result that is exact keeps the
// exponent that IEEE 754-2008 prefers, so 1.10 + 2.20 is 3.30.
extension Decimal128 {
    init(_ raw: cairn_decimal) { self.init(high: raw.high, low: raw.low) }

    var raw: cairn_decimal { cairn_decimal(low: low, high: high) }

    public static func + (left: Self, right: Self) -> Self { Self(decimal_add(left.raw, right.raw)) }
    public static func - (left: Self, right: Self) -> Self { Self(decimal_sub(left.raw, right.raw)) }
    public static func * (left: Self, right: Self) -> Self { Self(decimal_mul(left.raw, right.raw)) }
    public static func / (left: Self, right: Self) -> Self { Self(decimal_div(left.raw, right.raw)) }
    public static func += (left: inout Self, right: Self) { left = left + right }
    public static func -= (left: inout Self, right: Self) { left = left - right }
    public static func *= (left: inout Self, right: Self) { left = left * right }
    public static func /= (left: inout Self, right: Self) { left = left / right }
    public static prefix func - (value: Self) -> Self { value.negated }

    /// What is left of the value after taking `divisor` as often as it goes in whole; the sign is the value's.
    public func remainder(dividingBy divisor: Self) -> Self { Self(decimal_fmod(raw, divisor.raw)) }

    /// NaN below 0.
    public var squareRoot: Self { Self(decimal_sqrt(raw)) }

    /// The value with exactly `places` digits behind the point (negative: that many zeros before it), or with as many
    /// as 34 digits have room for.
    public func rounded(_ rule: FloatingPointRoundingRule = .toNearestOrEven, places: Int = 0) -> Self {
        guard isFinite else { return self }
        let mode =
            switch rule {
            case .toNearestOrAwayFromZero: BID_ROUNDING_TIES_AWAY
            case .towardZero: BID_ROUNDING_TO_ZERO
            case .awayFromZero: isNegative ? BID_ROUNDING_DOWN : BID_ROUNDING_UP
            case .up: BID_ROUNDING_UP
            case .down: BID_ROUNDING_DOWN
            default: BID_ROUNDING_TO_NEAREST
            }
        let exponent = -min(max(places, -Self.exponentMax), -Self.exponentMin)
        let unit = Self(packing: Parts(negative: false, coefficient: 1, exponent: exponent))
        let result = Self(decimal_quantize(raw, unit.raw, mode))
        return result.isNaN ? withAllDigits : result
    }

    /// The same number with as many zeros at its end as there is room for.
    private var withAllDigits: Self {
        self + Self(packing: Parts(negative: false, coefficient: 0, exponent: Self.exponentMin))
    }

    /// The elementary functions of one argument.
    package enum Function: Sendable {
        case sqrt, exp, log, log10, sin, cos, tan, asin, acos, atan, sinh, cosh, tanh, asinh, acosh, atanh
    }

    package func applying(_ function: Function) -> Self {
        switch function {
        case .sqrt: Self(decimal_sqrt(raw))
        case .exp: Self(decimal_exp(raw))
        case .log: Self(decimal_log(raw))
        case .log10: Self(decimal_log10(raw))
        case .sin: Self(decimal_sin(raw))
        case .cos: Self(decimal_cos(raw))
        case .tan: Self(decimal_tan(raw))
        case .asin: Self(decimal_asin(raw))
        case .acos: Self(decimal_acos(raw))
        case .atan: Self(decimal_atan(raw))
        case .sinh: Self(decimal_sinh(raw))
        case .cosh: Self(decimal_cosh(raw))
        case .tanh: Self(decimal_tanh(raw))
        case .asinh: Self(decimal_asinh(raw))
        case .acosh: Self(decimal_acosh(raw))
        case .atanh: Self(decimal_atanh(raw))
        }
    }

    /// Bases 2 and 10 have functions of their own, which are exact where the result can be.
    package func power(_ exponent: Self) -> Self {
        if self == Self(10) { return Self(decimal_exp10(exponent.raw)).withAllDigits }
        return Self(self == Self(2) ? decimal_exp2(exponent.raw) : decimal_pow(raw, exponent.raw)).withAllDigits
    }

    package func logarithm(base: Self) -> Self {
        if base == Self(2) { return Self(decimal_log2(raw)) }
        return base == Self(10) ? applying(.log10) : applying(.log) / base.applying(.log)
    }

    package static func atan2(_ y: Self, _ x: Self) -> Self { Self(decimal_atan2(y.raw, x.raw)) }
}
