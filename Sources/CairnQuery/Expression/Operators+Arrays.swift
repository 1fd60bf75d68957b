import CairnBSON

// Arrays and sets. Null and missing give null unless the operator says otherwise.
extension ExpressionOperators {
    static let arrays: [String: Parse] = [
        "$size": unary { (value) throws(QueryError) in
            guard case .array(let array)? = value else {
                throw QueryError(
                    ErrorCode(17124), "The argument to $size must be an array, but was of type: \(typeName(value))")
            }
            return .int32(Int32(clamping: array.count))
        },
        "$isArray": unary { (value) throws(QueryError) in
            if case .array? = value { return true }
            return false
        },
        "$arrayElemAt": binary { (left, right) throws(QueryError) in
            guard let left, let right, !left.isNullish, !right.isNullish else { return .null }
            guard case .array(let array) = left else {
                throw QueryError(
                    ErrorCode(28689), "$arrayElemAt's first argument must be an array, but is \(left.type.alias)")
            }
            let index = try small(right, "The second argument to $arrayElemAt", notNumber: 28690, tooLarge: 28691)
            return array[index < 0 ? array.count + index : index]
        },
        "$first": unary { (value) throws(QueryError) in try end(value, "$first") { $0[0] } },
        "$last": unary { (value) throws(QueryError) in try end(value, "$last") { $0[$0.count - 1] } },
        "$slice": nary(min: 2, max: 3) { (values) throws(QueryError) in
            for value in values where value?.isNullish ?? true { return .null }
            guard case .array(let array)? = values[0] else {
                throw QueryError(
                    ErrorCode(28724),
                    "First argument to $slice must be an array, but is of type: \(typeName(values[0]))")
            }
            let second = try small(values[1], "Second argument to $slice", notNumber: 28725, tooLarge: 28726)
            guard values.count == 3 else { return .array(ProjectionTree.slice(array, skip: second, limit: nil)) }
            let count = try small(values[2], "Third argument to $slice", notNumber: 28727, tooLarge: 28728)
            guard count > 0 else {
                throw QueryError(ErrorCode(28729), "Third argument to $slice must be positive: \(count)")
            }
            return .array(ProjectionTree.slice(array, skip: second, limit: count))
        },
        "$concatArrays": nary { (values) throws(QueryError) in
            var result = ArrayBuilder()
            var growth = Growth()
            for value in values {
                guard let value, !value.isNullish else { return .null }
                guard case .array(let array) = value else {
                    throw QueryError(ErrorCode(28664), "$concatArrays only supports arrays, not \(value.type.alias)")
                }
                growth.work(on: array.document.byteCount)
                for element in array.document {
                    try WorkMeter.count()
                    result.append(valueOf: element)
                    try growth.reach(result.byteCount)
                }
            }
            return .array(result.finish())
        },
        "$reverseArray": unary { (value) throws(QueryError) in
            guard let value, !value.isNullish else { return .null }
            guard case .array(let array) = value else {
                throw QueryError(
                    ErrorCode(34435),
                    "The argument to $reverseArray must be an array, but was of type: \(value.type.alias)")
            }
            var growth = Growth()
            let elements = try growth.elements(of: array)
            return try growth.array(of: elements.reversed())
        },
        "$in": collated { collation in
            binary { (left, right) throws(QueryError) in
                guard case .array(let array)? = right else {
                    throw QueryError(
                        ErrorCode(40081), "$in requires an array as a second argument, found: \(typeName(right))")
                }
                guard let left else { return false }
                guard let collation else { return .bool(array.contains(left)) }
                let wanted = collation.folded(left)
                return .bool(array.contains { collation.folded($0) == wanted })
            }
        },
        "$indexOfArray": collated { collation in
            nary(min: 2, max: 4) { (values) throws(QueryError) in
                guard let first = values[0], !first.isNullish else { return .null }
                guard case .array(let array) = first else {
                    throw QueryError(
                        ErrorCode(40090),
                        "$indexOfArray requires an array as a first argument, found: \(first.type.alias)")
                }
                let start = try bound(values, 2, "$indexOfArray") ?? 0
                let end = try bound(values, 3, "$indexOfArray") ?? .max
                guard let value = values[1] else { return .int32(-1) }
                let wanted = collation?.folded(value) ?? value
                var index = 0
                for element in array {
                    if index >= end { break }
                    if index >= start, collation?.folded(element) ?? element == wanted { return .int32(Int32(index)) }
                    index += 1
                }
                return .int32(-1)
            }
        },
        "$range": nary(min: 2, max: 3) { (values) throws(QueryError) in
            let start = try small(values[0], "The starting value of $range", notNumber: 34443, tooLarge: 34444)
            let end = try small(values[1], "The ending value of $range", notNumber: 34445, tooLarge: 34446)
            let step =
                values.count > 2 ? try small(values[2], "The step of $range", notNumber: 34447, tooLarge: 34448) : 1
            guard step != 0 else { throw QueryError(ErrorCode(34449), "$range requires a non-zero step value") }
            let count = step > 0 ? (end - start + step - 1) / step : (start - end - step - 1) / -step
            guard count <= 4_000_000 else {
                throw QueryError(.exceededMemoryLimit, "$range would make more than 4000000 elements")
            }
            // Known to be too much before any of it is made, where it is.
            try WorkMeter.count(max(0, count))
            var result = ArrayBuilder()
            var growth = Growth()
            for value in stride(from: start, to: end, by: step) {
                try WorkMeter.count()
                result.append(.int32(Int32(value)))
                try growth.reach(result.byteCount)
            }
            return .array(result.finish())
        },
        "$map": { (parser, value, name) throws(QueryError) in
            let fields = try parser.fields(
                value, name, ["input", "as", "in"], codes: ArgumentCodes(notObject: 16878, unknown: 16879))
            guard let input = fields["input"] else {
                throw QueryError(ErrorCode(16880), "Missing 'input' parameter to $map")
            }
            guard let body = fields["in"] else { throw QueryError(ErrorCode(16882), "Missing 'in' parameter to $map") }
            let node = try parser.parse(input)
            let slot = parser.scope.bind(try variable(fields["as"]))
            defer { parser.scope.unbind(1) }
            return .map(input: node, slot: slot, in: try parser.parse(body))
        },
        "$filter": { (parser, value, name) throws(QueryError) in
            let fields = try parser.fields(
                value, name, ["input", "as", "cond", "limit"], codes: ArgumentCodes(notObject: 28646, unknown: 28647))
            guard let input = fields["input"] else {
                throw QueryError(ErrorCode(28648), "Missing 'input' parameter to $filter")
            }
            guard let condition = fields["cond"] else {
                throw QueryError(ErrorCode(28650), "Missing 'cond' parameter to $filter")
            }
            let node = try parser.parse(input)
            let limit = try fields["limit"].map { (value) throws(QueryError) in try parser.parse(value) }
            let slot = parser.scope.bind(try variable(fields["as"]))
            defer { parser.scope.unbind(1) }
            return .filter(input: node, slot: slot, condition: try parser.parse(condition), limit: limit)
        },
        "$reduce": { (parser, value, name) throws(QueryError) in
            let fields = try parser.fields(
                value, name, ["input", "initialValue", "in"], required: 3,
                codes: ArgumentCodes(notObject: 40075, unknown: 40076, missing: 40077, 40078, 40079))
            let node = try parser.parse(fields["input"] ?? .null)
            let start = try parser.parse(fields["initialValue"] ?? .null)
            let thisSlot = parser.scope.bind("this")
            let valueSlot = parser.scope.bind("value")
            defer { parser.scope.unbind(2) }
            return .reduce(
                input: node, initial: start, valueSlot: valueSlot, thisSlot: thisSlot,
                in: try parser.parse(fields["in"] ?? .null))
        },
        "$sortArray": { (parser, value, name) throws(QueryError) in
            let fields = try parser.fields(
                value, name, ["input", "sortBy"], required: 2,
                codes: ArgumentCodes(notObject: 2_942_500, unknown: 2_942_501, missing: 2_942_502, 2_942_503))
            return .sortArray(
                input: try parser.parse(fields["input"] ?? .null),
                by: try UpdateParser.arrayOrder(fields["sortBy"] ?? .null, parser.scope.context.collation))
        },
        "$zip": { (parser, value, name) throws(QueryError) in
            let fields = try parser.fields(
                value, name, ["inputs", "useLongestLength", "defaults"],
                codes: ArgumentCodes(notObject: 34460, unknown: 34464))
            guard case .array(let inputs) = fields["inputs"] ?? .array([]) else {
                throw QueryError(ErrorCode(34461), "inputs must be an array of expressions")
            }
            guard !inputs.isEmpty else { throw QueryError(ErrorCode(34465), "$zip requires at least one input array") }
            var nodes: [ExpressionNode] = []
            for input in inputs { nodes.append(try parser.parse(input)) }
            guard case .bool(let useLongest) = fields["useLongestLength"] ?? .bool(false) else {
                throw QueryError(ErrorCode(34463), "useLongestLength must be a bool")
            }
            var count = nodes.count
            if let given = fields["defaults"], given != [] {
                guard case .array(let defaults) = given else {
                    throw QueryError(ErrorCode(34462), "defaults must be an array of expressions")
                }
                guard useLongest else {
                    throw QueryError(ErrorCode(34466), "cannot specify defaults unless useLongestLength is true")
                }
                for value in defaults { nodes.append(try parser.parse(value)) }
                guard nodes.count == count * 2 else {
                    throw QueryError(ErrorCode(34467), "defaults and inputs must have the same length")
                }
            } else {
                count = nodes.count
            }
            let inputCount = count
            return parser.folded(
                .nary({ (values) throws(QueryError) in try zip(values, inputCount, useLongest) }, nodes), nodes)
        },
    ]

