import CairnBSON

/// What one group's field accumulates over the documents of the group.
///
/// Every accumulator can hand over a partial result as a value and take in those of others, so that groups of replicas
/// each aggregate their own documents and a merge ends in what one run over all of them would have given.
class Accumulator {
    /// Bytes held, roughly, for the memory limit. Stored, because it is asked for with every document.
    final fileprivate(set) var byteCount = 64

    func add(_ value: Value?) throws(QueryError) { preconditionFailure("an accumulator without add") }
    /// The same as that many additions.
    func add(_ value: Value?, times: Int) throws(QueryError) {
        if times > 1 { try WorkMeter.count(times) }
        for _ in 0..<times { try add(value) }
    }
    /// What ``merge(_:)`` of another takes.
    func partial() -> Value { preconditionFailure("an accumulator without partial") }
    func merge(_ partial: Value) throws(QueryError) { preconditionFailure("an accumulator without merge") }
    /// As ``merge(_:)`` of the partial result of one of its own kind.
    func absorb(_ other: Accumulator) throws(QueryError) { try merge(other.partial()) }
    func result() -> Value { preconditionFailure("an accumulator without result") }
}

/// An exact sum: whole numbers in 128 bits, doubles with their rounding error, decimals apart.
struct ExactSum {
    private var whole: Int128 = 0
    private var high = 0.0
    private var low = 0.0
    /// Infinities and NaNs, which have no rounding error.
    private var special: Double?
    private var decimal: Decimal128?
    private var widest = Numbers.Kind.int32

    mutating func add(_ value: Value) {
        switch value {
        case .int32(let number): whole += Int128(number)
        case .int64(let number):
            whole += Int128(number)
            widen(.int64)
        case .double(let number):
            add(number)
            widen(.double)
        case .decimal128(let number):
            decimal = (decimal ?? .zero) + number
            widen(.decimal)
        default: break
        }
    }

    /// The same as that many additions.
    mutating func add(_ value: Value, times: Int) throws(QueryError) {
        // A whole number times another is exact.
        if case .int32(let number) = value { return add(Int64(number) * Int64(times), asWideAs: .int32) }
        if times > 1 { try WorkMeter.count(times) }
        for _ in 0..<times { add(value) }
    }

    /// Adds a whole number that came of narrower ones.
    mutating func add(_ number: Int64, asWideAs kind: Numbers.Kind) {
        whole += Int128(number)
        widen(kind)
    }

    private mutating func widen(_ kind: Numbers.Kind) {
        if kind.rawValue > widest.rawValue { widest = kind }
    }

    private mutating func add(_ number: Double) {
        guard number.isFinite else {
            special = (special ?? 0) + number
            return
        }
        // Knuth's two-sum: the part that rounding would lose goes to `low`.
        let sum = high + number
        let back = sum - high
        low += (high - (sum - back)) + (number - back)
        if sum.isFinite { high = sum } else { special = (special ?? 0) + sum }
    }

    private var double: Double {
        if let special { return special }
        return (Int64(exactly: whole).map { Double($0) } ?? wholeDouble) + (high + low)
    }

    /// The conversion of 128 bits is generic and takes long. Inlined, it would be done before it is known to be needed.
    @inline(never)
    private var wholeDouble: Double { Double(whole) }

    var value: Value {
        switch widest {
        case .decimal:
            var sum = decimal ?? .zero
            for part in special.map({ [$0] }) ?? [high, low] where part != 0 { sum += Decimal128(allDigitsOf: part) }
            return .decimal128(sum + wholeDecimal)
        case .double: return .double(double)
        case .int32, .int64:
            guard let number = Int64(exactly: whole) else { return .double(wholeDouble) }
            return Numbers.narrowed(number, widest)
        }
    }

    private var wholeDecimal: Decimal128 {
        Int64(exactly: whole).map { Decimal128($0) } ?? Decimal128(rounding: whole.description) ?? .zero
    }

    /// The sum divided by `count`; double unless decimals took part.
    func mean(of count: Int64) -> Value {
        if widest == .decimal, case .decimal128(let sum) = value { return .decimal128(sum / Decimal128(count)) }
        return .double(double / Double(count))
    }

    var partial: Document {
        var builder = DocumentBuilder()
        builder.append("k", Int32(widest.rawValue))
        builder.append("h", Int64(truncatingIfNeeded: whole >> 64))
        builder.append("l", Int64(truncatingIfNeeded: whole))
        builder.append("d", high)
        builder.append("e", low)
        if let special { builder.append("s", special) }
        if let decimal { builder.append("m", .decimal128(decimal)) }
        return builder.finish()
    }

