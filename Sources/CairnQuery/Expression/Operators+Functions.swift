import CairnBSON
import Foundation

// Roots, logarithms and angles: a decimal of 34 digits for a decimal, and a double for any other number.
extension ExpressionOperators {
    static let functions: [String: Parse] = [
        "$sqrt": function(.sqrt, sqrt, within: ("[0,inf]", 28714, { $0 >= 0 })),
        "$exp": function(.exp, exp),
        "$ln": logarithm(.log, log, code: 28766),
        "$log10": logarithm(.log10, log10, code: 28761),
        "$sin": function(.sin, sin, within: finite), "$cos": function(.cos, cos, within: finite),
        "$tan": function(.tan, tan, within: finite), "$atan": function(.atan, atan),
        "$asin": function(.asin, asin, within: unit), "$acos": function(.acos, acos, within: unit),
        "$sinh": function(.sinh, sinh), "$cosh": function(.cosh, cosh), "$tanh": function(.tanh, tanh),
        "$asinh": function(.asinh, asinh), "$atanh": function(.atanh, atanh, within: unit),
        "$acosh": function(.acosh, acosh, within: ("[1,inf]", 50989, { $0 >= 1 })),
        "$degreesToRadians": scaling(by: .pi / 180, pi / Decimal128(180)),
        "$radiansToDegrees": scaling(by: 180 / .pi, Decimal128(180) / pi),
        "$atan2": binary { (left, right) throws(QueryError) in
            guard let y = try number(left, "$atan2", ErrorCode(51044)),
                let x = try number(right, "$atan2", ErrorCode(51045))
            else { return .null }
            try WorkMeter.pass(decimalFunctionSteps(y, x))
            return Numbers.real(y, x, atan2, Decimal128.atan2)
        },
        "$log": binary { (left, right) throws(QueryError) in
            guard left?.isNullish == false, right?.isNullish == false,
                let operand = try number(left, "$log", ErrorCode(28756)),
                let base = try number(right, "$log", ErrorCode(28757))
            else { return .null }
            guard Numbers.isNaN(operand) || operand > 0 else {
                throw QueryError(ErrorCode(28758), "$log's argument must be a positive number, but is \(operand)")
            }
            guard Numbers.isNaN(base) || base > 0 && base != 1 else {
                throw QueryError(
                    ErrorCode(28759), "$log's base must be a positive number not equal to 1, but is \(base)")
            }
            if Numbers.isNaN(operand) || Numbers.isNaN(base) { return .double(.nan) }
            try WorkMeter.pass(2 * decimalFunctionSteps(operand, base))
            return Numbers.real(operand, base, { log($0) / log($1) }, { $0.logarithm(base: $1) })
        },
    ]

    /// The numbers for which a function is defined, as a message has them, and the code for any other.
    private typealias Domain = (text: String, code: Int32, contains: @Sendable (Value) -> Bool)

    private static let finite: Domain = ("(-inf,inf)", 50989, { !Numbers.isInfinite($0) })
    private static let unit: Domain = ("[-1,1]", 50989, { $0 >= -1 && $0 <= 1 })
    private static let pi = Decimal128("3.141592653589793238462643383279503") ?? .nan

    /// A function of a decimal takes microseconds.
    static func decimalFunctionSteps(_ operands: Value...) -> Int {
        operands.contains { $0.type == .decimal128 } ? 64 : 0
    }

    /// - Parameter nan: the result for NaN, unless that is the operand itself.
    private static func function(
        _ ofDecimal: Decimal128.Function, _ ofDouble: @escaping @Sendable (Double) -> Double,
        within domain: Domain? = nil, nan: Value? = .none
    ) -> Parse {
        { (parser, value, name) throws(QueryError) in
            let parse = unary { (value) throws(QueryError) in
                guard let value = try number(value, name) else { return .null }
                guard !Numbers.isNaN(value) else { return nan ?? value }
                if let domain, !domain.contains(value) {
                    throw QueryError(
                        ErrorCode(domain.code), "cannot apply \(name) to \(value), value must be in \(domain.text)")
                }
                guard case .decimal128(let number) = value else { return .double(ofDouble(value.numericDouble ?? 0)) }
                try WorkMeter.pass(decimalFunctionSteps(value))
                return .decimal128(number.applying(ofDecimal))
            }
            return try parse(&parser, value, name)
        }
    }

    private static func logarithm(
        _ ofDecimal: Decimal128.Function, _ ofDouble: @escaping @Sendable (Double) -> Double, code: Int32
    ) -> Parse {
        function(ofDecimal, ofDouble, within: ("(0,inf]", code, { $0 > 0 }), nan: .double(.nan))
    }

    private static func scaling(by double: Double, _ decimal: Decimal128) -> Parse {
        unary { (value) throws(QueryError) in
            guard let value = try number(value, "a conversion of angles") else { return .null }
            if case .decimal128(let number) = value { return .decimal128(number * decimal) }
            return .double((value.numericDouble ?? 0) * double)
        }
    }
}
