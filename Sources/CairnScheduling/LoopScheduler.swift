import DequeModule
import NIOCore
import NIOPosix

/// Cooperative scheduling on one event loop.
///
/// An *iteration* is what the loop does between two polls of its sockets and timers. Long work stops when
/// ``isSliceSpent(at:)`` and goes on after ``yield(_:)``. All of it shares one time slice, so ten large requests take
/// no more of the loop than one. Short steps run at once until the iteration is overdue; then they join a backlog.
///
/// - Note: NIO runs tasks until none is due, and only then polls. A task that merely schedules the next one therefore
///   yields to nobody, which is why this type resumes work from a timer that is not due yet.
package final class LoopScheduler {
    /// How long work that can be cut keeps the loop in one iteration.
    package static let timeSliceNanoseconds: UInt64 = 3_000_000
    /// After so long an iteration defers new requests too. It is well past the time slice, because requests that are
    /// taken in together share a log entry and its sync.
    private static let overdueNanoseconds: UInt64 = 15_000_000
    /// A backlog of this length takes no more steps. They run at once, and the loop's late polls are the backpressure.
    private static let backlogCountMax = 100_000
    private static let resumeDelayMax = TimeAmount.milliseconds(20)

    // Safety: each thread reaches only its own value.
    private nonisolated(unsafe) static let ofThread = ThreadSpecificVariable<LoopScheduler>()

    /// The scheduler of the calling thread's loop, if an ``Observer`` watches that.
    package static var current: LoopScheduler? { unsafe ofThread.currentValue }

    /// Counts the iterations that have ended.
    package private(set) var iteration: UInt64 = 0
    package let monitor: IterationMonitor
    /// The first try at a timer that is not due before the loop has run out of tasks.
    var resumeDelay = TimeAmount.microseconds(20)

    private let eventLoop: any EventLoop
    /// When the present iteration began to work; 0 while it has not.
    private var began: UInt64 = 0
    private var yielded: Deque<() -> Void> = []
    /// Work that all runs in the next iteration, ahead of `yielded`.
    private var urgent: [() -> Void] = []
    /// Deferred steps of requests. Together they have one place in `yielded`.
    private var backlog = FairQueue<Lane, () -> Void>()
    /// When the backlog's time slice ends, while it is being drained.
    private var backlogEnd: UInt64?
    /// Since when yielded work waits to be resumed; nil while no timer is set for that.
    private var waitingSince: UInt64?
    /// Until when resumed work may go on although the iteration has had its time slice.
    private var sliceExtendedUntil: UInt64 = 0

    package init(eventLoop: any EventLoop, histogram: HoldHistogram = HoldHistogram()) {
        self.eventLoop = eventLoop
        monitor = IterationMonitor(histogram: histogram)
    }

    // MARK: - The budget

    /// Starts the iteration's clock, unless it runs. NIO times only its tasks, and not what a socket's bytes set off.
    package func beginWork(at now: @autoclosure () -> UInt64 = monotonicNanoseconds()) {
        if began == 0 { began = now() }
    }

    /// Whether the iteration has used its time slice, so that work which can be cut has to yield.
    package func isSliceSpent(at now: UInt64 = monotonicNanoseconds()) -> Bool {
        beginWork(at: now)
        return now &- began > Self.timeSliceNanoseconds && now > sliceExtendedUntil
    }

    /// Whether the iteration is so long that even new requests have to wait, as when thousands of sockets are ready.
    package func isOverdue(at now: UInt64 = monotonicNanoseconds()) -> Bool {
        beginWork(at: now)
        return iteration > 0 && now &- began > Self.overdueNanoseconds
    }

    /// Whether any work waits for a later iteration.
    package var isSaturated: Bool { !yielded.isEmpty || !backlog.isEmpty }

    // MARK: - Long work

    /// Runs `work` after the next poll, behind all that has yielded before.
    package func yield(_ work: @escaping () -> Void) {
        yielded.append(work)
        scheduleResumption()
    }

    /// Runs `work` right after the calling loop's next poll, however much else waits. This is for the next piece of a
    /// long frame, because heartbeats queue behind that frame.
    package static func yieldOnce(on eventLoop: any EventLoop, _ work: @escaping () -> Void) {
        guard let current else {
            eventLoop.assumeIsolated().scheduleTask(in: .microseconds(20), work)
            return
        }
        current.urgent.append(work)
        current.scheduleResumption()
    }

    private func scheduleResumption() {
        guard waitingSince == nil else { return }
        waitingSince = monotonicNanoseconds()
        setTimer(resumeDelay)
    }

    private func setTimer(_ delay: TimeAmount) {
        eventLoop.assumeIsolated().scheduleTask(in: delay) { [self, setIn = iteration] in
            guard iteration > 0, iteration == setIn else { return resume() }
            // The timer was due before the poll. On a slow machine the same delay would be so again and again.
            setTimer(min(delay * 2, Self.resumeDelayMax))
        }
    }

    private func resume() {
        let since = waitingSince.take()
        for work in exchange(&urgent, with: []) { work() }
        // Yielded work gets as much time as it has waited. With a fixed slice it would starve on a loop that has little
        // of a processor, or whose new requests fill every iteration.
        let now = monotonicNanoseconds()
        sliceExtendedUntil = now + min(now - (since ?? now), Self.overdueNanoseconds)
        for _ in 0..<yielded.count {
            yielded.popFirst()?()
            if isSliceSpent() { break }
        }
        if !yielded.isEmpty { scheduleResumption() }
    }

    // MARK: - Short steps

    /// Whether the next step of a request belongs in the backlog: the iteration is overdue, or the step would overtake
    /// others of its lane.
    package func mustDefer(in lane: @autoclosure () -> Lane) -> Bool {
        guard backlog.count < Self.backlogCountMax else { return false }
        if !backlog.isEmpty, case let lane = lane(), lane.keepsOrder, backlog.hasLane(lane) { return true }
        let now = monotonicNanoseconds()
        // A step that has waited is not sent back to the end for what it leads to, unless that is much.
        return backlogEnd.map { now > $0 + Self.timeSliceNanoseconds } ?? isOverdue(at: now)
    }

    /// Runs a step of a request in a later iteration, behind those of its lane.
    package func deferStep(in lane: Lane, _ step: @escaping () -> Void) {
        if backlog.isEmpty, backlogEnd == nil { yield(drainBacklog) }
        backlog.append(step, to: lane)
    }

    /// Runs a step of a request on the calling loop: at once, unless it belongs in the backlog.
    package static func runOrDefer(in lane: @autoclosure () -> Lane, _ step: @escaping () -> Void) {
        guard let current, current.mustDefer(in: lane()) else { return step() }
        current.deferStep(in: lane(), step)
    }

    /// The backlog has a time slice of its own, or new requests would leave it one step in each iteration.
    private func drainBacklog() {
        var now = monotonicNanoseconds()
        let end = max(now + Self.timeSliceNanoseconds, sliceExtendedUntil)
        backlogEnd = end
        for _ in 0..<backlog.count {
            backlog.popNext(now: now)?()
            now = monotonicNanoseconds()
            if now > end { break }
        }
        backlogEnd = nil
        if !backlog.isEmpty { yield(drainBacklog) }
    }

    // MARK: - The end of an iteration

    /// - Parameter taskNanoseconds: how long the loop ran tasks in the iteration.
    private func endIteration(taskNanoseconds: UInt64) {
        let now = monotonicNanoseconds()
        // The first iteration began before anybody watched.
        let held = iteration == 0 ? nil : max(began == 0 ? 0 : now &- began, taskNanoseconds)
        began = 0
        monitor.endIteration(held: held, now: now)
        iteration &+= 1
    }

    /// Tells the schedulers of a group of loops when their iterations end.
    package final class Observer: NIOEventLoopMetricsDelegate {
        package init() {}

        /// Makes `scheduler` that of the calling thread, which has to be its loop's.
        package func observe(_ scheduler: LoopScheduler) {
            scheduler.eventLoop.preconditionInEventLoop()
            unsafe LoopScheduler.ofThread.currentValue = scheduler
        }

        /// NIO calls this on the loop's own thread.
        package func processedTick(info: NIOEventLoopTickInfo) {
            let tasks = UInt64(max(0, (info.endTime - info.startTime).nanoseconds))
            LoopScheduler.current?.endIteration(taskNanoseconds: tasks)
        }
    }
}
