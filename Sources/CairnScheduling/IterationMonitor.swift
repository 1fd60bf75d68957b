/// Measures the iterations of one event loop, and reports those that kept everybody else waiting.
package final class IterationMonitor {
    /// An iteration that took longer than ``thresholdNanoseconds``.
    package struct LongIteration {
        package let heldNanoseconds: UInt64
        /// For how much of that time the loop's thread had a processor.
        package let workedNanoseconds: UInt64
        /// The longest piece of work that was named in it.
        package let longest: (nanoseconds: UInt64, name: String)?
    }

    /// Shorter pieces of work are not named, since making the name costs time.
    private static let namedNanosecondsMin: UInt64 = 20_000_000

    package var thresholdNanoseconds: UInt64 = 100_000_000
    package var onLongIteration: (LongIteration) -> Void = { _ in }

    private let histogram: HoldHistogram
    private var processorTime = LoopProcessorTime()
    private var longest: (nanoseconds: UInt64, name: String)?

    init(histogram: HoldHistogram) { self.histogram = histogram }

    /// Names a piece of work of the present iteration, should it turn out to be the longest.
    package func note(work nanoseconds: UInt64, _ name: () -> String) {
        if nanoseconds > longest?.nanoseconds ?? Self.namedNanosecondsMin { longest = (nanoseconds, name()) }
    }

    /// - Parameter held: the iteration's length; nil when its beginning was not seen.
    func endIteration(held: UInt64?, now: UInt64) {
        defer { processorTime.renew(now: now) }
        let longest = longest.take()
        guard let held else { return }
        histogram.add(held)
        guard held > thresholdNanoseconds else { return }
        let worked = processorTime.worked(atLeastOf: held, now: now)
        onLongIteration(LongIteration(heldNanoseconds: held, workedNanoseconds: worked, longest: longest))
    }
}
