import CairnBSON

/// One field of a `$group`: its name, what it accumulates, and how.
///
/// It is an object, so that a stage copies a reference for each document and not all of this.
final class AccumulatorSpecification: Sendable {
    enum Kind: Sendable {
        case sum, average, count, minimum, maximum, first, last, push, addToSet, mergeObjects
        case deviation(isSample: Bool)
        case several(SeveralAccumulator.Kind, limit: ExpressionProgram)
        case ranked(SortSpecification, wantsLast: Bool, limit: ExpressionProgram?)
        case percentile([Double], isSingle: Bool)
    }

    let name: BSONString
    private let kind: Kind
    let input: ExpressionProgram
    private let collation: Collation?

    /// The accumulators there are; the documentation's table comes from here.
    static let names: Set<String> = [
        "$sum", "$avg", "$count", "$min", "$max", "$first", "$last", "$push", "$addToSet", "$mergeObjects",
        "$stdDevPop",
        "$stdDevSamp", "$firstN", "$lastN", "$minN", "$maxN", "$top", "$topN", "$bottom", "$bottomN", "$percentile",
        "$median",
    ]

    /// - Throws: code 15952 for an accumulator that does not exist, 40234 for what is none.
    convenience init(name: BSONString, parsing value: Value, scope: inout VariableScope) throws(QueryError) {
        guard !name.utf8.contains(0x2E) else {
            throw QueryError(ErrorCode(40235), "The field name '\(name)' cannot contain '.'")
        }
        guard name.utf8.first != 0x24 else {
            throw QueryError(ErrorCode(40236), "The field name '\(name)' cannot be an operator name")
        }
        guard case .document(let document) = value, let element = document.first, element.name.utf8.first == 0x24 else {
            throw QueryError(ErrorCode(40234), "The field '\(name)' must be an accumulator object")
        }
        guard document.count == 1 else {
            throw QueryError(ErrorCode(40238), "The field '\(name)' must specify one accumulator")
        }
        guard element.type != .array else {
            throw QueryError(ErrorCode(40237), "The \(element.name) accumulator is a unary operator")
        }
        try self.init(name: name, operator: element.name.string, operand: element.value, scope: &scope)
    }

    init(
        name: BSONString, operator accumulator: String, operand: Value, scope: inout VariableScope
    ) throws(QueryError) {
        self.name = name
        collation = scope.context.collation
        func program(_ value: Value?) throws(QueryError) -> ExpressionProgram {
            try ExpressionProgram(parsing: value ?? .null, scope: &scope)
        }
        func plain() throws(QueryError) -> ExpressionProgram { try program(operand) }
        func fields(_ names: [String], _ codes: ArgumentCodes) throws(QueryError) -> Document {
            try ExpressionParser(scope: scope).fields(operand, accumulator, names, required: names.count, codes: codes)
        }
        switch accumulator {
        case "$sum": (kind, input) = (.sum, try plain())
        case "$avg": (kind, input) = (.average, try plain())
        case "$min": (kind, input) = (.minimum, try plain())
        case "$max": (kind, input) = (.maximum, try plain())
        case "$first": (kind, input) = (.first, try plain())
        case "$last": (kind, input) = (.last, try plain())
        case "$push": (kind, input) = (.push, try plain())
        case "$addToSet": (kind, input) = (.addToSet, try plain())
        case "$mergeObjects": (kind, input) = (.mergeObjects, try plain())
        case "$stdDevPop": (kind, input) = (.deviation(isSample: false), try plain())
        case "$stdDevSamp": (kind, input) = (.deviation(isSample: true), try plain())
        case "$count":
            guard operand.asDocument?.isEmpty ?? false else {
                throw QueryError(.typeMismatch, "$count takes no arguments, i.e. $count:{}")
            }
            (kind, input) = (.count, try ExpressionProgram(parsing: 1, scope: &scope))
        case "$firstN", "$lastN", "$minN", "$maxN":
            let which: SeveralAccumulator.Kind =
                switch accumulator {
                case "$firstN": .first
                case "$lastN": .last
                case "$minN": .least
                default: .greatest
                }
            let document = try fields(["n", "input"], which.codes)
            (kind, input) = (.several(which, limit: try program(document["n"])), try program(document["input"]))
        case "$top", "$topN", "$bottom", "$bottomN":
            let hasLimit = accumulator.hasSuffix("N")
            let document = try fields(
                ["output", "sortBy"] + (hasLimit ? ["n"] : []),
                ArgumentCodes(notObject: 5_788_001, unknown: 5_788_002, missing: 5_788_004, 5_788_005, 5_788_003))
            guard case .document(let sortBy)? = document["sortBy"] else {
                throw QueryError(ErrorCode(10065), "'sortBy' of \(accumulator) must be an object")
            }
            kind = .ranked(
                try SortSpecification(parsing: sortBy, collation: collation, measure: scope.context.measure),
                wantsLast: accumulator.hasPrefix("$bottom"), limit: hasLimit ? try program(document["n"]) : nil)
            input = try program(document["output"])
        case "$percentile", "$median":
            let (ranks, given) = try Self.percentile(accumulator, operand, &scope)
            (kind, input) = (.percentile(ranks, isSingle: accumulator == "$median"), try program(given))
        case "$accumulator":
            throw QueryError(.notImplemented, "$accumulator is not supported: this server runs no JavaScript")
        default: throw QueryError(ErrorCode(15952), "unknown group operator '\(accumulator)'")
        }
    }

