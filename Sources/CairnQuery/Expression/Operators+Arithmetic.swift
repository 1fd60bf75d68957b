import CairnBSON
import Foundation

// Arithmetic. Integers that leave 64 bits become doubles, as in MongoDB; null and missing give null.
extension ExpressionOperators {
    static let arithmetic: [String: Parse] = [
        "$add": nary(ofTwo: { (left, right) throws(QueryError) in try add([left, right]) }, add),
        "$subtract": binary { (left, right) throws(QueryError) in try subtract(left, right) },
        "$multiply": nary(ofTwo: { (left, right) throws(QueryError) in try multiply([left, right]) }, multiply),
        "$divide": binary { (left, right) throws(QueryError) in
            guard let (left, right) = try numbers(left, right, "$divide") else { return .null }
            if Numbers.kind(left) == .decimal || Numbers.kind(right) == .decimal {
                guard let a = left.asDecimal128, let b = right.asDecimal128 else { return .null }
                guard !b.isZero else { throw QueryError(.badValue, "can't $divide by zero") }
                return .decimal128(a / b)
            }
            guard let a = left.numericDouble, let b = right.numericDouble else { return .null }
            guard b != 0 else { throw QueryError(.badValue, "can't $divide by zero") }
            return .double(a / b)
        },
        "$mod": binary { (left, right) throws(QueryError) in try modulo(left, right) },
        "$abs": unary { (value) throws(QueryError) in
            guard let value = try number(value, "$abs") else { return .null }
            switch value {
            case .int32(let number):
                return number == .min ? .int64(-Int64(number)) : .int32(abs(number))
            case .int64(let number):
                guard number != .min else { throw QueryError(ErrorCode(28680), "can't take $abs of long long min") }
                return .int64(abs(number))
            case .decimal128(let number): return .decimal128(number.magnitude)
            default: return .double(abs(value.numericDouble ?? 0))
            }
        },
        "$ceil": unary { (value) throws(QueryError) in try rounded(value, .up, "$ceil") },
        "$floor": unary { (value) throws(QueryError) in try rounded(value, .down, "$floor") },
        "$round": nary(min: 1, max: 2) { (values) throws(QueryError) in
            try rounded(values[0], places: values.count > 1 ? values[1] : .int32(0), .toNearestOrEven, "$round")
        },
        "$trunc": nary(min: 1, max: 2) { (values) throws(QueryError) in
            try rounded(values[0], places: values.count > 1 ? values[1] : .int32(0), .towardZero, "$trunc")
        },
        "$pow": binary { (left, right) throws(QueryError) in try power(left, right) },
        "$bitAnd": bits(.int32(-1)) { $0 & $1 },
        "$bitOr": bits(.int32(0)) { $0 | $1 },
        "$bitXor": bits(.int32(0)) { $0 ^ $1 },
        "$bitNot": unary { (value) throws(QueryError) in
            switch try number(value, "$bitNot") {
            case nil: return .null
            case .int32(let number)?: return .int32(~number)
            case .int64(let number)?: return .int64(~number)
            case .some(let value):
                throw QueryError(.typeMismatch, "$bitNot only supports int and long, not: \(value.type.alias).")
            }
        },
    ]

    // MARK: Pieces

    static func number(
        _ value: Value?, _ name: String, _ code: ErrorCode = ErrorCode(28765)
    ) throws(QueryError) -> Value? {
        guard let value, !value.isNullish else { return nil }
        guard value.isNumber else {
            throw QueryError(code, "\(name) only supports numeric types, not \(value.type.alias)")
        }
        return value
    }

    private static func numbers(
        _ left: Value?, _ right: Value?, _ name: String, _ code: ErrorCode = .typeMismatch
    ) throws(QueryError) -> (Value, Value)? {
        guard let left, let right, !left.isNullish, !right.isNullish else { return nil }
        guard left.isNumber, right.isNumber else {
            throw QueryError(
                code, "\(name) only supports numeric types, not \(left.type.alias) and \(right.type.alias)")
        }
        return (left, right)
    }

    private static func multiply(_ values: [Value?]) throws(QueryError) -> Value? {
        var product = Value.int32(1)
        for value in values {
            guard let value, !value.isNullish else { return .null }
            guard value.isNumber else {
                throw QueryError(.typeMismatch, "$multiply only supports numeric types, not \(value.type.alias)")
            }
            product =
                Numbers.product(product, value) ?? .double((product.numericDouble ?? 0) * (value.numericDouble ?? 0))
        }
        return product
    }

