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
    private static let name = "$bucketAuto"

    private let specification: BucketAutoSpecification
    private let context: QueryContext
    /// Has each document with its value and the number of its coming, by the values under the collation.
    private var sorter: DocumentSorter
    private var count: Int64 = 0
    /// The first that no bucket has. The sorter's rank is its key.
    private var ahead: Document?
    private var given = 0
    /// The upper boundary of the bucket that was given last.
    private var former: Value?

    init(_ specification: BucketAutoSpecification, _ upstream: StageRunner, _ context: QueryContext) {
        (self.specification, self.context, sorter) = (specification, context, Self.makeSorter(context))
        super.init(upstream)
    }

    private static func makeSorter(_ context: QueryContext) -> DocumentSorter {
        DocumentSorter(
            .byRank, limit: nil, bytesMax: context.sortBytesMax, spill: context.spill, memory: context.memory,
            name: name)
    }

    override var spillCount: Int? { sorter.spillCount }

    override func take(_ document: Document) throws(QueryError) {
        let value = try specification.groupBy.evaluate(document) ?? .null
        if specification.granularity != nil { try Self.checkNumber(value) }
        var entry = DocumentBuilder(capacity: document.byteCount + 64)
        entry.append("v", value)
        entry.append("n", .int64(count))
        entry.append("d", .document(document))
        let key = KeyEncoding.encode(try value.meteredKey(under: context.collation))
        try sorter.add(entry.finish(), rank: key)
        count += 1
    }

    override func finishInput() throws(QueryError) {
        try sorter.finish()
        ahead = try sorter.next()
    }

    override func letGo() { sorter.letGo() }

    private var nextValue: Value? { ahead?["v"] }

    override func give() throws(QueryError) -> Document? {
        guard let first = nextValue else { return nil }
        given += 1
        let share = max(1, Int((Double(count) / Double(specification.buckets)).rounded()))
        var bucket = try Bucket(specification.accumulators, sortingBy: Self.makeSorter(context))
        var (last, lastKey, size) = (first, sorter.rank, 0)
        func take(while belongs: (Value) -> Bool) throws(QueryError) {
            while let entry = ahead, let value = nextValue, belongs(value) {
                try bucket.add(entry)
                (last, lastKey, size) = (value, sorter.rank, size + 1)
                ahead = try sorter.next()
            }
        }
        try take { _ in size < share || given == specification.buckets }
        guard let granularity = specification.granularity else {
            try take { _ in sorter.rank == lastKey }
            return try bucket.finish(from: first, to: nextValue ?? last)
        }
        var upper = rounded(last, granularity.roundedUp)
        if Value.compare(upper, 0) == 0 {
            // Nothing lies between 0 and the next number: all zeros, up to what comes after them.
            try take { Value.compare($0, 0) == 0 }
            if let nextValue { upper = rounded(nextValue, granularity.roundedDown) }
        }
        try take { Value.compare($0, upper) < 0 }
        defer { former = upper }
        return try bucket.finish(from: former ?? rounded(first, granularity.roundedDown), to: upper)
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

    private func rounded(_ value: Value, _ round: (Double) -> Double) -> Value {
        let number = round(value.numericDouble ?? 0)
        if case .decimal128 = value { return .decimal128(Decimal128(rounding: "\(number)") ?? Decimal128(number)) }
        guard case .powersOfTwo? = specification.granularity, let whole = Int64(exactly: number) else {
            return .double(number)
        }
        return Int32(exactly: whole).map(Value.int32) ?? .int64(whole)
    }
}

/// The accumulators of one bucket.
private struct Bucket {
    private let specifications: [AccumulatorSpecification]
    private let accumulators: [Accumulator]
    /// Puts the entries back into the order in which they came; nil where no accumulator would show that.
    private var sorter: DocumentSorter?

    init(_ specifications: [AccumulatorSpecification], sortingBy sorter: DocumentSorter) throws(QueryError) {
        self.specifications = specifications
        accumulators = try specifications.map { (one) throws(QueryError) in try one.makeAccumulator(group: nil) }
        self.sorter = specifications.allSatisfy(\.isOrderless) ? nil : sorter
    }

    mutating func add(_ entry: Document) throws(QueryError) {
        try WorkMeter.count(4)
        guard let document = entry["d"]?.asDocument else { return }
        guard sorter != nil else { return try accumulate(document) }
        try sorter?.add(document, rank: KeyEncoding.encode(entry["n"] ?? .null))
    }

    private func accumulate(_ document: Document) throws(QueryError) {
        try WorkMeter.pass(8 * accumulators.count)
        var held = 0
        for (accumulator, specification) in zip(accumulators, specifications) {
            try accumulator.add(try specification.input(of: document))
            held += accumulator.byteCount
            // A set of small values takes several times the bytes of its result.
            try Pipeline.check(byteCount: held / 8, madeBy: "$bucketAuto")
        }
    }

    mutating func finish(from lower: Value, to upper: Value) throws(QueryError) -> Document {
        try sorter?.finish()
        while let document = try sorter?.next() { try accumulate(document) }
        var builder = DocumentBuilder()
        builder.append("_id", .document(["min": lower, "max": upper]))
        for (accumulator, specification) in zip(accumulators, specifications) {
            builder.append(specification.name, accumulator.result())
        }
        return builder.finish()
    }
}