    /// Reads the arguments of `$percentile` or `$median`.
    static func percentile(_ name: String, _ operand: Value, _ scope: inout VariableScope) throws(QueryError)
        -> (ranks: [Double], input: Value)
    {
        var fields = [DeclaredField("input"), DeclaredField("method", .word(["approximate"]), isRequired: true)]
        if name == "$percentile" { fields.append(DeclaredField("p", isRequired: true)) }
        let document = try fields.read(
            operand, as: name, notObject: ErrorCode(name == "$median" ? 7_436_201 : 7_436_200))
        guard let input = document["input"] else { throw DeclaredField.missing("\(name).input") }
        guard let given = document["p"] else { return ([0.5], input) }
        let array = (try ExpressionProgram(parsing: given, scope: &scope).constant ?? nil)?.asArray ?? []
        let ranks = array.compactMap(\.numericDouble).filter((0...1).contains)
        guard !ranks.isEmpty, ranks.count == array.count else {
            throw QueryError(
                ErrorCode(array.isEmpty ? 7_750_301 : 7_750_303),
                "The $percentile 'p' field must be an array of numbers from [0.0, 1.0], but found: \(brief: given)")
        }
        return (ranks, input)
    }

    /// How the accumulator is carried along windows that move.
    enum Sliding {
        /// Partial results are small and are put together.
        case partials
        /// The result is as large as the window, and computed anew.
        case anew
        case first, last
    }

    var sliding: Sliding {
        switch kind {
        case .sum, .average, .count, .minimum, .maximum, .deviation: .partials
        case .first: .first
        case .last: .last
        case .push, .addToSet, .mergeObjects, .several, .ranked, .percentile: .anew
        }
    }

    /// - Parameter group: the group's `_id`, whose fields `n` may refer to.
    func makeAccumulator(group: Value?) throws(QueryError) -> Accumulator {
        switch kind {
        case .sum: return SumAccumulator()
        case .average: return AverageAccumulator()
        case .count: return CountAccumulator()
        case .minimum: return ExtremeAccumulator(wantsGreatest: false, collation: collation)
        case .maximum: return ExtremeAccumulator(wantsGreatest: true, collation: collation)
        case .first: return EndAccumulator(wantsLast: false)
        case .last: return EndAccumulator(wantsLast: true)
        case .push: return PushAccumulator()
        case .addToSet: return SetAccumulator(collation: collation)
        case .mergeObjects: return MergeObjectsAccumulator()
        case .deviation(let isSample): return DeviationAccumulator(isSample: isSample)
        case .several(let which, let limit):
            return SeveralAccumulator(kind: which, limit: try Self.limit(limit, group), collation: collation)
        case .ranked(let order, let wantsLast, let limit):
            let count = try limit.map { (limit) throws(QueryError) in try Self.limit(limit, group) } ?? 1
            return RankedAccumulator(order: order, wantsLast: wantsLast, limit: count, isSingle: limit == nil)
        case .percentile(let ranks, let isSingle): return PercentileAccumulator(ranks: ranks, isSingle: isSingle)
        }
    }

    private static func limit(_ program: ExpressionProgram, _ group: Value?) throws(QueryError) -> Int {
        let value = try program.evaluate(group?.asDocument ?? Document())
        guard let count = value?.intExactly, count > 0 else {
            throw QueryError(ErrorCode(7_548_606), "'n' must be a positive integer, found \(brief: value ?? .null)")
        }
        return count
    }

    /// How many values an operator shall give.
    static func count(_ value: Value?) throws(QueryError) -> Int {
        guard let value, value.isNumber else {
            throw QueryError(
                ErrorCode(5_787_902), "Value for 'n' must be of integral type, but found \(brief: value ?? .null)")
        }
        _ = try Numbers.coerced(value)
        guard let count = value.intExactly else {
            throw QueryError(ErrorCode(5_787_903), "Value for 'n' must be of integral type, but found \(brief: value)")
        }
        guard count > 0 else {
            throw QueryError(ErrorCode(5_787_908), "'n' must be greater than 0, found \(value)")
        }
        return count
    }

