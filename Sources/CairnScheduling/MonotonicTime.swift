import Glibc

/// Nanoseconds since some moment in the past, on any thread.
///
/// A process that was stopped sees the time that passed meanwhile, and so does one whose whole machine was suspended:
/// others have elected a leader by then, and no lease may outlast that.
@Sendable package func monotonicNanoseconds() -> UInt64 {
    var time = timespec()
    // Safety: `time` lives through the call, which fills it. CLOCK_MONOTONIC would stand still while the machine does.
    unsafe clock_gettime(CLOCK_BOOTTIME, &time)
    return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
}
