import CairnDatabase
import CairnScheduling

extension Scheduler {
    /// The time as requests of groups are evaluated with it.
    var context: EvaluationContext { context(at: nanoseconds) }

    /// The same for one who has just read ``nanoseconds``.
    func context(at now: UInt64) -> EvaluationContext {
        EvaluationContext(nowMilliseconds: UInt64(max(0, wallMilliseconds)), monotonicMilliseconds: now / 1_000_000)
    }
}
