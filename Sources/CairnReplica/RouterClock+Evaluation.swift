import CairnDatabase

extension RouterClock {
    /// The time as requests of groups are evaluated with it.
    var context: EvaluationContext {
        EvaluationContext(
            nowMilliseconds: UInt64(max(0, wallMilliseconds)), monotonicMilliseconds: nanoseconds / 1_000_000)
    }
}
