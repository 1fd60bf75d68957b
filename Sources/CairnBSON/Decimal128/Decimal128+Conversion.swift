import CDecimal

extension Decimal128 {
    /// The nearest decimal of 15 significant digits, which is what a double is sure to hold and what MongoDB converts
    /// to, zeros at the end included: `2.5` becomes `2.50000000000000`. Comparisons do not go through here: they are exact.
    public init(_ value: Double) {
        self.init(allDigitsOf: value)
        // Rounding up may add a digit.
        while isFinite, !isZero, case let excess = PowerOfTen.digits(parts.coefficient) - 15, excess != 0 {
            self = rounded(places: -(parts.exponent + excess))
        }
    }

    /// The nearest decimal of 34 digits.
    package init(allDigitsOf value: Double) { self.init(decimal_from_double(value)) }

    /// The nearest double, ties to even.
    public var doubleValue: Double { isNaN ? .nan : decimal_to_double(raw) }

    /// The double of exactly this value, if there is one; zeros, infinities and NaN have one.
    public var doubleExactly: Double? {
        let nearest = doubleValue
        if !isFinite { return nearest }
        return Self.compare(self, nearest) == 0 ? nearest : nil
    }

    /// The largest double that is not above this positive finite value.
    var doubleBelow: Double {
        let nearest = doubleValue
        if nearest.isInfinite { return .greatestFiniteMagnitude }
        return Self.compare(self, nearest) < 0 ? nearest.nextDown : nearest
    }

    /// The number if it is whole and 64 bits hold it.
    public var int64Exactly: Int64? {
        guard isFinite else { return nil }
        let parts = self.parts
        var coefficient = parts.coefficient
        if coefficient == 0 { return 0 }
        if parts.exponent > 0 {
            guard parts.exponent <= 19 else { return nil }
            let (product, overflow) = coefficient.multipliedReportingOverflow(by: PowerOfTen.power(parts.exponent))
            if overflow { return nil }
            coefficient = product
        } else if parts.exponent < 0 {
            guard parts.exponent >= -38 else { return nil }
            let (quotient, remainder) = coefficient.quotientAndRemainder(
                dividingBy: PowerOfTen.power(-parts.exponent))
            guard remainder == 0 else { return nil }
            coefficient = quotient
        }
        if parts.negative { return coefficient <= 1 << 63 ? Int64(-Int128(coefficient)) : nil }
        return Int64(exactly: coefficient)
    }
}
