import CairnProtocol
import CairnRouter
import CairnScheduling
import Glibc
import NIOCore
import Synchronization

/// The clocks of a node, read afresh each time, and the timers of one event loop.
final class LoopClock: Scheduler {
    private let eventLoop: any EventLoop
    /// Runs after each timer, so that what the timer started gets under way.
    var afterWork: () -> Void = {}
    let scheduler: LoopScheduler

    init(eventLoop: any EventLoop, histogram: HoldHistogram = HoldHistogram()) {
        self.eventLoop = eventLoop
        scheduler = LoopScheduler(eventLoop: eventLoop, histogram: histogram)
    }

    var nanoseconds: UInt64 { monotonicNanoseconds() }

    var wallMilliseconds: Int64 { Self.wallMilliseconds }

    /// The time that is trusted, less the monotonic clock; 0 in a process that has no ``NodeClock``.
    private static let trustedBase = Atomic<Int64>(0)

    /// Milliseconds since 1970: by the system's wall clock, unless that has left the trusted time.
    static var wallMilliseconds: Int64 {
        let (system, base) = (systemMilliseconds, trustedBase.load(ordering: .relaxed))
        let trusted = base + monotonicMilliseconds
        return base == 0 || abs(system - trusted) <= ClockOffsets.toleranceMilliseconds ? system : trusted
    }

    /// Trusts the time that is so many milliseconds ahead of the system's wall clock now.
    static func trust(offset: Int64) {
        trustedBase.store(systemMilliseconds + offset - monotonicMilliseconds, ordering: .relaxed)
    }

    static var monotonicMilliseconds: Int64 { Int64(monotonicNanoseconds() / 1_000_000) }

    /// Milliseconds since 1970 by the system's wall clock, right or wrong.
    static var systemMilliseconds: Int64 {
        var time = timespec()
        // Safety: `time` lives through the call, which fills it.
        unsafe clock_gettime(CLOCK_REALTIME, &time)
        return Int64(time.tv_sec) * 1_000 + Int64(time.tv_nsec) / 1_000_000
    }

    var isSliceSpent: Bool { scheduler.isSliceSpent() }

    var timeSliceNanoseconds: UInt64 { LoopScheduler.timeSliceNanoseconds }

    func yield(_ work: @escaping () -> Void) {
        scheduler.yield { [self] in
            work()
            afterWork()
        }
    }

    func note(work took: UInt64, _ what: () -> String) { scheduler.monitor.note(work: took, what) }

    func schedule(afterNanoseconds delay: UInt64, _ work: @escaping () -> Void) {
        // Bound to the loop it came from and runs on: the box makes that a checked fact.
        let bound = NIOLoopBound((self, work), eventLoop: eventLoop)
        eventLoop.scheduleTask(in: .nanoseconds(Int64(clamping: delay))) {
            bound.value.1()
            bound.value.0.afterWork()
        }
    }
}
