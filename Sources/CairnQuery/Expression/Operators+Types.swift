import Algorithms
import CairnBSON

// Types and conversions.
extension ExpressionOperators {
    static let types: [String: Parse] = [
        "$type": unary { (value) throws(QueryError) in .text(typeName(value)) },
        "$isNumber": unary { (value) throws(QueryError) in .bool(value?.isNumber ?? false) },
        "$bsonSize": unary { (value) throws(QueryError) in
            guard let value, !value.isNullish else { return .null }
            guard case .document(let document) = value else {
                throw QueryError(ErrorCode(31393), "$bsonSize requires a document input, found: \(value.type.alias)")
            }
            return .int32(Int32(clamping: document.byteCount))
        },
        "$binarySize": unary { (value) throws(QueryError) in
            switch value {
            case nil, .null?, .undefined?: return .null
            case .string(let text)?: return .int32(Int32(clamping: text.utf8.count))
            case .binary(let binary)?: return .int32(Int32(clamping: binary.data.count))
            case .some(let value):
                throw QueryError(
                    ErrorCode(51276), "$binarySize requires a string or BinData argument, found: \(value.type.alias)")
            }
        },
        "$toString": convert(to: .string, "$toString"),
        "$toInt": convert(to: .int32, "$toInt"),
        "$toLong": convert(to: .int64, "$toLong"),
        "$toDouble": convert(to: .double, "$toDouble"),
        "$toDecimal": convert(to: .decimal128, "$toDecimal"),
        "$toBool": convert(to: .bool, "$toBool"),
        "$toDate": convert(to: .date, "$toDate"),
        "$toObjectId": convert(to: .objectID, "$toObjectId"),
        "$toUUID": unary { (value) throws(QueryError) in
            guard let value, !value.isNullish else { return .null }
            return try Conversion.convert(value, to: .binary, subtype: .uuid, format: .uuid)
        },
        "$toHashedIndexKey": { (parser, value, _) throws(QueryError) in
            let operand = try parser.parse(value)
            let hash: ExpressionNode.Unary = { (value) throws(QueryError) in
                .int64(try HashedIndexKey.of(value ?? .null))
            }
            return parser.folded(.unary(hash, operand), [operand])
        },
        "$convert": { (parser, value, name) throws(QueryError) in
            let operands = try parser.named(value, name, ["input", "to", "onError", "onNull", "format"], required: 2)
            let hasOnError = operands[2] != nil
            let hasOnNull = operands[3] != nil
            let nodes = operands.map { $0 ?? .constant(nil) }
            return parser.folded(
                .nary(
                    { (values) throws(QueryError) in
                        let detailed = values[1]?.asDocument
                        let isNull = values[1]?.isNullish ?? true
                        let type = isNull ? nil : try targetType(detailed == nil ? values[1] : detailed?["type"])
                        guard let input = values[0], !input.isNullish else { return hasOnNull ? values[3] : .null }
                        guard let type else { return .null }
                        let isToBinary = type == .binary && (input.type == .string || input.type == .binary)
                        let subtype = isToBinary ? try subtype(detailed?["subtype"] ?? 0) : .generic
                        var format: BinaryText?
                        if let name = values[4], !name.isNullish { format = try BinaryText(named: name) }
                        if format == nil, Conversion.needsFormat(input, to: type) {
                            throw QueryError(
                                ErrorCode(4_341_115),
                                "$convert needs a 'format' to convert from '\(input.type.alias)' to '\(type.alias)'")
                        }
                        do throws(QueryError) {
                            return try Conversion.convert(input, to: type, subtype: subtype, format: format ?? .auto)
                        } catch {
                            if hasOnError { return values[2] }
                            throw error
                        }
                    }, nodes), nodes)
        },
    ]

