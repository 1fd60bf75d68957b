import Glibc

/// How much processor time a loop's thread got lately.
struct LoopProcessorTime {
    private var readAt: UInt64 = 0
    private var read: UInt64 = 0

    /// How old a reading may become. What a thread rested since counts as rest of the iteration that is looked at.
    private static let renewedNanoseconds: UInt64 = 20_000_000

    /// Takes a reading if the last one is old. To be called on the loop's thread, between two iterations: a reading
    /// within one would not see that the process was stopped in the part before it.
    mutating func renew(now: UInt64) {
        guard now &- readAt > Self.renewedNanoseconds else { return }
        readAt = now
        read = Self.threadNanoseconds
    }

    /// How long the thread worked during the last `held` nanoseconds, or longer.
    func worked(atLeastOf held: UInt64, now: UInt64) -> UInt64 {
        let rested = (now &- readAt) &- min(Self.threadNanoseconds &- read, now &- readAt)
        return held &- min(rested, held)
    }

    private static var threadNanoseconds: UInt64 {
        var time = timespec()
        // Safety: `time` lives through the call, which fills it.
        unsafe clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
        return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
    }
}
