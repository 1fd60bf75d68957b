/// The clock, the timers and the time slices of one event loop, as the deterministic cores see them.
///
/// The server implements it with a ``LoopScheduler``. Tests and the simulation implement it with a number that they
/// advance; work takes no time there, so by default no slice is ever spent.
public protocol Scheduler: AnyObject {
    /// A monotonic reading, never cached. A process that was stopped sees the time that passed meanwhile.
    var nanoseconds: UInt64 { get }

    /// Milliseconds since 1970 by the wall clock, which may jump.
    var wallMilliseconds: Int64 { get }

    /// Runs `work` on the caller's loop once that much time has passed, never before this call has returned.
    func schedule(afterNanoseconds delay: UInt64, _ work: @escaping () -> Void)

    /// How long work that can be cut may keep the loop at a time.
    var timeSliceNanoseconds: UInt64 { get }

    /// Whether the loop's iteration has used its time slice, so that work which can be cut has to ``yield(_:)``.
    var isSliceSpent: Bool { get }

    /// Runs `work` on the caller's loop once that has polled its sockets and timers, behind all that has yielded
    /// before; never before this call has returned.
    func yield(_ work: @escaping () -> Void)

    /// Names a piece of work that was done on the loop, for the log's line about a long iteration.
    func note(work nanoseconds: UInt64, _ name: () -> String)
}

extension Scheduler {
    public var timeSliceNanoseconds: UInt64 { .max }

    public var isSliceSpent: Bool { false }

    public func yield(_ work: @escaping () -> Void) { schedule(afterNanoseconds: 0, work) }

    public func note(work nanoseconds: UInt64, _ name: () -> String) {}

    /// ``yield(_:)`` for a task of the loop. `Task.yield()` would keep sockets and timers waiting.
    package func yield() async {
        await withCheckedContinuation { continuation in self.yield { continuation.resume() } }
    }

    /// As `compactMap`, for a task of the loop, which yields after each time slice.
    package func compactMapYielding<Item, Output>(_ items: [Item], _ transform: (Item) -> Output?) async -> [Output] {
        var made: [Output] = []
        var began = nanoseconds
        for item in items {
            if nanoseconds &- began > timeSliceNanoseconds {
                await self.yield()
                began = nanoseconds
            }
            if let output = transform(item) { made.append(output) }
        }
        return made
    }

    /// Does `work` for each of `items` in their order: for as many as this iteration allows, and for the rest later.
    package func forEachYielding<Item>(_ items: [Item], _ work: @escaping (Item) -> Void) {
        guard !items.isEmpty else { return }
        // From the end, so that each item is freed in the iteration that is done with it.
        var rest = Array(items.reversed())
        func goOn() {
            while let item = rest.popLast() {
                work(item)
                if isSliceSpent, !rest.isEmpty { return self.yield(goOn) }
            }
        }
        goOn()
    }
}