    private static func targetType(_ target: Value?) throws(QueryError) -> BSONType {
        guard let target, target.type == .string || target.int32Exactly != nil else {
            throw QueryError(
                .failedToParse, "$convert's 'to' argument must be a string or an integer, but is \(typeName(target))")
        }
        let type: BSONType? =
            if let alias = target.asString { BSONType(alias: alias.string) } else {
                target.intExactly.flatMap(BSONType.init(number:))
            }
        guard let type else {
            throw QueryError(target.isNumber ? .failedToParse : .badValue, "Unknown type in $convert: \(brief: target)")
        }
        return type
    }

    private static func subtype(_ value: Value) throws(QueryError) -> Binary.Subtype {
        guard let number = value.intExactly.flatMap(UInt8.init(exactly:)), number <= 9 || number >= 128 else {
            throw QueryError(ErrorCode(4_341_107), "In $convert, 'subtype' is no BinData type: \(brief: value)")
        }
        return Binary.Subtype(rawValue: number)
    }

    private static func convert(to type: BSONType, _ name: String) -> Parse {
        unary { (value) throws(QueryError) in
            guard let value, !value.isNullish else { return .null }
            return try Conversion.convert(value, to: type)
        }
    }
}

/// Conversions between types, as `$convert` defines them.
enum Conversion {
    static func needsFormat(_ value: Value, to type: BSONType) -> Bool {
        switch (value, type) {
        case (.string, .binary): true
        case (.binary(let binary), .string): binary.subtype != .uuid
        default: false
        }
    }

    static func convert(
        _ value: Value, to type: BSONType, subtype: Binary.Subtype = .generic, format: BinaryText = .auto
    ) throws(QueryError) -> Value {
        switch (value, type) {
        case (.string(let text), .binary): return .binary(try format.binary(of: text, subtype: subtype))
        case (.binary(let binary), .binary):
            guard subtype != .uuid || binary.data.count == 16 else { throw failure(value, type) }
            return .binary(Binary(binary.data, subtype: subtype))
        case (.binary(let binary), .string):
            guard let text = format.text(of: binary) else { throw failure(value, type) }
            return .text(text)
        default: break
        }
        if value.type == type { return value }
        let converted: Value? =
            switch type {
            case .double: double(value)
            case .string: text(value).map { Value.text($0) }
            case .bool: bool(value)
            case .int32: try integer(value, "int").flatMap { Int32(exactly: $0) }.map(Value.int32)
            case .int64: try integer(value, "long").map(Value.int64)
            case .decimal128: decimal(value)
            case .date: try date(value)
            case .objectID: value.asString.flatMap { ObjectID($0.string) }.map(Value.objectID)
            default: Value?.none
            }
        guard let converted else { throw failure(value, type) }
        return converted
    }

    private static func failure(_ value: Value, _ type: BSONType) -> QueryError {
        if let text = value.asString {
            return QueryError(
                .conversionFailure,
                "Failed to parse \(type == .objectID ? "objectId" : "number") '\(text)' in $convert with no onError value"
            )
        }
        return QueryError(
            .conversionFailure,
            "Unsupported conversion from \(value.type.alias) to \(type.alias) in $convert with no onError value")
    }

    private static func bool(_ value: Value) -> Value? {
        switch value {
        case .document, .array, .string, .symbol, .objectID, .date, .binary, .timestamp, .regex, .javaScript: true
        default: .bool(value.isTruthy)
        }
    }

    private static func double(_ value: Value) -> Value? {
        switch value {
        case .bool(let flag): return .double(flag ? 1 : 0)
        case .int32, .int64: return value.numericDouble.map(Value.double)
        case .decimal128(let number):
            let double = number.doubleValue
            guard double.isFinite || !number.isFinite else { return nil }
            return .double(double)
        case .date(let milliseconds): return .double(Double(milliseconds))
        case .string(let text):
            guard isNumberText(text), let number = Double(text.string) else { return nil }
            // What a double cannot hold is no number: neither 1e400 nor 1e-400.
            let digits = text.utf8.prefix { $0 != 0x65 && $0 != 0x45 }
            let isLost = number == 0 && digits.contains { $0 > 0x30 && $0 <= 0x39 }
            let isTooLarge = number.isInfinite && digits.contains { $0 >= 0x30 && $0 <= 0x39 }
            return isLost || isTooLarge ? nil : .double(number)
        default: return nil
        }
    }

