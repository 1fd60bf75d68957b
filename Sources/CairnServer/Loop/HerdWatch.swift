/// Whether a loop works off a herd of costly requests.
///
/// A single write needs several turns of three loops, and waits in each for the herd's share. So beside such a herd
/// turns are short. Cheap steps keep the usual ones, in which they share system calls and log entries.
struct HerdWatch {
    static let waitingMin = 64
    static let costlyNanoseconds: UInt64 = 125_000
    /// Covers the last steps of a herd, and the gaps between its waves.
    static let memoryNanoseconds: UInt64 = 100_000_000
    /// No step counts for more, or one that lost the processor would look like many costly ones.
    private static let stepNanosecondsMax: UInt64 = 1_000_000
    private static let stepsOfMean: UInt64 = 32

    private var meanNanoseconds: UInt64 = 0
    private var until: UInt64 = 0

    /// Notes a step that was taken from a queue in which so many still wait.
    mutating func noteStep(from began: UInt64, to ended: UInt64, waiting: Int) {
        guard waiting >= Self.waitingMin else { return }
        let took = min(ended &- began, Self.stepNanosecondsMax)
        meanNanoseconds = (meanNanoseconds * (Self.stepsOfMean - 1) + took) / Self.stepsOfMean
        if meanNanoseconds > Self.costlyNanoseconds { until = ended &+ Self.memoryNanoseconds }
    }

    func hasHerd(at now: UInt64) -> Bool { now < until }
}
