import CairnBSON

// Calculating with dates.
extension ExpressionOperators {
    static let dateArithmetic: [String: Parse] = [
        "$dateAdd": shift(1),
        "$dateSubtract": shift(-1),
        "$dateDiff": { (parser, value, name) throws(QueryError) in
            let operands = try parser.named(
                value, name, ["startDate", "endDate", "unit", "timezone", "startOfWeek"], required: 3,
                codes: ArgumentCodes(notObject: 5_166_301, unknown: 5_166_302, missing: 5_166_303, 5_166_304, 5_166_305)
            )
            let (hasZone, hasWeek) = (operands[3] != nil, operands[4] != nil)
            return onDates(2, among: operands, &parser) { (options) throws(QueryError) -> Bins? in
                guard let unit = try unit(options[0], name),
                    let startOfWeek = try startOfWeek(options[2], isGiven: hasWeek, unit, name),
                    let zone = try zone(options[1], isGiven: hasZone)
                else { return nil }
                return Bins(unit: unit, size: 1, zone: zone, startOfWeek: startOfWeek)
            } compute: { (start, end, bins) throws(QueryError) in
                let notDate = ErrorCode(5_166_307)
                return .int64(
                    try bins.unit.difference(
                        from: try moment(start, notDate), to: try moment(end, notDate), zone: bins.zone,
                        startOfWeek: bins.startOfWeek))
            }
        },
        "$dateTrunc": { (parser, value, name) throws(QueryError) in
            let operands = try parser.named(
                value, name, ["date", "unit", "binSize", "timezone", "startOfWeek"], required: 2,
                codes: ArgumentCodes(notObject: 5_439_007, unknown: 5_439_008, missing: 5_439_009, 5_439_010))
            let (hasSize, hasZone, hasWeek) = (operands[2] != nil, operands[3] != nil, operands[4] != nil)
            return onDates(1, among: operands, &parser) { (options) throws(QueryError) -> Bins? in
                guard let unit = try unit(options[0], name),
                    let startOfWeek = try startOfWeek(options[3], isGiven: hasWeek, unit, name),
                    let size = try binSize(options[1], isGiven: hasSize),
                    let zone = try zone(options[2], isGiven: hasZone)
                else { return nil }
                return Bins(unit: unit, size: size, zone: zone, startOfWeek: startOfWeek)
            } compute: { (date, _, bins) throws(QueryError) in
                .date(
                    milliseconds: try bins.unit.truncated(
                        try moment(date, ErrorCode(5_439_012)), size: bins.size, zone: bins.zone,
                        startOfWeek: bins.startOfWeek))
            }
        },
    ]

    /// How time is divided.
    private struct Bins {
        let unit: DateUnit
        let size: Int64
        let zone: Zone
        let startOfWeek: Int
    }

    /// An operator on one date or two, whose other operands say what the bins are. Constant ones are read once.
    ///
    /// - Parameter compute: takes the first date and the last.
    private static func onDates(
        _ count: Int, among operands: [ExpressionNode?], _ parser: inout ExpressionParser,
        read: @escaping @Sendable ([Value?]) throws(QueryError) -> Bins?,
        compute: @escaping @Sendable (Value, Value, Bins) throws(QueryError) -> Value
    ) -> ExpressionNode {
        @Sendable func apply(
            _ first: Value?, _ last: Value?, _ bins: () throws(QueryError) -> Bins?
        ) throws(QueryError) -> Value? {
            guard let first, !first.isNullish, let last, !last.isNullish, let bins = try bins() else { return .null }
            return try compute(first, last, bins)
        }
        let nodes = operands.map { $0 ?? .constant(nil) }
        var constants: [Value?] = []
        for case .constant(let value) in nodes.dropFirst(count) { constants.append(value) }
        guard count + constants.count == nodes.count, let bins = try? read(constants) else {
            let function: ExpressionNode.Nary = { (values) throws(QueryError) in
                try apply(values[0], values[count - 1]) { () throws(QueryError) in try read(Array(values[count...])) }
            }
            return parser.folded(.nary(function, nodes), nodes)
        }
        let ofOne: ExpressionNode.Unary = { (date) throws(QueryError) in try apply(date, date) { bins } }
        let ofTwo: ExpressionNode.Binary = { (first, last) throws(QueryError) in try apply(first, last) { bins } }
        return parser.folded(count == 1 ? .unary(ofOne, nodes[0]) : .binary(ofTwo, nodes[0], nodes[1]), nodes)
    }

    private static func unit(_ value: Value?, _ name: String) throws(QueryError) -> DateUnit? {
        guard let value, !value.isNullish else { return nil }
        return try DateUnit(value, name)
    }

    /// 1 (Monday) to 7; Sunday when not given. Only weeks have one, so that it is not looked at for other units.
    private static func startOfWeek(
        _ value: Value?, isGiven: Bool, _ unit: DateUnit, _ name: String
    ) throws(QueryError) -> Int? {
        guard isGiven, unit == .week else { return 7 }
        guard let value, !value.isNullish else { return nil }
        guard let text = value.asString?.string.lowercased() else {
            throw QueryError(
                ErrorCode(5_439_015), "\(name) requires 'startOfWeek' to be a string, but got \(value.type.alias)")
        }
        let days = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"]
        guard let index = days.firstIndex(where: { $0 == text || $0.prefix(3) == text }) else {
            throw QueryError(
                ErrorCode(5_439_016),
                "\(name) parameter 'startOfWeek' value cannot be recognized as a day of a week: \(brief: value)")
        }
        return index + 1
    }

    private static func binSize(_ value: Value?, isGiven: Bool) throws(QueryError) -> Int64? {
        guard isGiven else { return 1 }
        guard let value, !value.isNullish else { return nil }
        guard let size = value.int64Exactly else {
            throw QueryError(
                ErrorCode(5_439_017),
                "$dateTrunc requires 'binSize' to be a 64-bit integer, but got value '\(brief: value)' of type "
                    + "\(value.type.alias)"
            )
        }
        guard size > 0 else {
            throw QueryError(
                ErrorCode(5_439_018), "$dateTrunc requires 'binSize' to be greater than 0, but got value \(size)")
        }
        return size
    }

    private static func shift(_ sign: Int64) -> Parse {
        { (parser, value, name) throws(QueryError) in
            let operands = try parser.named(
                value, name, ["startDate", "unit", "amount", "timezone"], required: 3,
                codes: ArgumentCodes(notObject: 5_166_400, unknown: 5_166_401, missing: 5_166_402))
            let hasZone = operands[3] != nil
            let nodes = operands.map { $0 ?? .constant(nil) }
            return parser.folded(
                .nary(
                    { (values) throws(QueryError) in
                        guard let start = values[0], !start.isNullish, let unitName = values[1], !unitName.isNullish,
                            let amountValue = values[2], !amountValue.isNullish,
                            let zone = try zone(values[3], isGiven: hasZone)
                        else { return .null }
                        let date = try moment(start, ErrorCode(5_166_403))
                        let unit = try DateUnit(unitName, name)
                        guard let amount = amountValue.int64Exactly else {
                            throw QueryError(ErrorCode(5_166_405), "\(name) expects integer amount of time units")
                        }
                        guard abs(Double(amount)) < 1e16 else {
                            throw QueryError(ErrorCode(5_976_500), "invalid \(name) 'amount' argument value: \(amount)")
                        }
                        return .date(milliseconds: try unit.adding(amount * sign, to: date, zone: zone))
                    }, nodes), nodes)
        }
    }
}
