import Glibc
import Synchronization

/// Whether the machine has processors that nobody uses, as far as the owner of some engines has told them.
public final class SpareProcessors: Sendable {
    private let exist = Atomic(true)
    private let processors: Int
    private let owners: Int

    public convenience init() { self.init(of: .max, owners: 1) }

    /// - Parameter owners: on this machine. Replicas flush and compact at the same time, so they divide their shares.
    package init(of processors: Int, owners: Int) { (self.processors, self.owners) = (processors, max(1, owners)) }

    public var areThere: Bool {
        get { exist.load(ordering: .relaxed) }
        set { exist.store(newValue, ordering: .relaxed) }
    }

    /// Of one processor's time, for work that nobody waits for.
    func share(for kind: BackgroundWork) -> Double {
        switch kind {
        // It would be over before the owner sees that it has left none to spare.
        case .flush: min(1, 0.375 * Double(processors) / Double(owners))
        case .compaction: areThere ? 1 : 0.25 / Double(owners)
        }
    }
}

/// Holds a flush or a compaction to a share of a processor's time.
///
/// A low priority is not enough: to the kernel that counts among the threads of one session, and not towards other
/// programs. The pauses follow what it reads, since it may write little or nothing: after a drop, or where values
/// compress well.
struct ProcessorPace {
    /// What is read between two pauses: about a millisecond's work.
    static let sliceBytes = 256 << 10
    /// What an entry counts for besides its value.
    static let entryBytes = 128
    private static let pauseMax = 0.05

    private let share: () -> Double
    /// From 0, nobody needs the tables soon, to 1, somebody waits for them.
    private let urgency: () -> Double
    /// Waits for so many seconds, or until there is a hurry.
    private let rest: (Double) -> Void
    private var sliceBegan = Self.now

    /// To be made and used on the thread that does the work.
    init(share: @escaping () -> Double, urgency: @escaping () -> Double, rest: @escaping (Double) -> Void) {
        self.share = share
        self.urgency = urgency
        self.rest = rest
    }

    /// Waits until the next slice may begin.
    mutating func endSlice() {
        if case let share = share(), share < 1 {
            let now = Self.now
            let pause = Self.pause(
                afterWorking: now.worked - sliceBegan.worked, within: now.passed - sliceBegan.passed,
                share: share, urgency: urgency())
            if pause > 0 { rest(pause) }
        }
        sliceBegan = Self.now
    }

    /// In seconds. What the slice has waited already, for the disk or the processor, counts as a part of the pause.
    static func pause(afterWorking worked: Double, within passed: Double, share: Double, urgency: Double) -> Double {
        // By equal factors, so that a small share is no reason for arrears to grow until writers are held back.
        let share = pow(share, 1 - min(1, max(0, urgency)))
        return min(pauseMax, max(0, worked / share - max(worked, passed)))
    }

    /// The calling thread's processor time, and the time on the clock, in seconds.
    static var now: (worked: Double, passed: Double) {
        func seconds(by clock: clockid_t) -> Double {
            var time = timespec()
            // Safety: `time` lives through the call, which fills it.
            unsafe clock_gettime(clock, &time)
            return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
        }
        return (seconds(by: CLOCK_THREAD_CPUTIME_ID), seconds(by: CLOCK_MONOTONIC))
    }
}
