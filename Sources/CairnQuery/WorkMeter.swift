import CStepCount
import CairnBSON
import Synchronization

/// Counts the steps of one run of a query, and ends it with an error when it has had its share, when its time is over, or when it
/// is interrupted.
///
/// A step is what takes some tens of nanoseconds: an element that a loop looks at, an instruction of a regular expression, some
/// dozens of bytes copied. Whoever runs a query says how many it may take, and how to find out that nobody waits for it any
/// more; everything below that can be made to run for long counts here, and nothing below looks at a clock or a flag of its own.
/// So no text of a client, however it is nested or multiplied, holds up a thread for longer than its share.
///
/// The meter belongs to a run and not to the query: a cursor's next batch runs under another. A run is work on one thread, and
/// what it counts is a variable of that thread (`CStepCount`), because what a compiled expression calls has no other connection
/// to the run that it is part of. Without a run there is nothing that ends.
///
/// - Complexity: a count is a subtraction. The first of a run, and then one in 16,384, looks at the clock and the flag.
public final class WorkMeter: Sendable {
    /// Why a run was ended before it was done.
    public enum End: UInt8, AtomicRepresentable, Sendable {
        case none
        /// It took more steps than it may.
        case steps
        case time
        case interruption
    }

    /// The meter of the run at hand; nil where nothing is bounded.
    @TaskLocal public static var current: WorkMeter?

    /// Steps between two looks at the clock: a millisecond, or less.
    private static let stepsBetweenChecks = 16_384

    /// Steps beyond those that the thread may take before it looks again.
    private let beyond: Atomic<Int>
    /// Whether the steps are a limit, beyond which the run is refused, and no share, beyond which it goes elsewhere.
    private let isLimit = Atomic(false)
    private let ended = Atomic(End.none)
    private let interruption: Interruption?
    private let isOverdue: (@Sendable () -> Bool)?
    private let takeOverrun: (@Sendable () -> Bool)?
    private let mayOverrun = Atomic(true)
    private let isOverrunning = Atomic(false)
    /// What the large values that the run makes on its way are taken from, beside what the query's stages gather.
    let memory: MemoryAccount?

    /// - Parameters:
    ///   - steps: how many there may be.
    ///   - memory: what has to have room for large values on their way; nil for no more than each evaluation's own limit.
    ///   - interruption: what ends the run from outside.
    ///   - isOverdue: whether the time for the run is over; asked now and then.
    ///   - takeOverrun: whether the run may go on without a bound of steps; asked once, when they are used up.
    public init(
        steps: Int = .max, memory: MemoryAccount? = nil, interruption: Interruption? = nil,
        isOverdue: (@Sendable () -> Bool)? = nil, takeOverrun: (@Sendable () -> Bool)? = nil
    ) {
        self.takeOverrun = takeOverrun
        beyond = Atomic(steps)
        self.memory = memory
        self.interruption = interruption
        self.isOverdue = isOverdue
    }

    /// A meter for what another thread does for the run that this one is for. It ends when the run would, or when `stop` is raised,
    /// and does not count for the run's share.
    public func makeBranch(until stop: Interruption) -> WorkMeter {
        let isOverdue = isOverdue
        return WorkMeter(
            memory: memory, interruption: interruption, isOverdue: { stop.isRaised || isOverdue?() == true })
    }

    /// Runs `work` under this meter, once.
    @inlinable
    public func run<Value, Failure: Error>(_ work: () throws(Failure) -> Value) throws(Failure) -> Value {
        var result: Result<Value, Failure>?
        whileCurrent { result = Result(catching: work) }
        return try result!.get()
    }

    /// Not generic, or each run would ask the runtime for the layout of its result.
    @usableFromInline
    func whileCurrent(_ work: () -> Void) {
        // A run may be within another, which it does not count for.
        let (outer, passed) = (cairn_steps_get(), cairn_passed_exchange(0))
        cairn_steps_set(0)
        Self.$current.withValue(self, operation: work)
        cairn_steps_set(outer)
        _ = cairn_passed_exchange(passed)
    }

    /// Why the run was ended, so that what came of it is not to be used.
    public var end: End { ended.load(ordering: .relaxed) }