    static let sets: [String: Parse] = [
        "$setEquals": collated { collation in
            nary(min: 2) { (values) throws(QueryError) in
                let first = try ValueSet(of: array(values[0], "$setEquals", 17044), collation)
                for value in values.dropFirst() {
                    let other = try ValueSet(of: array(value, "$setEquals", 17044), collation)
                    guard other.count == first.count, try other.isSubset(of: first) else { return false }
                }
                return true
            }
        },
        "$setIsSubset": collated { collation in
            binary { (left, right) throws(QueryError) in
                let part = try ValueSet(of: array(left, "$setIsSubset", 17046), collation)
                return .bool(try part.isSubset(of: ValueSet(of: array(right, "$setIsSubset", 17042), collation)))
            }
        },
        "$setUnion": collated { collation in
            nary { (values) throws(QueryError) in
                var seen = ValueSet(collation)
                var result: [Value] = []
                for value in values {
                    guard let value, !value.isNullish else { return .null }
                    try seen.insert(array(value, "$setUnion", 17043), appendingNewTo: &result)
                }
                return try seen.array(of: sorted(result, collation))
            }
        },
        "$setIntersection": collated { collation in
            nary { (values) throws(QueryError) in
                var seen = ValueSet(collation)
                var common: [Value] = []
                for (index, value) in values.enumerated() {
                    guard let value, !value.isNullish else { return .null }
                    if index == 0 {
                        try seen.insert(array(value, "$setIntersection", 17047), appendingNewTo: &common)
                    } else {
                        let other = try ValueSet(of: array(value, "$setIntersection", 17047), collation)
                        common = try other.members(among: common)
                    }
                }
                return try seen.array(of: sorted(common, collation))
            }
        },
        "$setDifference": collated { collation in
            binary { (left, right) throws(QueryError) in
                guard let left, let right, !left.isNullish, !right.isNullish else { return .null }
                let whole = try array(left, "$setDifference", 17048)
                var seen = try ValueSet(of: array(right, "$setDifference", 17049), collation)
                var result: [Value] = []
                try seen.insert(whole, appendingNewTo: &result)
                return try seen.array(of: result)
            }
        },
        "$anyElementTrue": unary { (value) throws(QueryError) in
            .bool(try array(value, "$anyElementTrue", 17041).contains(where: \.isTruthy))
        },
        "$allElementsTrue": unary { (value) throws(QueryError) in
            .bool(try array(value, "$allElementsTrue", 17040).allSatisfy(\.isTruthy))
        },
    ]

