import CairnBSON
import Foundation

// Text. Positions count bytes (`…Bytes`) or code points (`…CP`), as MongoDB's do.
extension ExpressionOperators {
    static let strings: [String: Parse] = [
        "$concat": nary { (values) throws(QueryError) in
            var bytes: [UInt8] = []
            var growth = Growth()
            for value in values {
                guard let value, !value.isNullish else { return .null }
                guard let text = value.asString else {
                    throw QueryError(ErrorCode(16702), "$concat only supports strings, not \(value.type.alias)")
                }
                growth.work(on: text.utf8.count)
                try growth.reach(bytes.count + text.utf8.count)
                bytes += text.utf8
            }
            return .string(BSONString(utf8: bytes[...]))
        },
        "$toLower": unary { (value) throws(QueryError) in .text(try coerced(value, "$toLower").lowercasedASCII) },
        "$toUpper": unary { (value) throws(QueryError) in .text(try coerced(value, "$toUpper").uppercasedASCII) },
        "$strcasecmp": binary { (left, right) throws(QueryError) in
            let a = try coerced(left, "$strcasecmp").uppercasedASCII
            let b = try coerced(right, "$strcasecmp").uppercasedASCII
            return .int32(a == b ? 0 : (a.utf8.lexicographicallyPrecedes(b.utf8) ? -1 : 1))
        },
        "$strLenBytes": unary { (value) throws(QueryError) in
            .int32(Int32(clamping: try text(value, "$strLenBytes", 34473).utf8.count))
        },
        "$strLenCP": unary { (value) throws(QueryError) in
            .int32(Int32(clamping: try text(value, "$strLenCP", 34471).string.unicodeScalars.count))
        },
        "$substr": nary(min: 3, max: 3) { (values) throws(QueryError) in try substringBytes(values, "$substr") },
        "$substrBytes": nary(min: 3, max: 3) { (values) throws(QueryError) in try substringBytes(values, "$substrBytes")
        },
        "$substrCP": nary(min: 3, max: 3) { (values) throws(QueryError) in
            let scalars = Array(try coerced(values[0], "$substrCP").unicodeScalars)
            let start = try small(values[1], "The starting index of $substrCP", notNumber: 34450, tooLarge: 34451)
            let count = try small(values[2], "The length of $substrCP", notNumber: 34452, tooLarge: 34453)
            guard count >= 0 else {
                throw QueryError(ErrorCode(34454), "$substrCP: length must be a nonnegative integer.")
            }
            guard start >= 0 else {
                throw QueryError(ErrorCode(34455), "$substrCP: the starting index must be nonnegative integer.")
            }
            var result = String.UnicodeScalarView()
            result.append(contentsOf: scalars.dropFirst(start).prefix(count))
            return .text(String(result))
        },
        "$indexOfBytes": nary(min: 2, max: 4) { (values) throws(QueryError) in
            try indexOf(values, "$indexOfBytes") { Array($0.utf8) }
        },
        "$indexOfCP": nary(min: 2, max: 4) { (values) throws(QueryError) in
            try indexOf(values, "$indexOfCP") { $0.string.unicodeScalars.map(\.value) }
        },
        "$split": binary { (left, right) throws(QueryError) in
            guard let left, let right, !left.isNullish, !right.isNullish else { return .null }
            guard let whole = left.asString else {
                throw QueryError(
                    ErrorCode(40085),
                    "$split requires an expression that evaluates to a string as a first argument, found: \(left.type.alias)"
                )
            }
            guard let separator = right.asString else {
                throw QueryError(
                    ErrorCode(40086),
                    "$split requires an expression that evaluates to a string as a second argument, found: \(right.type.alias)"
                )
            }
            guard !separator.isEmpty else {
                throw QueryError(ErrorCode(40087), "$split requires a non-empty separator")
            }
            let bytes = whole.utf8
            let wanted = Array(separator.utf8)
            var parts = ArrayBuilder()
            var growth = Growth()
            growth.work(on: bytes.count)
            var search = SequenceSearch(for: wanted)
            var start = bytes.startIndex
            while let index = search.firstIndex(in: bytes, from: start, to: bytes.endIndex) {
                parts.append(.string(BSONString(utf8: bytes[start..<index])))
                try growth.reach(parts.byteCount)
                start = index + wanted.count
            }
            parts.append(.string(BSONString(utf8: bytes[start...])))
            return .array(parts.finish())
        },
        "$trim": trim(left: true, right: true),
        "$ltrim": trim(left: true, right: false),
        "$rtrim": trim(left: false, right: true),
        "$replaceOne": replace(all: false),
        "$replaceAll": replace(all: true),
        "$regexMatch": regex { (matches) throws(QueryError) in .bool(try matches?.advance() ?? false) },
        "$regexFind": regex { (matches) throws(QueryError) in
            var growth = Growth()
            return try matches?.next(&growth, behind: 0).map(Value.document) ?? .null
        },
        "$regexFindAll": regex { (matches) throws(QueryError) in
            var all = ArrayBuilder()
            var growth = Growth()
            while let match = try matches?.next(&growth, behind: all.byteCount) { all.append(match) }
            return .array(all.finish())
        },
    ]

