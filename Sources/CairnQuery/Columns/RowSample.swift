import CairnBSON

/// The rows of a `$sample`, drawn beforehand where it is known how many there are. No other document is looked at.
package struct RowSample: Sendable {
    /// A larger share of the documents is as quickly read with all the others.
    private static let shareMax = 16
    private static let sizeMax = 100_000

    /// Places among all rows of the scan, ascending, of those that are still to come.
    private var places: ArraySlice<Int>
    private var rowsPassed = 0

    /// Nil unless the pipeline begins with a sample of a small share of the documents.
    ///
    /// - Parameter count: how many documents the scan has; nil if that is not known.
    package init?(for pipeline: Pipeline, of count: () throws -> Int?) throws {
        guard case .sample(let size)? = pipeline.steps.first?.stage, size <= Self.sizeMax, let count = try count(),
            size <= count / Self.shareMax
        else { return nil }
        try WorkMeter.count(8 * size)
        var random = SplitMix64(seed: pipeline.context.randomSeed)
        var drawn: Set<Int> = []
        while drawn.count < size { drawn.insert(Int.random(in: 0..<count, using: &random)) }
        places = drawn.sorted()[...]
    }

    /// - Precondition: all rows of the batch are selected.
    mutating func prune(_ batch: inout ColumnBatch) {
        let own = places.prefix { $0 < rowsPassed + batch.rows.count }
        let rows = own.map { UInt16($0 - rowsPassed) }
        places.removeFirst(own.count)
        rowsPassed += batch.rows.count
        batch.keep(rows)
    }
}