    // MARK: Pieces

    static func typeName(_ value: Value?) -> String { value?.type.alias ?? "missing" }

    private static func end(
        _ value: Value?, _ name: String, _ pick: (BSONArray) -> Value?
    ) throws(QueryError) -> Value? {
        guard let value, !value.isNullish else { return .null }
        guard case .array(let array) = value else {
            throw QueryError(ErrorCode(28689), "\(name)'s argument must be an array, but is \(value.type.alias)")
        }
        return array.isEmpty ? nil : pick(array)
    }

    private static func variable(_ value: Value?) throws(QueryError) -> String {
        guard let value else { return "this" }
        guard let name = value.asString?.string else {
            throw QueryError(.failedToParse, "'as' must be a string")
        }
        try VariableScope.checkUserName(name)
        return name
    }

    static func bound(_ values: [Value?], _ index: Int, _ name: String) throws(QueryError) -> Int? {
        guard index < values.count else { return nil }
        guard let bound = values[index]?.int32Exactly else {
            throw QueryError(
                ErrorCode(40096), "\(name) requires an integral index, found: \(brief: values[index] ?? .null)")
        }
        guard bound >= 0 else {
            throw QueryError(ErrorCode(40097), "\(name) requires a nonnegative index, found: \(bound)")
        }
        return bound
    }