    mutating func add(_ other: ExactSum) {
        widen(other.widest)
        whole += other.whole
        add(other.high)
        low += other.low
        if let more = other.special { special = (special ?? 0) + more }
        if let more = other.decimal { decimal = (decimal ?? .zero) + more }
    }
}

extension ExactSum {
    /// Reads a ``partial``.
    init(_ partial: Document) {
        widest = partial["k"]?.intExactly.flatMap(Numbers.Kind.init(rawValue:)) ?? .int32
        let lower = UInt64(bitPattern: partial["l"]?.int64Exactly ?? 0)
        whole = Int128(partial["h"]?.int64Exactly ?? 0) << 64 | Int128(lower)
        (high, low) = (partial["d"]?.numericDouble ?? 0, partial["e"]?.numericDouble ?? 0)
        special = partial["s"]?.numericDouble
        if case .decimal128(let sum)? = partial["m"] { decimal = sum }
    }
}

final class SumAccumulator: Accumulator {
    private var sum = ExactSum()

    override func add(_ value: Value?) { if let value { sum.add(value) } }
    override func add(_ value: Value?, times: Int) throws(QueryError) {
        if let value { try sum.add(value, times: times) }
    }
    override func partial() -> Value { .document(sum.partial) }
    override func merge(_ partial: Value) { if let document = partial.asDocument { sum.add(ExactSum(document)) } }
    override func absorb(_ other: Accumulator) { if let other = other as? Self { sum.add(other.sum) } }
    override func result() -> Value { sum.value }
}

final class AverageAccumulator: Accumulator {
    private var sum = ExactSum()
    private var count: Int64 = 0

    override func add(_ value: Value?) {
        guard let value, value.isNumber else { return }
        sum.add(value)
        count += 1
    }
    override func add(_ value: Value?, times: Int) throws(QueryError) {
        guard let value, value.isNumber else { return }
        try sum.add(value, times: times)
        count += Int64(times)
    }
    override func partial() -> Value { .document(["s": .document(sum.partial), "n": .int64(count)]) }
    override func merge(_ partial: Value) {
        guard let document = partial.asDocument else { return }
        if let other = document["s"]?.asDocument { sum.add(ExactSum(other)) }
        count += document["n"]?.int64Exactly ?? 0
    }
    override func absorb(_ other: Accumulator) {
        guard let other = other as? Self else { return }
        sum.add(other.sum)
        count += other.count
    }
    override func result() -> Value { count == 0 ? .null : sum.mean(of: count) }
}

final class CountAccumulator: Accumulator {
    private var count: Int64 = 0

    override func add(_ value: Value?) { count += 1 }
    override func add(_ value: Value?, times: Int) { count += Int64(times) }
    override func partial() -> Value { .int64(count) }
    override func merge(_ partial: Value) { count += partial.int64Exactly ?? 0 }
    override func result() -> Value { Value(count) }
}

final class ExtremeAccumulator: Accumulator {
    private let wantsGreatest: Bool
    private let collation: Collation?
    private var best: Value?

    init(wantsGreatest: Bool, collation: Collation? = nil) {
        self.wantsGreatest = wantsGreatest
        self.collation = collation
    }

    override func add(_ value: Value?) {
        guard let value, !value.isNullish else { return }
        guard let best else {
            keep(value)
            return
        }
        let order = Value.compare(value, best, under: collation)
        if wantsGreatest ? order > 0 : order < 0 { keep(value) }
    }
    override func add(_ value: Value?, times _: Int) { add(value) }
    private func keep(_ value: Value) {
        best = value.compacted()
        byteCount = 16 + MemorySize.of(value)
    }
    override func partial() -> Value { best ?? .null }
    override func merge(_ partial: Value) { add(partial) }
    override func result() -> Value { best ?? .null }
}

final class EndAccumulator: Accumulator {
    private let wantsLast: Bool
    private var isSet = false
    private var value: Value?

    init(wantsLast: Bool) { self.wantsLast = wantsLast }

    override func add(_ value: Value?) {
        guard wantsLast || !isSet else { return }
        isSet = true
        self.value = value?.compacted()
        byteCount = 16 + MemorySize.of(value ?? .null)
    }
    override func partial() -> Value { .array(isSet ? [value ?? .null] : []) }
    override func merge(_ partial: Value) { if let first = partial.asArray?[0] { add(first) } }
    override func result() -> Value { value ?? .null }
}

