import CairnProtocol
import DequeModule

/// When the groups of one loop may go on with work that nobody's next request waits for.
///
/// Whole collections are gone over while clients are at work: an index is filled, a copy is made. Each step is short,
/// but one after the other they would have the loop to themselves for as long as that takes. So where clients ask for
/// something too, a step of any group is followed by a pause several times as long: a shorter one where a
/// processor is idle, for then what the step has others do, as logs and tables are written, is no loss to clients.
public final class BackgroundPace {
    /// How much longer than a step its pause is, where no processor is idle and where one is.
    typealias PauseFactor = (busy: UInt64, idle: UInt64)

    /// Clients are at work when one has asked within this time.
    private static let clientNanoseconds: UInt64 = 20_000_000
    private static let pauseNanosecondsMax: UInt64 = 500_000_000
    /// For how much work a written byte counts.
    static let byteNanoseconds: UInt64 = 4
    /// For so long after clients had no processor to spare, none counts as idle. Their load comes in waves, and the
    /// next one would meet the work at full speed until the owner looks again.
    private static let busyMemoryNanoseconds: UInt64 = 5_000_000_000
    /// Steps that wait; one more is taken at once, like any other request.
    static let waitingMax = 100

    /// Whether the machine has processors that nobody uses, as far as the owner knows.
    public var hasIdleProcessors = true
    private var lookedAt: UInt64 = 0
    private var busyUntil: UInt64 = 0
    /// When a client's request was evaluated last.
    private var clientAt: UInt64 = 0
    /// When the next step may be taken while there are clients.
    private var nextStepAt: UInt64 = 0
    private var waiting: Deque<() -> Void> = []
    private var isScheduled = false
    /// Whether the step at hand has had its pause.
    private var isTakingStep = false

    public init() {}

    func noteClient(at now: UInt64) { clientAt = now }

    /// Sets ``hasIdleProcessors`` by what the owner has seen since its last look.
    package func noteProcessors(wereIdle: Bool, at now: UInt64) {
        if !wereIdle, clientAt > lookedAt { busyUntil = now &+ Self.busyMemoryNanoseconds }
        lookedAt = now
        hasIdleProcessors = wereIdle && now >= busyUntil
    }

    /// Notes what a step took of the loop, or a part of one.
    func noteStep(from began: UInt64, to ended: UInt64, pauseFactor: PauseFactor) {
        pause(afterWork: ended &- began, at: ended, pauseFactor)
    }

    /// Notes the documents of a step. Long ones take little of the loop and much of the disks.
    func noteStep(writing bytes: Int, at now: UInt64, pauseFactor: PauseFactor) {
        pause(afterWork: UInt64(bytes) &* Self.byteNanoseconds, at: now, pauseFactor)
    }

    private func pause(afterWork work: UInt64, at now: UInt64, _ pauseFactor: PauseFactor) {
        let factor = hasIdleProcessors ? pauseFactor.idle : pauseFactor.busy
        nextStepAt = min(max(nextStepAt, now) &+ work &* factor, now &+ Self.pauseNanosecondsMax)
    }

    /// Has a step wait for its time, if that has not come.
    ///
    /// - Returns: whether it waits; `step` is called when it may be taken.
    func postpone(_ clock: any RouterClock, _ step: @escaping () -> Void) -> Bool {
        if isTakingStep {
            // Whoever hears of its end may ask for the next one at once.
            isTakingStep = false
            return false
        }
        let now = clock.nanoseconds
        guard nextStepAt > now || !waiting.isEmpty, now &- clientAt < Self.clientNanoseconds,
            waiting.count < Self.waitingMax
        else { return false }
        waiting.append(step)
        scheduleNext(clock)
        return true
    }

    private func scheduleNext(_ clock: any RouterClock) {
        guard !isScheduled else { return }
        isScheduled = true
        let now = clock.nanoseconds
        clock.schedule(afterNanoseconds: max(nextStepAt, now) - now) { [self, unowned clock] in
            isScheduled = false
            if let step = waiting.popFirst() {
                isTakingStep = true
                step()
                isTakingStep = false
            }
            if !waiting.isEmpty { scheduleNext(clock) }
        }
    }
}