    /// Whether the run has gone on beyond its steps.
    public var hasOverrun: Bool { isOverrunning.load(ordering: .relaxed) }

    /// Has the run end with its steps, since it is better begun anew elsewhere.
    package func forbidOverrun() { mayOverrun.store(false, ordering: .relaxed) }

    /// Whether the run was ended.
    public var isSpent: Bool { end != .none }

    /// Counts steps of the run at hand.
    ///
    /// - Throws: what ends the run, and ever after: code 50 (MaxTimeMSExpired) once its share or its time is used up, 11601
    ///   (Interrupted).
    @inline(__always)
    public static func count(_ steps: Int = 1) throws(QueryError) {
        if cairn_steps_take(Int64(steps)) < 0 { try look() }
    }

    /// Ends the run at hand now if it has not so many steps left, and else counts none.
    package static func expect(_ steps: Int) throws(QueryError) {
        guard let current, steps > current.stepsLeft else { return }
        current.forbidOverrun()
        try count(steps)
    }

    /// Counts steps of what cannot fail: the next ``count(_:)`` ends the run if they were too many.
    @inline(__always)
    static func charge(_ steps: Int) { _ = cairn_steps_take(Int64(steps)) }

    /// Counts steps that come with the size of the data, as those of a walk over a long array do. They use up a share,
    /// so that the work leaves the loop, but no limit (``limit(to:)``): a document is not refused for being large.
    @inline(__always)
    package static func pass(_ steps: Int) throws(QueryError) {
        cairn_passed_add(Int64(steps))
        try count(steps)
    }

    /// Counts, beforehand, the parsing of a filter or a stage of so many bytes.
    package static func pass(parsing byteCount: Int) throws(QueryError) { try pass(byteCount >> 1) }

    /// Counts the copying of bytes.
    @inline(__always)
    public static func count(bytes: Int) throws(QueryError) { try count(1 &+ bytes >> 6) }

    /// How many steps the run at hand, which has to be this one's, may still take.
    public var stepsLeft: Int { beyond.load(ordering: .relaxed) + Int(cairn_steps_get()) }

    /// Lets the run at hand, which has to be this one's, take so many steps from here on.
    public func extend(to steps: Int) {
        cairn_steps_set(0)
        beyond.store(steps, ordering: .relaxed)
        isLimit.store(false, ordering: .relaxed)
    }

    /// As ``extend(to:)`` for a run that has nowhere else to go. Passes over data do not end it.
    package func limit(to steps: Int) {
        extend(to: steps)
        _ = cairn_passed_exchange(0)
        isLimit.store(true, ordering: .relaxed)
    }

    /// Ends a run that was to be given up but went on, because what it met was taken for something else.
    ///
    /// - Throws: what ``count(_:)`` throws, if it did.
    public func checkEnd() throws(QueryError) {
        if let error { throw error }
    }

    /// What is answered to a run that was ended.
    public var error: QueryError? {
        switch end {
        case .none: nil
        case .steps, .time: QueryError(.maxTimeMSExpired, "operation exceeded time limit")
        case .interruption: QueryError(.interrupted, "operation was interrupted")
        }
    }

    @inline(never)
    private static func look() throws(QueryError) {
        guard let current else { return cairn_steps_set(.max) }
        try current.refill()
    }

    private func refill() throws(QueryError) {
        try checkEnd()
        // What was counted over the line belongs to what is beyond it.
        let debt = Int(-cairn_steps_get())
        var rest = beyond.load(ordering: .relaxed)
        if debt > rest, isLimit.load(ordering: .relaxed) { rest += Int(cairn_passed_exchange(0)) }
        if debt > rest, mayOverrun.exchange(false, ordering: .relaxed), takeOverrun?() == true {
            isOverrunning.store(true, ordering: .relaxed)
            rest = .max
        }
        let reason: End =
            if interruption?.isRaised == true {
                .interruption
            } else if isOverdue?() == true {
                .time
            } else if debt > rest {
                .steps
            } else {
                .none
            }
        ended.store(reason, ordering: .relaxed)
        try checkEnd()
        let next = min(rest - debt, Self.stepsBetweenChecks)
        cairn_steps_set(Int64(next))
        beyond.store(rest - debt - next, ordering: .relaxed)
    }
}