final class PushAccumulator: Accumulator {
    private var values = ArrayBuilder()

    override func add(_ value: Value?) {
        guard let value else { return }
        values.append(value)
        byteCount = 64 + values.byteCount
    }
    override func partial() -> Value { result() }
    override func merge(_ partial: Value) {
        for element in partial.asArray?.document ?? Document() { values.append(valueOf: element) }
        byteCount = 64 + values.byteCount
    }
    override func result() -> Value {
        var copy = values
        return .array(copy.finish())
    }
}

final class SetAccumulator: Accumulator {
    private let collation: Collation?
    private var seen: ValueTable
    private var values: [Value] = []

    init(collation: Collation? = nil) { (self.collation, seen) = (collation, ValueTable(collation)) }

    override func add(_ value: Value?) throws(QueryError) {
        guard let value else { return }
        try WorkMeter.pass(over: value, under: collation)
        let before = seen.byteCount
        guard seen.insert(value).isNew else { return }
        values.append(value.compacted())
        byteCount += MemorySize.of(value) + seen.byteCount - before + 48
    }
    override func add(_ value: Value?, times _: Int) throws(QueryError) { try add(value) }
    override func partial() -> Value { result() }
    override func merge(_ partial: Value) throws(QueryError) {
        try WorkMeter.pass(ExpressionFrame.size(partial))
        for value in partial.asArray ?? [] { try add(value) }
    }
    override func result() -> Value { .array(BSONArray(values)) }
}

/// Mean and spread in one pass (Welford; merged as Chan et al. do).
final class DeviationAccumulator: Accumulator {
    private let isSample: Bool
    private var count: Int64 = 0
    private var mean = 0.0
    private var squares = 0.0

    init(isSample: Bool) { self.isSample = isSample }

    override func add(_ value: Value?) {
        guard let number = value?.numericDouble else { return }
        count += 1
        let delta = number - mean
        mean += delta / Double(count)
        squares += delta * (number - mean)
    }
    override func partial() -> Value { .document(["n": .int64(count), "m": .double(mean), "s": .double(squares)]) }
    override func merge(_ partial: Value) {
        guard let document = partial.asDocument, let other = document["n"]?.int64Exactly else { return }
        add(other, mean: document["m"]?.numericDouble ?? 0, squares: document["s"]?.numericDouble ?? 0)
    }
    override func absorb(_ other: Accumulator) {
        if let other = other as? Self { add(other.count, mean: other.mean, squares: other.squares) }
    }
    private func add(_ other: Int64, mean otherMean: Double, squares otherSquares: Double) {
        guard other > 0 else { return }
        let total = count + other
        let delta = otherMean - mean
        squares += otherSquares + delta * delta * Double(count) * Double(other) / Double(total)
        mean += delta * Double(other) / Double(total)
        count = total
    }
    override func result() -> Value {
        let divisor = isSample ? count - 1 : count
        return divisor > 0 ? .double((squares / Double(divisor)).squareRoot()) : .null
    }
}

final class MergeObjectsAccumulator: Accumulator {
    private var merged = Document()

    override func add(_ value: Value?) throws(QueryError) {
        guard let value, !value.isNullish else { return }
        guard case .document(let document) = value else {
            throw QueryError(
                ErrorCode(40400),
                "$mergeObjects requires object inputs, but input \(brief: value) is of type \(value.type.alias)")
        }
        try WorkMeter.pass((merged.byteCount + document.byteCount) >> 2)
        merged = try ExpressionOperators.merge(merged, document)
        byteCount = 64 + merged.byteCount
    }
    override func partial() -> Value { .document(merged) }
    override func merge(_ partial: Value) throws(QueryError) { try add(partial) }
    override func result() -> Value { .document(merged) }
}

/// `$firstN`, `$lastN`, `$minN`, `$maxN`.
final class SeveralAccumulator: Accumulator {
    enum Kind: Sendable { case first, last, least, greatest }

    private let kind: Kind
    private let limit: Int
    private let collation: Collation?
    private var values: [Value] = []

    init(kind: Kind, limit: Int, collation: Collation? = nil) {
        self.kind = kind
        self.limit = limit
        self.collation = collation
    }

