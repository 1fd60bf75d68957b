import CairnDatabase
import CairnScheduling

extension Scheduler {
    /// The time as requests of groups are evaluated with it.
    var context: EvaluationContext { context(at: nanoseconds) }

    /// The same for one who has just read ``nanoseconds``.
    func context(at now: UInt64) -> EvaluationContext {
        EvaluationContext(nowMilliseconds: UInt64(max(0, wallMilliseconds)), monotonicMilliseconds: now / 1_000_000)
    }

    /// Whether a flush may take another request from the queue that it began with at `began`. Each queue has a time of
    /// its own, so it moves on whatever else the loop has done in this iteration.
    func hasFlushTime(since began: UInt64) -> Bool { nanoseconds &- began < min(2_000_000, timeSliceNanoseconds) }
}
