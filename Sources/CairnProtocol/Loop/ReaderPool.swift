/// Threads that do what a loop must not wait for: read the disk, evaluate what takes long.
///
/// The server implements it with a few threads, the simulation with its clock.
public protocol ReaderPool: AnyObject {
    /// Runs `work` on some thread and then `completion`, with what came of it, on the caller's loop; never before this
    /// call has returned. What is under way when the pool ends may be dropped, with its completion.
    func run<Outcome: Sendable>(
        _ work: @escaping @Sendable () -> Outcome, then completion: @escaping (Outcome) -> Void)

    /// As ``run(_:then:)``, for work that may take seconds of computing: kept apart, so that what is short does not
    /// wait behind it.
    func runLong<Outcome: Sendable>(
        _ work: @escaping @Sendable () -> Outcome, then completion: @escaping (Outcome) -> Void)

    /// As ``runLong(_:then:)``, for work that parses a query of so many bytes. That takes many times as much memory, so
    /// it may have to wait for others of its kind.
    func runLong<Outcome: Sendable>(
        parsing byteCount: Int, _ work: @escaping @Sendable () -> Outcome, then completion: @escaping (Outcome) -> Void)

    /// As ``runLong(parsing:_:then:)``, for a write that searches or computes: kept apart, so that queries which may
    /// never end do not stop writes.
    func runLongWrite<Outcome: Sendable>(
        parsing byteCount: Int, _ work: @escaping @Sendable () -> Outcome, then completion: @escaping (Outcome) -> Void)

    /// As ``run(_:then:)``, for the blocks of one document: kept apart, so that it does not wait behind searches that
    /// have yet to turn out long.
    func runLookup<Outcome: Sendable>(
        _ work: @escaping @Sendable () -> Outcome, then completion: @escaping (Outcome) -> Void)

    /// As ``runLong(_:then:)``, for what a write makes of one large document. That may take hundreds of megabytes, so
    /// few run at a time; and other writes wait for it, so it does not wait behind queries.
    func runLargeWrite<Outcome: Sendable>(
        _ work: @escaping @Sendable () -> Outcome, then completion: @escaping (Outcome) -> Void)

    /// As ``runLong(_:then:)``, for work whose time is bounded by its bytes, such as to read statements or to copy a
    /// batch: kept apart, so that it does not wait behind queries that may never end.
    func runBounded<Outcome: Sendable>(
        _ work: @escaping @Sendable () -> Outcome, then completion: @escaping (Outcome) -> Void)

    /// Whether the caller's loop has so much to read that the next query had better run here. To be asked once for each
    /// query.
    func takesOver() -> Bool

    /// The nanoseconds of ``RouterClock``, to be read on any thread.
    var monotonicClock: @Sendable () -> UInt64 { get }
}

extension ReaderPool {
    public func runLong<Outcome: Sendable>(
        _ work: @escaping @Sendable () -> Outcome, then completion: @escaping (Outcome) -> Void
    ) {
        run(work, then: completion)
    }

    public func runLong<Outcome: Sendable>(
        parsing _: Int, _ work: @escaping @Sendable () -> Outcome, then completion: @escaping (Outcome) -> Void
    ) {
        runLong(work, then: completion)
    }

    public func runLongWrite<Outcome: Sendable>(
        parsing byteCount: Int, _ work: @escaping @Sendable () -> Outcome, then completion: @escaping (Outcome) -> Void
    ) {
        runLong(parsing: byteCount, work, then: completion)
    }

    public func runLookup<Outcome: Sendable>(
        _ work: @escaping @Sendable () -> Outcome, then completion: @escaping (Outcome) -> Void
    ) {
        run(work, then: completion)
    }

    public func runLargeWrite<Outcome: Sendable>(
        _ work: @escaping @Sendable () -> Outcome, then completion: @escaping (Outcome) -> Void
    ) {
        runLong(work, then: completion)
    }

    public func runBounded<Outcome: Sendable>(
        _ work: @escaping @Sendable () -> Outcome, then completion: @escaping (Outcome) -> Void
    ) {
        runLong(work, then: completion)
    }

    public func takesOver() -> Bool { false }

    /// Where time does not pass during work, none is ever over.
    public var monotonicClock: @Sendable () -> UInt64 { { 0 } }
}