    // MARK: Pieces

    /// Text of what string operators accept: numbers and dates are written out, null is empty.
    static func coerced(_ value: Value?, _ name: String) throws(QueryError) -> String {
        guard let value, !value.isNullish else { return "" }
        switch value {
        case .string, .symbol, .int32, .int64, .decimal128, .date: return Conversion.text(value) ?? ""
        case .javaScript(let code): return code.string
        case .double(let number): return String(format: "%g", number.isNaN ? Double.nan : number)
        case .timestamp(let time):
            let moment = Int64(time.seconds) * 1_000
            let (month, day) = (try DateText.format(moment, "%b", zone: .utc), CivilTime(moment).day)
            let clock = try DateText.format(moment, "%H:%M:%S", zone: .utc)
            return "\(month) \(day < 10 ? " " : "")\(day) \(clock):\(time.increment)"
        default:
            throw QueryError(ErrorCode(16007), "can't convert from BSON type \(value.type.alias) to String")
        }
    }

    private static func text(_ value: Value?, _ name: String, _ code: Int32) throws(QueryError) -> BSONString {
        guard let text = value?.asString else {
            throw QueryError(ErrorCode(code), "\(name) requires a string argument, found: \(typeName(value))")
        }
        return text
    }

    private static func substringBytes(_ values: [Value?], _ name: String) throws(QueryError) -> Value? {
        let bytes = Array(try coerced(values[0], name).utf8)
        for (value, (what, code)) in zip(values.dropFirst(), [("starting index", 16034), ("length", 16035)])
        where value?.isNumber != true {
            throw QueryError(ErrorCode(Int32(code)), "\(name): \(what) must be a number, but is \(typeName(value))")
        }
        let (start, count) = (Int(try Numbers.coerced(values[1] ?? 0)), Int(try Numbers.coerced(values[2] ?? 0)))
        guard start >= 0 else {
            throw QueryError(ErrorCode(50752), "\(name): starting index must be non-negative (got: \(start))")
        }
        guard start < bytes.count else { return "" }
        let end = count < 0 ? bytes.count : start + min(bytes.count - start, count)
        let isBoundary = { (index: Int) in index >= bytes.count || bytes[index] & 0xC0 != 0x80 }
        guard isBoundary(start) else {
            throw QueryError(ErrorCode(28656), "\(name):  Invalid range, starting index is a UTF-8 continuation byte.")
        }
        guard isBoundary(end) else {
            throw QueryError(
                ErrorCode(28657), "\(name):  Invalid range, ending index is in the middle of a UTF-8 character.")
        }
        return .string(BSONString(utf8: bytes[start..<end]))
    }

