import CairnBSON

/// A compiled `$setWindowFields`.
struct WindowFieldsSpecification: Sendable {
    struct Output: Sendable {
        let path: FieldPath
        let function: WindowFunction
    }

    let partitionBy: ExpressionProgram?
    let order: SortSpecification?
    let outputs: [Output]
}

/// The documents around one that its window consists of.
enum WindowBounds: Sendable {
    enum Bound<Distance: Sendable>: Sendable {
        case unbounded
        case current
        case distance(Distance)
    }

    /// By position in the partition.
    case documents(Bound<Int>, Bound<Int>)
    /// By the value that the partition is sorted by; with a unit that is a date.
    case range(Bound<Value>, Bound<Value>, unit: DateUnit?)

    static let whole = WindowBounds.documents(.unbounded, .unbounded)
}

/// What a field of `$setWindowFields` is computed with.
enum WindowFunction: Sendable {
    case accumulate(AccumulatorSpecification, WindowBounds)
    case covariance(isSample: Bool, pair: ExpressionProgram, WindowBounds)
    case derivative(ExpressionProgram, unit: DateUnit?, WindowBounds)
    case integral(ExpressionProgram, unit: DateUnit?, WindowBounds)
    case expMovingAverage(ExpressionProgram, Weight)
    case shift(ExpressionProgram, by: Int, otherwise: Value)
    case rank, denseRank, documentNumber
    case linearFill(ExpressionProgram)
    case lastObserved(ExpressionProgram)

    /// The expression that it evaluates on documents.
    var input: ExpressionProgram? {
        switch self {
        case .accumulate(let accumulator, _): accumulator.input
        case .covariance(_, let input, _), .derivative(let input, _, _), .integral(let input, _, _): input
        case .expMovingAverage(let input, _), .shift(let input, _, _): input
        case .linearFill(let input), .lastObserved(let input): input
        case .rank, .denseRank, .documentNumber: nil
        }
    }

    /// The weight of the newest value in an exponential moving average.
    enum Weight: Sendable {
        /// That of a plain average over so many values: 2 / (N + 1).
        case documents(Int)
        case alpha(Value)

        var value: Decimal128 {
            switch self {
            case .documents(let count): Decimal128(2) / (Decimal128(count) + .one)
            case .alpha(let alpha): alpha.asDecimal128 ?? .one
            }
        }
    }
}