    private static func decimal(_ value: Value) -> Value? {
        switch value {
        case .bool(let flag): return .decimal128(Decimal128(flag ? 1 : 0))
        case .int32, .int64, .double: return value.asDecimal128.map(Value.decimal128)
        case .date(let milliseconds): return .decimal128(Decimal128(milliseconds))
        case .string(let text):
            guard let number = Decimal128(rounding: text.string) else { return nil }
            // Digits may be lost, but not the whole number: neither 1e7000 nor 1e-7000.
            let isLost = (number.isZero || number.isInfinite) && Decimal128(text.string) == nil
            return isLost ? nil : .decimal128(number)
        default: return nil
        }
    }

    private static func integer(_ value: Value, _ name: String) throws(QueryError) -> Int64? {
        switch value {
        case .bool(let flag): return flag ? 1 : 0
        case .int32(let number): return Int64(number)
        case .int64(let number): return number
        case .double(let number):
            guard number.isFinite else { return nil }
            return Int64(exactly: number.rounded(.towardZero))
        case .decimal128(let number): return number.rounded(.towardZero).int64Exactly
        case .date(let milliseconds): return name == "long" ? milliseconds : nil
        case .string(let text): return isNumberText(text) ? Int64(text.string) : nil
        default: return nil
        }
    }

    /// Swift reads hexadecimal and words that MongoDB does not.
    private static func isNumberText(_ text: BSONString) -> Bool {
        guard let first = text.utf8.first, let last = text.utf8.last, first > 0x20, last > 0x20 else { return false }
        return !text.utf8.contains { $0 == 0x78 || $0 == 0x58 || $0 == 0x70 || $0 == 0x50 }
    }

    private static func date(_ value: Value) throws(QueryError) -> Value? {
        switch value {
        case .int64(let number): return .date(milliseconds: number)
        case .double, .decimal128:
            guard let number = try integer(value, "long") else { return nil }
            return .date(milliseconds: number)
        case .objectID(let id): return .date(milliseconds: Int64(Int32(bitPattern: id.seconds)) * 1000)
        case .timestamp(let time): return .date(milliseconds: Int64(time.seconds) * 1000)
        case .string(let text):
            return .date(
                milliseconds: try WrittenDate.parse(String(text.string.trimming(while: isPadding)), zone: .utc))
        default: return nil
        }
    }

    private static func isPadding(_ character: Character) -> Bool { character.isWhitespace || character == "\0" }

    /// A value as `$toString` writes it.
    static func text(_ value: Value) -> String? {
        switch value {
        case .string(let text), .symbol(let text): return text.string
        case .bool(let flag): return flag ? "true" : "false"
        case .int32(let number): return String(number)
        case .int64(let number): return String(number)
        case .double(let number):
            if number.isNaN { return "NaN" }
            if number.isInfinite { return number < 0 ? "-Infinity" : "Infinity" }
            // Swift writes an exponent from 2^53 on, and MongoDB from 10^16 on.
            if (0x1p53..<1e16).contains(abs(number)) { return String(Int64(number)) }
            let text = "\(number)"
            return text.hasSuffix(".0") ? String(text.dropLast(2)) : text
        case .decimal128(let number): return number.description
        case .objectID(let id): return id.hex
        // So short a format does not grow, so nothing is thrown.
        case .date(let milliseconds): return try? DateText.format(milliseconds, DateText.iso, zone: .utc)
        case .binary(let binary): return BinaryText.uuid.text(of: binary)
        default: return nil
        }
    }
}
