import DequeModule

/// Limits the duty cycle of background work on one loop: the steps of index builds and copies.
///
/// Each step is short, but one after the other they would have the loop to themselves. So while clients are at work, a
/// step is followed by a pause as long as the step. Background work then has half of the loop at most, and its pauses
/// no more than double its time.
public final class BackgroundThrottle {
    /// Clients are at work when one has asked within this time.
    private static let clientNanoseconds: UInt64 = 20_000_000
    /// Steps that wait; one more is taken at once, like any other request.
    package static let waitingMax = 100

    /// When a client's request was evaluated last.
    private var clientAt: UInt64 = 0
    /// When the next step may be taken while there are clients.
    private var nextStepAt: UInt64 = 0
    private var waiting: Deque<() -> Void> = []
    private var isScheduled = false
    /// True from the end of a step's pause until that step asks again.
    private var isTakingStep = false

    public init() {}

    package func noteClient(at now: UInt64) { clientAt = now }

    /// Notes what a step, or a slice of one, took of the loop.
    package func noteStep(from began: UInt64, to ended: UInt64) { nextStepAt = ended &+ (ended &- began) }

    /// Has a step wait for the end of the pause, if there is one.
    ///
    /// - Returns: whether it waits; `step` is called when it may be taken.
    package func postpone(_ clock: any Scheduler, _ step: @escaping () -> Void) -> Bool {
        // Whoever hears of this step's end may ask for the next one at once.
        if exchange(&isTakingStep, with: false) { return false }
        let now = clock.nanoseconds
        guard nextStepAt > now || !waiting.isEmpty, now &- clientAt < Self.clientNanoseconds,
            waiting.count < Self.waitingMax
        else { return false }
        waiting.append(step)
        scheduleNext(clock)
        return true
    }

    private func scheduleNext(_ clock: any Scheduler) {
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