    private static func indexOf<Unit: Equatable>(
        _ values: [Value?], _ name: String, _ units: (BSONString) -> [Unit]
    ) throws(QueryError) -> Value? {
        guard let first = values[0], !first.isNullish else { return .null }
        let codes: (Int32, Int32) = name == "$indexOfCP" ? (40093, 40094) : (40091, 40092)
        guard let whole = first.asString else {
            throw QueryError(
                ErrorCode(codes.0), "\(name) requires a string as the first argument, found: \(first.type.alias)")
        }
        guard let wanted = values[1]?.asString else {
            throw QueryError(
                ErrorCode(codes.1), "\(name) requires a string as the second argument, found: \(typeName(values[1]))")
        }
        let text = units(whole)
        let part = units(wanted)
        let start = try bound(values, 2, name) ?? 0
        let end = min(try bound(values, 3, name) ?? .max, text.count)
        guard start <= end else { return .int32(-1) }
        var search = SequenceSearch(for: part)
        return .int32(search.firstIndex(in: text[...], from: start, to: end).map { Int32(clamping: $0) } ?? -1)
    }

    private static func trim(left: Bool, right: Bool) -> Parse {
        { (parser, value, name) throws(QueryError) in
            let operands = try parser.named(
                value, name, ["input", "chars"], required: 1,
                codes: ArgumentCodes(notObject: 50696, unknown: 50694, missing: 50695))
            let hasCharacters = operands[1] != nil
            let nodes = operands.map { $0 ?? .constant(nil) }
            return parser.folded(
                .nary(
                    { (values) throws(QueryError) in
                        if hasCharacters, values[1]?.isNullish ?? true, values[0]?.asString != nil { return .null }
                        return try trimmed(values, left: left, right: right)
                    }, nodes), nodes)
        }
    }

    private static func trimmed(_ values: [Value?], left: Bool, right: Bool) throws(QueryError) -> Value? {
        guard let value = values[0], !value.isNullish else { return .null }
        guard let text = value.asString else {
            throw QueryError(
                ErrorCode(50699),
                "$trim requires its input to be a string, got \(brief: value) (of type \(value.type.alias)) instead.")
        }
        var unwanted: Set<Unicode.Scalar> = [
            "\0", " ", "\t", "\n", "\u{B}", "\u{C}", "\r", "\u{A0}", "\u{1680}", "\u{2000}", "\u{2001}", "\u{2002}",
            "\u{2003}", "\u{2004}", "\u{2005}", "\u{2006}", "\u{2007}", "\u{2008}", "\u{2009}", "\u{200A}",
        ]
        var growth = Growth()
        if let characters = values[1] {
            guard let characters = characters.asString else {
                throw QueryError(
                    ErrorCode(50700),
                    "$trim requires 'chars' to be a string, got \(brief: characters) (of type "
                        + "\(characters.type.alias)) instead."
                )
            }
            unwanted = []
            for scalar in characters.string.unicodeScalars {
                try WorkMeter.pass(1)
                if unwanted.insert(scalar).inserted { try growth.keep(8) }
            }
        }
        var scalars = text.string.unicodeScalars[...]
        while left, let first = scalars.first, unwanted.contains(first) {
            try WorkMeter.pass(1)
            scalars = scalars.dropFirst()
        }
        while right, let last = scalars.last, unwanted.contains(last) {
            try WorkMeter.pass(1)
            scalars = scalars[..<scalars.index(before: scalars.endIndex)]
        }
        return .string(BSONString(Substring(scalars)))
    }

