/// Whether a loop works off a herd: many steps that together take milliseconds.
///
/// A single write needs several turns of three loops, and waits in each for the herd's share. So beside a herd turns
/// are short.
struct HerdWatch {
    static let waitingMin = 8
    static let workNanosecondsMin: UInt64 = 2_000_000
    static let shareNanoseconds: UInt64 = 250_000
    /// Cheaper steps have twice the share: they gain much from sharing system calls.
    private static let cheapNanoseconds: UInt64 = 25_000
    /// Covers the last steps of a herd, and the gaps between its waves.
    static let memoryNanoseconds: UInt64 = 100_000_000
    /// No step counts for more, or one that lost the processor would look like many costly ones.
    private static let stepNanosecondsMax: UInt64 = 1_000_000
    private static let stepsOfMean: UInt64 = 32

    private var meanNanoseconds: UInt64 = 0
    private var until: UInt64 = 0
    /// A rush of connections is a herd, too.
    var rush = RushWatch()

    /// Notes a step that was taken from a queue in which so many still wait.
    mutating func noteStep(from began: UInt64, to ended: UInt64, waiting: Int) {
        guard waiting >= Self.waitingMin else { return }
        let took = min(ended &- began, Self.stepNanosecondsMax)
        meanNanoseconds = (meanNanoseconds * (Self.stepsOfMean - 1) + took) / Self.stepsOfMean
        if meanNanoseconds * UInt64(waiting) > Self.workNanosecondsMin { until = ended &+ Self.memoryNanoseconds }
    }

    func hasHerd(at now: UInt64) -> Bool { now < until || rush.hasRush(at: now) }

    /// How long work may keep the loop to itself beside the herd.
    var share: UInt64 { Self.shareNanoseconds * (meanNanoseconds < Self.cheapNanoseconds ? 2 : 1) }
}