    private static func array(_ value: Value?, _ name: String, _ code: Int32) throws(QueryError) -> BSONArray {
        guard case .array(let array)? = value else {
            throw QueryError(
                ErrorCode(code), "All operands of \(name) must be arrays. One argument is of type: \(typeName(value))"
            )
        }
        return array
    }

    /// A number that 32 bits hold.
    static func small(
        _ value: Value?, _ what: String, notNumber: Int32, tooLarge: Int32
    ) throws(QueryError) -> Int {
        guard let value, value.isNumber else {
            throw QueryError(ErrorCode(notNumber), "\(what) must be numeric, but is \(typeName(value))")
        }
        guard let number = value.int32Exactly else {
            throw QueryError(ErrorCode(tooLarge), "\(what) can't be represented as a 32-bit integer: \(value)")
        }
        return number
    }

    private static func sorted(_ members: [Value], _ collation: Collation?) throws(QueryError) -> [Value] {
        var members = members
        try members.meteredSort { Value.compare($0, $1, under: collation) < 0 }
        return members
    }

    private static func zip(_ values: [Value?], _ count: Int, _ useLongest: Bool) throws(QueryError) -> Value? {
        var arrays: [[Value]] = []
        var growth = Growth()
        for value in values[..<count] {
            guard let value, !value.isNullish else { return .null }
            guard case .array(let array) = value else {
                throw QueryError(ErrorCode(34468), "$zip found a non-array expression in input: \(brief: value)")
            }
            arrays.append(try growth.elements(of: array))
        }
        let lengths = arrays.map(\.count)
        let length = (useLongest ? lengths.max() : lengths.min()) ?? 0
        var result = ArrayBuilder()
        for row in 0..<length {
            try WorkMeter.count(2 + arrays.count)
            result.append(
                .array(
                    BSONArray(
                        arrays.indices.map { column in
                            if row < arrays[column].count { return arrays[column][row] }
                            return (values.count > count ? values[count + column] : nil) ?? .null
                        })))
            try growth.reach(result.byteCount)
        }
        return .array(result.finish())
    }
}