    /// The fields by which an accumulator orders documents.
    var order: [SortSpecification.Part] {
        if case .ranked(let order, _, _) = kind { order.parts } else { [] }
    }

    /// Whether it does not matter in which order an accumulator takes its values.
    var isOrderless: Bool {
        switch kind {
        case .sum, .average, .count, .minimum, .maximum, .addToSet: true
        case .first, .last, .push, .mergeObjects, .deviation, .several, .ranked, .percentile: false
        }
    }

    /// Whether its result shows in which order it has taken its values.
    var dependsOnOrder: Bool {
        switch kind {
        case .first, .last, .push, .mergeObjects, .several(.first, _), .several(.last, _): true
        default: false
        }
    }

    /// Whether what an accumulator holds depends on what it has taken.
    var grows: Bool {
        switch kind {
        case .sum, .average, .count, .deviation: false
        case .minimum, .maximum, .first, .last, .push, .addToSet, .mergeObjects, .several, .ranked, .percentile: true
        }
    }

    /// The expression whose value a document contributes, if it contributes no more than that.
    var plainInput: ExpressionProgram? {
        if case .ranked = kind { return nil }
        return input
    }

    /// What the document contributes to the accumulator.
    @inline(__always)
    func input(of document: Document) throws(QueryError) -> Value? {
        if case .ranked(let order, _, _) = kind {
            return .array(BSONArray(try order.keyValues(of: document) + [try input.evaluate(document) ?? .null]))
        }
        return try input.evaluate(document)
    }
}

// Accumulators as operators of expressions: over the elements of one array, or over several operands.
extension ExpressionOperators {
    static let accumulating: [String: Parse] = [
        "$sum": over { SumAccumulator() },
        "$avg": over { AverageAccumulator() },
        "$min": collated { collation in over { ExtremeAccumulator(wantsGreatest: false, collation: collation) } },
        "$max": collated { collation in over { ExtremeAccumulator(wantsGreatest: true, collation: collation) } },
        "$stdDevPop": over { DeviationAccumulator(isSample: false) },
        "$stdDevSamp": over { DeviationAccumulator(isSample: true) },
        "$firstN": collated { several(.first, $0) },
        "$lastN": collated { several(.last, $0) },
        "$minN": collated { several(.least, $0) },
        "$maxN": collated { several(.greatest, $0) },
        "$median": percentile,
        "$percentile": percentile,
    ]

    private static func over(_ make: @escaping @Sendable () -> Accumulator) -> Parse {
        nary { (values) throws(QueryError) in
            let accumulator = make()
            if values.count == 1, case .array(let array)? = values[0] {
                try add(array, to: accumulator)
            } else {
                for value in values { try accumulator.add(value) }
            }
            return accumulator.result()
        }
    }

    private static func several(_ kind: SeveralAccumulator.Kind, _ collation: Collation?) -> Parse {
        named(["n", "input"], required: 2, codes: kind.codes) { (values) throws(QueryError) in
            let limit = try AccumulatorSpecification.count(values[0])
            guard case .array(let array)? = values[1] else {
                throw QueryError(ErrorCode(5_788_200), "input must be an array, found \(typeName(values[1]))")
            }
            let accumulator = SeveralAccumulator(kind: kind, limit: limit, collation: collation)
            try add(array, to: accumulator, keeping: limit)
            return accumulator.result()
        }
    }

    /// - Parameters:
    ///   - count: how many of the elements the accumulator keeps at most.
    ///   - bytes: what each of those takes.
    private static func add(
        _ array: BSONArray, to accumulator: Accumulator, keeping count: Int = 0, bytes: Int = Growth.bytesOfMember
    ) throws(QueryError) {
        var growth = Growth()
        for (place, element) in array.enumerated() {
            // Decimals take far longer than other numbers.
            if case .decimal128 = element { try WorkMeter.pass(8) }
            if place < count { try growth.keep(bytes) }
            try accumulator.add(element)
        }
    }

    private static let percentile: Parse = { (parser, value, name) throws(QueryError) in
        let (ranks, input) = try AccumulatorSpecification.percentile(name, value, &parser.scope)
        let operand = try parser.parse(input)
        let function: ExpressionNode.Unary = { (value) throws(QueryError) in
            let accumulator = PercentileAccumulator(ranks: ranks, isSingle: name == "$median")
            if case .array(let array)? = value {
                try add(array, to: accumulator, keeping: .max, bytes: MemoryLayout<Double>.stride)
            } else {
                accumulator.add(value)
            }
            return accumulator.result()
        }
        return parser.folded(.unary(function, operand), [operand])
    }
}

extension SeveralAccumulator.Kind {
    fileprivate var codes: ArgumentCodes {
        ArgumentCodes(
            notObject: self == .first || self == .last ? 5_787_801 : 5_787_900, unknown: 5_787_901,
            missing: 5_787_906, 5_787_907)
    }
}
