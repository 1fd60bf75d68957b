/// Time as a router or a group may know it: read when asked for, never cached, and waited for without a thread.
///
/// The server implements it with its event loop, tests with a number that they advance.
public protocol RouterClock: AnyObject {
    /// A monotonic reading. A process that was stopped sees the time that passed meanwhile.
    var nanoseconds: UInt64 { get }

    /// Milliseconds since 1970 by the wall clock, which may jump.
    var wallMilliseconds: Int64 { get }

    /// Runs `work` on the caller's loop once that much time has passed, never before this call has returned.
    func schedule(afterNanoseconds delay: UInt64, _ work: @escaping () -> Void)

    /// Whether the caller's loop has worked for so long without a look at its sockets and timers that whatever can wait
    /// has to.
    var isTurnOver: Bool { get }

    /// After how many nanoseconds a turn is over.
    func share(at now: UInt64) -> UInt64

    /// Whether many costly steps wait. They are then done only in ``afterOthers(_:)``, once in a turn.
    func hasHerd(at now: UInt64) -> Bool

    /// Notes a step that was taken from a queue in which so many still wait. Many costly ones make turns shorter.
    func noteStep(since began: UInt64, waiting: Int)

    /// Runs `work` on the caller's loop once that has looked at its sockets and timers, and what waits likewise has had
    /// its turn; never before this call has returned. This is how long work is cut: do as much as ``isTurnOver``
    /// allows, and leave the rest here.
    func afterOthers(_ work: @escaping () -> Void)

    /// To be asked before a share of long work that does not come from ``afterOthers(_:)``. True when it is to wait
    /// there, because somebody's short request is under way. Asking also tells the loop that it has such work.
    func mustGiveWay() -> Bool

    /// Runs a step of a request: at once, or in a later turn when this one is far past its share. It is for steps that
    /// are short, and of which thousands may be due together.
    func runOrPutOff(_ step: @escaping () -> Void)

    /// Names a piece of work that was done on the loop, should it have taken long.
    func note(work nanoseconds: UInt64, _ what: () -> String)
}

extension RouterClock {
    /// Where time does not pass during work, no turn is ever over.
    public var isTurnOver: Bool { false }

    public func share(at now: UInt64) -> UInt64 { .max }

    public func hasHerd(at now: UInt64) -> Bool { false }

    public func noteStep(since began: UInt64, waiting: Int) {}

    public func afterOthers(_ work: @escaping () -> Void) { schedule(afterNanoseconds: 0, work) }

    public func mustGiveWay() -> Bool { false }

    public func runOrPutOff(_ step: @escaping () -> Void) { step() }

    public func note(work nanoseconds: UInt64, _ what: () -> String) {}

    /// ``afterOthers(_:)`` for a task of the loop.
    package func waitForOthers() async {
        await withCheckedContinuation { continuation in afterOthers { continuation.resume() } }
    }

    /// As `compactMap`, for a task of the loop: others have their turns in between.
    package func compactMapInTurns<Item, Output>(_ items: [Item], _ transform: (Item) -> Output?) async -> [Output] {
        var made: [Output] = []
        var began = nanoseconds
        for item in items {
            if nanoseconds &- began > share(at: began) {
                await waitForOthers()
                began = nanoseconds
            }
            if let output = transform(item) { made.append(output) }
        }
        return made
    }

    /// Does `work` for each of `items` in their order: for as many as this turn allows, and for the rest in later ones.
    package func forEachInTurns<Item>(_ items: [Item], _ work: @escaping (Item) -> Void) {
        guard !items.isEmpty else { return }
        // From the end, so that each item is freed in the turn that is done with it.
        var rest = Array(items.reversed())
        func goOn() {
            while let item = rest.popLast() {
                work(item)
                if isTurnOver, !rest.isEmpty { return afterOthers(goOn) }
            }
        }
        goOn()
    }
}