    private static func add(_ values: [Value?]) throws(QueryError) -> Value? {
        var sum = Value.int32(0)
        var date: Int64?
        for value in values {
            guard let value, !value.isNullish else { return .null }
            switch value {
            case .date(let milliseconds):
                guard date == nil else {
                    throw QueryError(ErrorCode(16612), "only one date allowed in an $add expression")
                }
                date = try moved(milliseconds, by: sum, "$add")
            case .int32, .int64, .double, .decimal128:
                if let start = date {
                    date = try moved(start, by: value, "$add")
                } else {
                    sum = Numbers.sumOrDouble(sum, value)
                }
            default:
                throw QueryError(
                    .typeMismatch, "$add only supports numeric or date types, not \(value.type.alias)")
            }
        }
        if let date { return .date(milliseconds: date) }
        // A sum of 32-bit integers may have passed their range on its way.
        guard case .int64(let whole) = sum, let narrow = Int32(exactly: whole),
            values.allSatisfy({ $0?.type == .int32 })
        else { return sum }
        return .int32(narrow)
    }

    /// The distance is rounded first: half of a double away from 0, and of a decimal to the even number.
    private static func moved(_ date: Int64, by distance: Value, _ name: String) throws(QueryError) -> Int64 {
        let whole: Int64? =
            switch distance {
            case .double(let number): Int64(exactly: number.rounded())
            case .decimal128(let number): number.rounded().int64Exactly
            default: distance.int64Exactly
            }
        let result = whole.map(name == "$add" ? date.addingReportingOverflow : date.subtractingReportingOverflow)
        guard let result, !result.overflow else { throw QueryError(.overflow, "date overflow in \(name)") }
        return result.partialValue
    }

    static func subtract(_ left: Value?, _ right: Value?) throws(QueryError) -> Value? {
        guard let left, let right, !left.isNullish, !right.isNullish else { return .null }
        switch (left, right) {
        case (.date(let a), .date(let b)):
            let (difference, overflow) = a.subtractingReportingOverflow(b)
            guard !overflow else { throw QueryError(.overflow, "date overflow in $subtract") }
            return .int64(difference)
        case (.date(let a), _) where right.isNumber:
            return .date(milliseconds: try moved(a, by: right, "$subtract"))
        default: break
        }
        guard left.isNumber, right.isNumber else {
            throw QueryError(
                .typeMismatch, "can't $subtract \(right.type.alias) from \(left.type.alias)")
        }
        return Numbers.difference(left, right) ?? .double((left.numericDouble ?? 0) - (right.numericDouble ?? 0))
    }

    private static func modulo(_ left: Value?, _ right: Value?) throws(QueryError) -> Value? {
        guard let (left, right) = try numbers(left, right, "$mod", ErrorCode(16611)), let a = Numbers.kind(left),
            let b = Numbers.kind(right)
        else { return .null }
        switch a.rawValue > b.rawValue ? a : b {
        case .decimal:
            guard let x = left.asDecimal128, let y = right.asDecimal128 else { return .null }
            guard !y.isZero else { throw QueryError(ErrorCode(5_733_415), "can't $mod by zero") }
            // Up to hundreds of long divisions.
            try WorkMeter.pass(32)
            return .decimal128(x.remainder(dividingBy: y))
        case .double:
            let divisor = right.numericDouble ?? 0
            guard divisor != 0 else { throw QueryError(ErrorCode(16610), "can't $mod by zero") }
            return .double((left.numericDouble ?? 0).truncatingRemainder(dividingBy: divisor))
        case let kind:
            let divisor = Numbers.integer(right)
            guard divisor != 0 else { throw QueryError(ErrorCode(16610), "can't $mod by zero") }
            return Numbers.narrowed(divisor == -1 ? 0 : Numbers.integer(left) % divisor, kind)
        }
    }

    private static func rounded(
        _ value: Value?, _ rule: FloatingPointRoundingRule, _ name: String
    ) throws(QueryError) -> Value? {
        guard let value = try number(value, name) else { return .null }
        switch value {
        case .double(let number): return .double(number.rounded(rule))
        case .decimal128(let number): return .decimal128(number.rounded(rule))
        default: return value
        }
    }

