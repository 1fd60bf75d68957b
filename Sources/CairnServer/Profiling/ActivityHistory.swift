import DequeModule

/// What the clients' commands of one event loop came to in each ten seconds of the last hour, for the console's plots.
struct ActivityHistory: Sendable {
    struct Interval: Codable, Sendable {
        /// Seconds since 1970, divided by ``ActivityHistory/intervalSeconds``.
        let number: Int
        /// Commands by their time, in the buckets of ``CommandLatencies``.
        var buckets: [Int]
        var failures: Int

        var count: Int { buckets.reduce(0, +) }

        /// The time in milliseconds that this share of the commands has kept to, interpolated within its bucket.
        func milliseconds(atShare share: Double) -> Double {
            let bounds = [0] + CommandLatencies.boundsInMicroseconds.map { Double($0) / 1_000 }
            var rank = share * Double(count)
            for (place, count) in buckets.enumerated().prefix(bounds.count - 1) where count > 0 {
                if rank <= Double(count) {
                    return bounds[place] + (bounds[place + 1] - bounds[place]) * rank / Double(count)
                }
                rank -= Double(count)
            }
            return count == 0 ? 0 : bounds[bounds.count - 1]
        }
    }

    static let intervalSeconds = 10
    static let intervalCount = 360

    /// Those that are over and had a command, oldest first.
    private(set) var intervals: Deque<Interval> = []
    /// The totals since the loop's start, when the present interval began.
    private var start: Interval?

    /// To be called about once a second.
    mutating func tick(seconds: Int, totals: () -> (buckets: [Int], failures: Int)) {
        let number = seconds / Self.intervalSeconds
        guard number != start?.number else { return }
        let (buckets, failures) = totals()
        if let start, buckets != start.buckets {
            intervals.append(
                Interval(
                    number: start.number, buckets: zip(buckets, start.buckets).map(-),
                    failures: failures - start.failures))
        }
        intervals.removeAll { !(number - Self.intervalCount..<number).contains($0.number) }
        start = Interval(number: number, buckets: buckets, failures: failures)
    }

    /// The sums over several loops or nodes, oldest first.
    static func merged(_ intervals: some Sequence<Interval>) -> [Interval] {
        Dictionary(intervals.map { ($0.number, $0) }) {
            Interval(
                number: $0.number, buckets: zip($0.buckets, $1.buckets).map(+), failures: $0.failures + $1.failures)
        }.values.sorted { $0.number < $1.number }
    }
}
