import Synchronization

/// How long an event loop was held, by powers of two of microseconds. Written by the loop, read by anybody.
package final class HoldHistogram: Sendable {
    /// The upper ends of all buckets but the last, in seconds, as `/metrics` has them.
    package static let bounds: [Double] = (0..<bucketCount - 1).map {
        Double(firstMicroseconds << UInt64(2 * $0)) / 1e6
    }
    private static let firstMicroseconds: UInt64 = 64
    private static let bucketCount = 9

    private let counts = Mutex([UInt64](repeating: 0, count: bucketCount))
    private let sum = Atomic<UInt64>(0)

    package init() {}

    func add(_ nanoseconds: UInt64) {
        var bucket = 0
        var bound = Self.firstMicroseconds * 1_000
        while nanoseconds > bound, bucket < Self.bucketCount - 1 {
            bucket += 1
            bound <<= 2
        }
        counts.withLock { $0[bucket] += 1 }
        sum.wrappingAdd(nanoseconds, ordering: .relaxed)
    }

    /// How many iterations took at most as long as each bound says, all of them at the end; and seconds in all.
    package var reading: (cumulative: [UInt64], seconds: Double) {
        var total: UInt64 = 0
        let cumulative = counts.withLock { $0 }.map { count in
            total += count
            return total
        }
        return (cumulative, Double(sum.load(ordering: .relaxed)) / 1e9)
    }
}