    override func add(_ value: Value?) throws(QueryError) {
        // Places are found and made by moving the others.
        try WorkMeter.count(values.count >> 3)
        switch kind {
        case .first:
            guard values.count < limit else { return }
            values.append(value?.compacted() ?? .null)
        case .last:
            values.append(value?.compacted() ?? .null)
            if values.count > limit { values.removeFirst() }
        case .least, .greatest:
            guard let value, !value.isNullish else { return }
            try WorkMeter.pass(values.count * (collation == nil ? 1 : 32))
            let place = values.firstIndex {
                let order = Value.compare(value, $0, under: collation)
                return kind == .least ? order < 0 : order > 0
            }
            guard place != nil || values.count < limit else { return }
            values.insert(value.compacted(), at: place ?? values.count)
            if values.count > limit { values.removeLast() }
        }
        byteCount = max(byteCount, 64 + values.count * (MemorySize.of(value ?? .null) + 64))
    }
    override func partial() -> Value { result() }
    override func merge(_ partial: Value) throws(QueryError) { for value in partial.asArray ?? [] { try add(value) } }
    override func result() -> Value { .array(BSONArray(values)) }
}

/// `$top`, `$topN`, `$bottom`, `$bottomN`: values by an order of the documents that they come from. The value it takes
/// is `[sort key…, output]`.
final class RankedAccumulator: Accumulator {
    private let order: SortSpecification
    private let wantsLast: Bool
    private let limit: Int
    private let isSingle: Bool
    private var entries: [(key: [Value], output: Value)] = []

    init(order: SortSpecification, wantsLast: Bool, limit: Int, isSingle: Bool) {
        self.order = order
        self.wantsLast = wantsLast
        self.limit = limit
        self.isSingle = isSingle
    }

    override func add(_ value: Value?) throws(QueryError) {
        try WorkMeter.pass(8)
        guard let entry = value?.asArray else { return }
        // Most lie beyond the last that is kept.
        if entries.count == limit,
            (order.compare(values: entry, entries[wantsLast ? 0 : limit - 1].key) < 0) == wantsLast
        {
            return
        }
        try WorkMeter.count(entries.count >> 2)
        try WorkMeter.pass(24 + 2 * entries.count)
        var key = Array(entry)
        guard let output = key.popLast() else { return }
        // `$bottom` keeps the last; of equals, those that came first stay in front.
        let place = entries.firstIndex { order.compare(values: key, $0.key) < 0 } ?? entries.count
        entries.insert((key, output), at: place)
        if entries.count > limit { entries.remove(at: wantsLast ? 0 : limit) }
        byteCount = max(byteCount, 64 + entries.count * (MemorySize.of(output) + 128))
    }
    override func partial() -> Value { .array(BSONArray(entries.map { .array(BSONArray($0.key + [$0.output])) })) }
    override func merge(_ partial: Value) throws(QueryError) { for entry in partial.asArray ?? [] { try add(entry) } }
    override func result() -> Value {
        isSingle ? entries.first?.output ?? .null : .array(BSONArray(entries.map(\.output)))
    }
}

/// `$percentile` and `$median`, exactly: the number at the rank, as the discrete definition has it.
final class PercentileAccumulator: Accumulator {
    private let ranks: [Double]
    private let isSingle: Bool
    private var numbers: [Double] = []

    init(ranks: [Double], isSingle: Bool) {
        self.ranks = ranks
        self.isSingle = isSingle
    }

    override func add(_ value: Value?) {
        guard let number = value?.numericDouble, !number.isNaN else { return }
        numbers.append(number)
        byteCount += 8
    }
    override func partial() -> Value { .array(BSONArray(numbers.map(Value.double))) }
    override func merge(_ partial: Value) throws(QueryError) {
        try WorkMeter.pass(over: partial)
        for value in partial.asArray ?? [] { add(value) }
    }
    override func result() -> Value {
        guard !numbers.isEmpty else { return isSingle ? .null : .array(BSONArray(ranks.map { _ in .null })) }
        let sorted = numbers.sorted()
        let picked = ranks.map { rank in
            let index = Int((rank * Double(sorted.count)).rounded(.up)) - 1
            return Value.double(sorted[min(max(index, 0), sorted.count - 1)])
        }
        return isSingle ? picked[0] : .array(BSONArray(picked))
    }
}

/// What values cost in memory, roughly.
enum MemorySize {
    static func of(_ value: Value) -> Int {
        switch value {
        case .string(let text), .symbol(let text), .javaScript(let text): 48 + text.utf8.count
        case .document(let document): 48 + document.byteCount
        case .array(let array): 48 + array.document.byteCount
        case .binary(let binary): 48 + binary.data.count
        default: 48
        }
    }
}