    private static func rounded(
        _ value: Value?, places: Value?, _ rule: FloatingPointRoundingRule, _ name: String
    ) throws(QueryError) -> Value? {
        guard let value = try number(value, name, ErrorCode(51081)), let places, !places.isNullish else { return .null }
        _ = try Numbers.coerced(places)
        guard let digits = places.int32Exactly else {
            throw QueryError(ErrorCode(51082), "precision argument to  \(name) must be a integral value")
        }
        guard digits >= -20, digits <= 100 else {
            throw QueryError(
                ErrorCode(51083), "cannot apply \(name) with precision value \(places) value must be in [-20, 100]")
        }
        switch value {
        case .decimal128(let number): return .decimal128(number.rounded(rule, places: digits))
        case .double(let number):
            // By its exact value: 1.005 is a little less than it reads as, and becomes 1.0 with two places.
            return .double(
                digits == 0
                    ? number.rounded(rule) : Decimal128(allDigitsOf: number).rounded(rule, places: digits).doubleValue)
        default:
            guard digits < 0 else { return value }
            let whole = Numbers.integer(value)
            guard let result = Decimal128(whole).rounded(rule, places: digits).int64Exactly else {
                throw QueryError(
                    ErrorCode(51080),
                    "invalid conversion from Decimal128 result in \(name) resulting from arguments: [\(value), \(places)]"
                )
            }
            return Numbers.narrowed(result, Numbers.kind(value) ?? .int64)
        }
    }

    private static func power(_ left: Value?, _ right: Value?) throws(QueryError) -> Value? {
        guard let left, let right, !left.isNullish, !right.isNullish else { return .null }
        guard left.isNumber else {
            throw QueryError(ErrorCode(28762), "$pow's base must be numeric, not \(left.type.alias)")
        }
        guard right.isNumber else {
            throw QueryError(ErrorCode(28763), "$pow's exponent must be numeric, not \(right.type.alias)")
        }
        if left == 0, !Numbers.isNaN(right), Value.compare(right, 0) < 0 {
            throw QueryError(ErrorCode(28764), "$pow cannot take a base of 0 and a negative exponent")
        }
        guard [left, right].allSatisfy({ $0.type == .int32 || $0.type == .int64 }) else {
            try WorkMeter.pass(decimalFunctionSteps(left, right))
            return Numbers.real(left, right, pow) { $0.power($1) }
        }
        let (base, exponent) = (left.numericDouble ?? 0, right.numericDouble ?? 0)
        let wantsLong = left.type == .int64 || right.type == .int64
        var factor = Numbers.integer(left)
        var remaining = Numbers.integer(right)
        guard remaining >= 0 else {
            // Only 1 and -1 stay whole.
            if factor == 1 || factor == -1 {
                let result: Int64 = factor == 1 || remaining % 2 == 0 ? 1 : -1
                return wantsLong ? .int64(result) : .int32(Int32(result))
            }
            return .double(pow(base, exponent))
        }
        var result: Int64 = 1
        while remaining > 0 {
            if remaining & 1 == 1 {
                let (product, overflow) = result.multipliedReportingOverflow(by: factor)
                if overflow { return .double(pow(base, exponent)) }
                result = product
            }
            remaining >>= 1
            if remaining > 0 {
                let (square, overflow) = factor.multipliedReportingOverflow(by: factor)
                if overflow { return .double(pow(base, exponent)) }
                factor = square
            }
        }
        return Numbers.narrowed(result, wantsLong ? .int64 : .int32)
    }

    private static func bits(_ start: Value, _ combine: @escaping @Sendable (Int64, Int64) -> Int64) -> Parse {
        nary { (values) throws(QueryError) in
            var result = start
            for value in values {
                guard let value, !value.isNullish else { return .null }
                guard let kind = Numbers.kind(value), kind == .int32 || kind == .int64 else {
                    throw QueryError(
                        .typeMismatch, "bitwise operators only support int and long, not: \(value.type.alias).")
                }
                let isLong = kind == .int64 || result.type == .int64
                let combined = combine(Numbers.integer(result), Numbers.integer(value))
                result = isLong ? .int64(combined) : .int32(Int32(truncatingIfNeeded: combined))
            }
            return result
        }
    }

}
