/// Threads that do what an event loop must not wait for, as the deterministic cores see them.
///
/// The server implements it with its ``WorkerPools``, the simulation with its clock.
public protocol Workers: AnyObject {
    /// Runs `work` on some thread and then `completion`, with its outcome, on the caller's loop; never before this call
    /// has returned. What is under way when the workers shut down may be dropped, with its completion.
    ///
    /// - Parameter inputBytes: of what `work` parses. That takes many times as much memory, so the work may have to
    ///   wait for other work of its class.
    func submit<Outcome: Sendable>(
        _ workClass: WorkClass, inputBytes: Int, _ work: @escaping @Sendable () -> Outcome,
        then completion: @escaping (Outcome) -> Void)

    /// The ``Scheduler/nanoseconds`` of the caller's loop, to be read on any thread.
    var monotonicClock: @Sendable () -> UInt64 { get }
}

extension Workers {
    /// Submits work that needs little memory.
    public func submit<Outcome: Sendable>(
        _ workClass: WorkClass, _ work: @escaping @Sendable () -> Outcome, then completion: @escaping (Outcome) -> Void
    ) {
        submit(workClass, inputBytes: 0, work, then: completion)
    }

    /// Where time does not pass during work, none is ever overdue.
    public var monotonicClock: @Sendable () -> UInt64 { { 0 } }
}
