import CairnBSON

/// Arithmetic on BSON's four number types as MongoDB promotes them: the wider of int32, int64, double and decimal.
enum Numbers {
    enum Kind: Int { case int32, int64, double, decimal }

    @inline(__always)
    static func kind(_ value: Value) -> Kind? {
        switch value {
        case .int32: .int32
        case .int64: .int64
        case .double: .double
        case .decimal128: .decimal
        default: nil
        }
    }

    static func integer(_ value: Value) -> Int64 {
        switch value {
        case .int32(let number): Int64(number)
        case .int64(let number): number
        default: 0
        }
    }

    /// An integer in the type that the operands had: int32 spills into int64.
    static func narrowed(_ number: Int64, _ kind: Kind) -> Value {
        if kind == .int32, let small = Int32(exactly: number) { return .int32(small) }
        return .int64(number)
    }

    /// The sum; nil when two integers exceed 64 bits. Both operands are numbers.
    static func sum(_ left: Value, _ right: Value) -> Value? {
        combine(
            left, right, { $0.addingReportingOverflow($1) }, { $0 + $1 }, { $0 + $1 })
    }

    static func difference(_ left: Value, _ right: Value) -> Value? {
        combine(
            left, right, { $0.subtractingReportingOverflow($1) }, { $0 - $1 }, { $0 - $1 })
    }

    static func product(_ left: Value, _ right: Value) -> Value? {
        combine(
            left, right, { $0.multipliedReportingOverflow(by: $1) }, { $0 * $1 }, { $0 * $1 })
    }

    @inline(__always)
    private static func combine(
        _ left: Value, _ right: Value,
        _ integers: (Int64, Int64) -> (partialValue: Int64, overflow: Bool),
        _ doubles: (Double, Double) -> Double,
        _ decimals: (Decimal128, Decimal128) -> Decimal128
    ) -> Value? {
        guard let a = kind(left), let b = kind(right) else { return nil }
        switch a.rawValue > b.rawValue ? a : b {
        case .decimal:
            guard let x = left.asDecimal128, let y = right.asDecimal128 else { return nil }
            return .decimal128(decimals(x, y))
        case .double: return .double(doubles(left.numericDouble ?? 0, right.numericDouble ?? 0))
        case let widest:
            let (number, overflow) = integers(integer(left), integer(right))
            // Not `overflow ? nil : …`: a value can be written as nil too, and would be null here.
            guard !overflow else { return nil }
            return narrowed(number, widest)
        }
    }

    /// Like the exact operation, but integers beyond 64 bits become a double, as aggregation does it.
    static func sumOrDouble(_ left: Value, _ right: Value) -> Value {
        sum(left, right) ?? .double((left.numericDouble ?? 0) + (right.numericDouble ?? 0))
    }

    /// An operation whose result is a double, unless an operand is a decimal. Both are numbers.
    static func real(
        _ left: Value, _ right: Value, _ doubles: (Double, Double) -> Double,
        _ decimals: (Decimal128, Decimal128) -> Decimal128
    ) -> Value {
        guard kind(left) == .decimal || kind(right) == .decimal else {
            return .double(doubles(left.numericDouble ?? .nan, right.numericDouble ?? .nan))
        }
        return .decimal128(decimals(left.asDecimal128 ?? .nan, right.asDecimal128 ?? .nan))
    }

    static func isNaN(_ value: Value) -> Bool {
        if case .decimal128(let number) = value { number.isNaN } else { value.numericDouble?.isNaN == true }
    }

    static func isInfinite(_ value: Value) -> Bool {
        if case .decimal128(let number) = value { number.isInfinite } else { value.numericDouble?.isInfinite == true }
    }

    /// A number as MongoDB makes a position or a count of it in an expression; see ``Value/nearestCount``.
    ///
    /// - Throws: code 16004 for what is no number, and 31109 for a double that 64 bits do not hold.
    static func coerced(_ value: Value) throws(QueryError) -> Int64 {
        switch value {
        case .int32, .int64: return integer(value)
        case .decimal128(let number): return number.rounded().int64Exactly ?? .min
        case .double(let number):
            guard let whole = Int64(exactly: number.rounded(.towardZero)) else {
                throw QueryError(ErrorCode(31109), "Can't coerce out of range value \(value) to long")
            }
            return whole
        default: throw QueryError(ErrorCode(16004), "can't convert from BSON type \(value.type.alias) to long")
        }
    }
}

extension Value {
    /// A number as MongoDB makes an argument of a command of it: a double is cut, a decimal is rounded, NaN is 0, and
    /// what 64 bits do not hold is the nearest that they do. Nil for what is no number.
    package var nearestCount: Int64? {
        if let exact = int64Exactly { return exact }
        guard let double = numericDouble else { return nil }
        guard !double.isNaN else { return 0 }
        let whole =
            if case .decimal128(let number) = self { number.rounded().int64Exactly } else {
                Int64(exactly: double.rounded(.towardZero))
            }
        return whole ?? (double < 0 ? .min : .max)
    }

    /// The number if it is a whole one that 32 bits hold.
    var int32Exactly: Int? { int64Exactly.flatMap(Int32.init(exactly:)).map { Int($0) } }
}
