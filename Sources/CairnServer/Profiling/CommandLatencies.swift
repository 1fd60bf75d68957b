/// How long each command took on one event loop, and how often it failed, for `/metrics`.
struct CommandLatencies: Sendable {
    /// The upper ends of all buckets but the last.
    static let boundsInMicroseconds: [Int64] = [
        100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000,
        10_000_000, 60_000_000,
    ]

    private struct Tally {
        var buckets = [UInt64](repeating: 0, count: boundsInMicroseconds.count + 1)
        var microseconds: Int64 = 0
        var failures: UInt64 = 0
    }

    /// By ``Command/number``.
    private var tallies: [Tally]

    init(_ table: CommandTable) { tallies = table.commands.map { _ in Tally() } }

    mutating func note(_ command: Command, microseconds: Int64, hasFailed: Bool) {
        let bucket = Self.boundsInMicroseconds.firstIndex { microseconds <= $0 } ?? Self.boundsInMicroseconds.count
        tallies[command.number].buckets[bucket] += 1
        tallies[command.number].microseconds += microseconds
        if hasFailed { tallies[command.number].failures += 1 }
    }

    /// The sums over the commands that go to the data and do not wait on purpose.
    func totals(in table: CommandTable) -> (buckets: [Int], failures: Int) {
        let counted = table.commands.filter { $0.isRouted && $0.specification.kind != .getmore }.map {
            tallies[$0.number]
        }
        return (
            (0...Self.boundsInMicroseconds.count).map { bucket in counted.reduce(0) { $0 + Int($1.buckets[bucket]) } },
            counted.reduce(0) { $0 + Int($1.failures) }
        )
    }

    /// Adds the sums over all loops. A command that nobody has given has no samples.
    static func append(_ loops: [CommandLatencies], of table: CommandTable, to page: inout PrometheusText) {
        var histograms: [(labels: String, cumulative: [UInt64], sum: Double)] = []
        var failures: [(labels: String, value: String)] = []
        for command in table.commands {
            let tallies = loops.map { $0.tallies[command.number] }
            var count: UInt64 = 0
            let cumulative = (0...boundsInMicroseconds.count).map { bucket in
                count = tallies.reduce(count) { $0 + $1.buckets[bucket] }
                return count
            }
            guard count > 0 else { continue }
            let labels = "command=\"\(command.name)\""
            histograms.append((labels, cumulative, Double(tallies.reduce(0) { $0 + $1.microseconds }) / 1e6))
            failures.append((labels, "\(tallies.reduce(0) { $0 + $1.failures })"))
        }
        page.add(
            "cairn_command_duration_seconds", "From the beginning of a client's command to its reply.",
            bounds: boundsInMicroseconds.map { Double($0) / 1e6 }, histograms)
        page.add(
            "cairn_command_failures_total", .counter, "Commands that were carried out and failed as a whole.", failures)
    }
}
