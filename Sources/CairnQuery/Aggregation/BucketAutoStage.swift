import CairnBSON

struct BucketAutoSpecification: Sendable {
    let groupBy: ExpressionProgram
    let buckets: Int
    let accumulators: [AccumulatorSpecification]
    let granularity: Granularity?
}

/// `$bucketAuto`: groups of about equal size along an order of values.
///
/// A bucket takes its share of the documents and all others that have the value of the last. With a granularity its upper
/// boundary is the next preferred number instead, and it takes what lies below.
final class BucketAutoRunner: BlockingRunner {
    private let specification: BucketAutoSpecification
    private let bytesMax: Int
    private let share: MemoryShare
    private let collation: Collation?
    /// By their values under the collation.
    private var entries = SortBuffer()
    /// In the order of their coming.
    private var values: [Value] = []
    private var results: [Document] = []
    private var position = 0

    init(_ specification: BucketAutoSpecification, _ upstream: StageRunner, _ context: QueryContext) {
        self.specification = specification
        (bytesMax, collation) = (context.memoryBytesMax, context.collation)
        share = MemoryShare(context.memory)
        super.init(upstream)
    }

    override func take(_ document: Document) throws(QueryError) {
        let value = try specification.groupBy.evaluate(document) ?? .null
        if specification.granularity != nil { try Self.checkNumber(value) }
        entries.append(document, key: KeyEncoding.encode(try value.meteredKey(under: collation))[...], rankCount: 0)
        values.append(value)
        let bytes = entries.bytes + values.count * MemoryLayout<Value>.stride
        if bytes > bytesMax { throw Self.memoryExceeded("$bucketAuto", bytesMax) }
        try share.hold(bytes)
    }

    override func finishInput() throws(QueryError) { results = try buckets() }

    override func give() -> Document? {
        guard position < results.count else { return nil }
        position += 1
        return results[position - 1]
    }

    override func letGo() {
        results = []
        share.letGo()
    }

    private static func checkNumber(_ value: Value) throws(QueryError) {
        guard let number = value.numericDouble else {
            throw QueryError(
                ErrorCode(40258),
                "$bucketAuto can specify a 'granularity' with numeric boundaries only, but found a value with type: "
                    + "\(value.type.alias)")
        }
        guard number.isFinite else {
            throw QueryError(
                ErrorCode(40259),
                "$bucketAuto can specify a 'granularity' with numeric boundaries only, but found a value of "
                    + "\(brief: value)"
            )
        }
        guard number >= 0 else {
            throw QueryError(
                ErrorCode(40260),
                "$bucketAuto can specify a 'granularity' with non-negative numbers only, but found a negative number")
        }
    }

    private func buckets() throws(QueryError) -> [Document] {
        try entries.sort(limit: nil)
        let size = max(1, Int((Double(entries.count) / Double(specification.buckets)).rounded()))
        var documents: [Document] = []
        var start = 0
        var former: Value?
        while start < entries.count {
            let isLast = documents.count == specification.buckets - 1
            var end = isLast ? entries.count : min(start + size, entries.count)
            let lower: Value
            let upper: Value
            if let granularity = specification.granularity {
                (upper, end) = boundary(granularity, from: end)
                lower = former ?? rounded(value(at: start), granularity.roundedDown)
            } else {
                while end < entries.count, entries.key(at: end) == entries.key(at: end - 1) { end += 1 }
                lower = value(at: start)
                upper = end < entries.count ? value(at: end) : value(at: end - 1)
            }
            documents.append(try bucket(start..<end, lower, upper))
            former = upper
            start = end
        }
        (entries, values) = (SortBuffer(), [])
        return documents
    }

    private func value(at index: Int) -> Value { values[entries.number(at: index)] }

    /// The boundary after the documents before `end`, and where the documents below it end.
    private func boundary(_ granularity: Granularity, from end: Int) -> (upper: Value, end: Int) {
        var end = end
        var upper = rounded(value(at: end - 1), granularity.roundedUp)
        if Value.compare(upper, 0) == 0 {
            // Nothing lies between 0 and the next number: all zeros, up to what comes after them.
            while end < entries.count, Value.compare(value(at: end), 0) == 0 { end += 1 }
            if end < entries.count { upper = rounded(value(at: end), granularity.roundedDown) }
        }
        while end < entries.count, Value.compare(value(at: end), upper) < 0 { end += 1 }
        return (upper, end)
    }

    private func rounded(_ value: Value, _ round: (Double) -> Double) -> Value {
        let number = round(value.numericDouble ?? 0)
        if case .decimal128 = value { return .decimal128(Decimal128(rounding: "\(number)") ?? Decimal128(number)) }
        guard case .powersOfTwo? = specification.granularity, let whole = Int64(exactly: number) else {
            return .double(number)
        }
        return Int32(exactly: whole).map(Value.int32) ?? .int64(whole)
    }

    private func bucket(_ range: Range<Int>, _ lower: Value, _ upper: Value) throws(QueryError) -> Document {
        let accumulators = try specification.accumulators.map { (specification) throws(QueryError) in
            try specification.makeAccumulator(group: nil)
        }
        try WorkMeter.count(range.count * 4)
        // Accumulators take the documents in the order in which they came.
        var places = range.map { (number: entries.number(at: $0), index: $0) }
        try places.meteredSort(steps: 1) { $0.number < $1.number }
        for (_, index) in places {
            try WorkMeter.pass(8 * accumulators.count)
            var held = 0
            for (accumulator, specification) in zip(accumulators, specification.accumulators) {
                try accumulator.add(try specification.input(of: entries.document(at: index)))
                held += accumulator.byteCount
                // A set of small values takes several times the bytes of its result.
                try Pipeline.check(byteCount: held / 8, madeBy: "$bucketAuto")
            }
        }
        var builder = DocumentBuilder()
        builder.append("_id", .document(["min": lower, "max": upper]))
        for (accumulator, specification) in zip(accumulators, specification.accumulators) {
            builder.append(specification.name, accumulator.result())
        }
        return builder.finish()
    }
}
