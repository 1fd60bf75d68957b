import CairnBSON

// Dates. A timestamp or an object id serves as a date; null and missing give null.
extension ExpressionOperators {
    static let dates: [String: Parse] = [
        "$year": part { .int32(Int32(clamping: $0.year)) },
        "$month": part { .int32(Int32($0.month)) },
        "$dayOfMonth": part { .int32(Int32($0.day)) },
        "$hour": part { .int32(Int32($0.hour)) },
        "$minute": part { .int32(Int32($0.minute)) },
        "$second": part { .int32(Int32($0.second)) },
        "$millisecond": part { .int32(Int32($0.millisecond)) },
        "$dayOfYear": part { .int32(Int32($0.dayOfYear)) },
        "$dayOfWeek": part { .int32(Int32($0.dayOfWeek)) },
        "$week": part { .int32(Int32($0.week)) },
        "$isoWeek": part { .int32(Int32($0.isoWeek.week)) },
        "$isoWeekYear": part { .int64(Int64($0.isoWeek.year)) },
        "$isoDayOfWeek": part { .int32(Int32($0.isoDayOfWeek)) },
        "$dateToString": { (parser, value, name) throws(QueryError) in
            let operands = try parser.named(
                value, name, ["date", "format", "timezone", "onNull"], required: 1,
                codes: ArgumentCodes(notObject: 18629, unknown: 18534, missing: 18628))
            let (hasFormat, hasZone, hasOnNull) = (operands[1] != nil, operands[2] != nil, operands[3] != nil)
            let nodes = operands.map { $0 ?? .constant(nil) }
            return parser.folded(
                .nary(
                    { (values) throws(QueryError) in
                        // What is wrong with the format is told whatever the date is.
                        let format = try format(values[1], name, ErrorCode(18533), forReading: false)
                        let zone = try zone(values[2], isGiven: hasZone)
                        guard let value = values[0], !value.isNullish else { return hasOnNull ? values[3] : .null }
                        guard let zone, !hasFormat || format != nil else { return .null }
                        let standard = zone.isUTC ? DateText.iso : "%Y-%m-%dT%H:%M:%S.%L"
                        return .text(try DateText.format(moment(value), format ?? standard, zone: zone))
                    }, nodes), nodes)
        },
        "$dateFromString": { (parser, value, name) throws(QueryError) in
            let operands = try parser.named(
                value, name, ["dateString", "format", "timezone", "onError", "onNull"], required: 1,
                codes: ArgumentCodes(notObject: 40540, unknown: 40541, missing: 40542))
            let (hasFormat, hasZone) = (operands[1] != nil, operands[2] != nil)
            let (hasOnError, hasOnNull) = (operands[3] != nil, operands[4] != nil)
            let nodes = operands.map { $0 ?? .constant(nil) }
            return parser.folded(
                .nary(
                    { (values) throws(QueryError) in
                        let format = try format(values[1], name, ErrorCode(40684), forReading: true)
                        let zone = try zone(values[2], isGiven: hasZone)
                        guard let value = values[0], !value.isNullish else { return hasOnNull ? values[4] : .null }
                        do throws(QueryError) {
                            guard let text = value.asString?.string else {
                                throw QueryError(
                                    .conversionFailure,
                                    "$dateFromString requires that 'dateString' be a string, found: "
                                        + "\(value.type.alias) with value \(brief: value)"
                                )
                            }
                            guard let zone, !hasFormat || format != nil else { return .null }
                            let moment =
                                if let format { try DateText.parse(text, format: format, zone: zone) } else {
                                    try WrittenDate.parse(text, zone: zone)
                                }
                            return .date(milliseconds: moment)
                        } catch {
                            if hasOnError, error.code == .conversionFailure { return values[3] }
                            throw error
                        }
                    }, nodes), nodes)
        },
        "$tsSecond": unary { (value) throws(QueryError) in
            guard let value, !value.isNullish else { return .null }
            guard case .timestamp(let time) = value else {
                throw QueryError(
                    ErrorCode(5_687_301), "$tsSecond requires a timestamp argument, found: \(value.type.alias)")
            }
            return .int64(Int64(time.seconds))
        },
        "$tsIncrement": unary { (value) throws(QueryError) in
            guard let value, !value.isNullish else { return .null }
            guard case .timestamp(let time) = value else {
                throw QueryError(
                    ErrorCode(5_687_302), "$tsIncrement requires a timestamp argument, found: \(value.type.alias)")
            }
            return .int64(Int64(time.increment))
        },
    ]

    // MARK: Pieces

    /// Milliseconds since 1970 of what serves as a date.
    static func moment(_ value: Value, _ code: ErrorCode = ErrorCode(16006)) throws(QueryError) -> Int64 {
        switch value {
        case .date(let milliseconds): return milliseconds
        case .timestamp(let time): return Int64(time.seconds) * 1000
        case .objectID(let id): return Int64(Int32(bitPattern: id.seconds)) * 1000
        default: throw QueryError(code, "can't convert from BSON type \(value.type.alias) to Date")
        }
    }

    /// The zone of an operand; nil when the operand is null, which makes the whole expression null.
    static func zone(
        _ value: Value?, isGiven: Bool, notText: ErrorCode = ErrorCode(40517)
    ) throws(QueryError) -> Zone? {
        guard isGiven else { return .utc }
        guard let value, !value.isNullish else { return nil }
        guard let name = value.asString?.string else {
            throw QueryError(notText, "timezone must evaluate to a string, found \(value.type.alias)")
        }
        return try Zone(name)
    }

    /// A format that is one; nil when the operand is null or absent.
    private static func format(
        _ value: Value?, _ name: String, _ notText: ErrorCode, forReading: Bool
    ) throws(QueryError) -> String? {
        guard let value, !value.isNullish else { return nil }
        guard let text = value.asString?.string else {
            throw QueryError(
                notText,
                "\(name) requires that 'format' be a string, found: \(value.type.alias) with value \(brief: value)")
        }
        try DateText.check(text, forReading: forReading)
        return text
    }

    private static func part(_ pick: @escaping @Sendable (CivilTime) -> Value) -> Parse {
        { (parser, value, name) throws(QueryError) in
            var dateValue = value
            var zoneValue: Value?
            if case .document(let document) = value, document.first?.name.utf8.first != 0x24 {
                for element in document where element.name != "date" && element.name != "timezone" {
                    throw QueryError(ErrorCode(40535), "unrecognized option to \(name): \"\(element.name)\"")
                }
                guard let date = document["date"] else {
                    throw QueryError(ErrorCode(40539), "missing 'date' argument to \(name), provided: \(brief: value)")
                }
                dateValue = date
                zoneValue = document["timezone"]
            } else if case .array(let array) = value {
                guard array.count == 1, let only = array[0] else {
                    throw QueryError(
                        ErrorCode(40536),
                        "\(name) accepts exactly one argument if given an array, but was given \(array.count)")
                }
                dateValue = only
            }
            let hasZone = zoneValue != nil
            let date = try parser.parse(dateValue)
            let zoneNode = try zoneValue.map { (value) throws(QueryError) in try parser.parse(value) } ?? .constant(nil)
            return parser.folded(
                .binary(
                    { (date, zoneName) throws(QueryError) in
                        guard let date, !date.isNullish,
                            let zone = try zone(zoneName, isGiven: hasZone, notText: ErrorCode(40533))
                        else { return .null }
                        return pick(CivilTime(zone.local(try moment(date))))
                    }, date, zoneNode), [date, zoneNode])
        }
    }
}
