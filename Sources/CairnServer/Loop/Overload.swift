/// How long shares have to be on a machine that has too few processors.
///
/// There a loop comes back to its shares after tens of milliseconds, however short they are. With their usual length
/// they would have little of its time, and a queue that takes new requests of its kind would never be empty again.
/// So they grow with the pauses between them. What shares take themselves is no pause, or many would lengthen each
/// other.
struct Overload {
    /// A loop that has a processor is back sooner, even if it has to wait for the kernel's next tick.
    private static let usualPauseNanoseconds: UInt64 = 4_000_000
    static let shareNanosecondsMax: UInt64 = 12_000_000
    /// No pause counts for more, so that a single stall changes little.
    private static let pauseNanosecondsMax: UInt64 = 48_000_000
    private static let pausesOfMean: UInt64 = 16
    static let memoryNanoseconds: UInt64 = 1_000_000_000

    private var meanNanoseconds: UInt64 = 0
    private var notedAt: UInt64 = 0

    /// Notes a time in which work waited, and the loop did something else or had no processor.
    mutating func notePause(from began: UInt64, to ended: UInt64) {
        if began > notedAt &+ Self.memoryNanoseconds { meanNanoseconds = 0 }
        let pause = min(ended &- began, Self.pauseNanosecondsMax)
        meanNanoseconds = (meanNanoseconds * (Self.pausesOfMean - 1) + pause) / Self.pausesOfMean
        notedAt = ended
    }

    /// The shortest share at present; zero without overload.
    func share(at now: UInt64) -> UInt64 {
        guard meanNanoseconds > Self.usualPauseNanoseconds, now < notedAt &+ Self.memoryNanoseconds else { return 0 }
        return min((meanNanoseconds - Self.usualPauseNanoseconds) / 2, Self.shareNanosecondsMax)
    }
}