    private static func replace(all: Bool) -> Parse {
        let codes = ArgumentCodes(notObject: 51751, unknown: 51750, missing: 51749, 51748, 51747)
        return named(["input", "find", "replacement"], required: 3, codes: codes) { (values) throws(QueryError) in
            // A wrong type is told even where another operand is null.
            for (value, (name, code)) in zip(values, [("input", 51746), ("find", 51745), ("replacement", 51744)]) {
                guard let value, !value.isNullish, value.asString == nil else { continue }
                throw QueryError(
                    ErrorCode(Int32(code)), "$replace requires that '\(name)' be a string, found: \(brief: value)")
            }
            let texts = values.compactMap { $0?.asString.map { Array($0.utf8) } }
            guard texts.count == 3 else { return .null }
            let (input, find, replacement) = (texts[0], texts[1], texts[2])
            var result: [UInt8] = []
            var growth = Growth()
            growth.work(on: input.count)
            var index = 0
            var isDone = false
            var search = SequenceSearch(for: find)
            var next = search.firstIndex(in: input[...], from: 0, to: input.count)
            while index < input.count || (find.isEmpty && index == input.count) {
                if !isDone, let found = next, found == index {
                    try WorkMeter.pass(1)
                    result += replacement
                    isDone = !all
                    if find.isEmpty {
                        if index < input.count { result.append(input[index]) }
                        index += 1
                    } else {
                        index += find.count
                    }
                    next = isDone ? nil : search.firstIndex(in: input[...], from: index, to: input.count)
                } else {
                    if index < input.count { result.append(input[index]) }
                    index += 1
                }
                try growth.reach(result.count)
            }
            return .string(BSONString(utf8: result[...]))
        }
    }

    /// - Parameter finish: gets nil where the text or the pattern is null.
    private static func regex(_ finish: @escaping @Sendable (inout RegexMatches?) throws(QueryError) -> Value?) -> Parse
    {
        { (parser, value, name) throws(QueryError) in
            let operands = try parser.named(
                value, name, ["input", "regex", "options"], required: 2,
                codes: ArgumentCodes(notObject: 51103, unknown: 31024, missing: 31022, 31023))
            let nodes = operands.map { $0 ?? .constant(nil) }
            // The usual pattern is a constant and compiled once.
            var compiled: RegexProgram?
            if case .constant(let pattern?) = nodes[1], case .constant(let options) = nodes[2], !pattern.isNullish {
                compiled = try program(pattern, options, name)
            }
            let constant = compiled
            return parser.folded(
                .nary(
                    { (values) throws(QueryError) in
                        var matches: RegexMatches?
                        let program =
                            if let constant { constant } else { try program(values[1] ?? .null, values[2], name) }
                        guard let input = values[0], !input.isNullish else { return try finish(&matches) }
                        guard let text = input.asString else {
                            throw QueryError(ErrorCode(51104), "\(name) needs 'input' to be of type string")
                        }
                        if let program { matches = RegexMatches(of: program, in: text) }
                        return try finish(&matches)
                    }, nodes), nodes)
        }
    }

    /// - Returns: nil for a pattern that is null.
    private static func program(_ pattern: Value, _ options: Value?, _ name: String) throws(QueryError) -> RegexProgram?
    {
        var letters: String?
        if let options, !options.isNullish {
            guard let text = options.asString else {
                throw QueryError(ErrorCode(51106), "\(name) needs 'options' to be of type string")
            }
            letters = text.string
        }
        switch pattern {
        case .null, .undefined: return nil
        case .string(let text): return try program(text, letters ?? "")
        case .regex(let regex):
            guard letters == nil || regex.options.isEmpty else {
                throw QueryError(
                    ErrorCode(51107), "\(name): found regex option(s) specified in both 'regex' and 'option' fields")
            }
            return try program(regex.pattern, letters ?? regex.options.string)
        default: throw QueryError(ErrorCode(51105), "\(name) needs 'regex' to be of type string or regex")
        }
    }

    /// A pattern that is none has another code here than in a filter.
    private static func program(_ pattern: BSONString, _ options: String) throws(QueryError) -> RegexProgram {
        do throws(QueryError) { return try RegexProgram(pattern: pattern.string, options: options) } catch {
            throw error.code == ErrorCode(51091) ? QueryError(ErrorCode(51111), error.message) : error
        }
    }
}

extension String {
    /// MongoDB changes the case of ASCII letters only.
    fileprivate var lowercasedASCII: String {
        String(decoding: utf8.map { $0 >= 65 && $0 <= 90 ? $0 + 32 : $0 }, as: UTF8.self)
    }

    fileprivate var uppercasedASCII: String {
        String(decoding: utf8.map { $0 >= 97 && $0 <= 122 ? $0 - 32 : $0 }, as: UTF8.self)
    }
}
