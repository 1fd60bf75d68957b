import CairnProtocol
import CairnReplica
import DequeModule
import Glibc
import NIOCore
import NIOPosix
import Synchronization

/// The turns of one event loop: a turn is what the loop does between two looks at its sockets and timers.
///
/// Whoever has much to do does as much as ``isOver`` lets it, leaves the rest with ``afterOthers(_:)``, and so never
/// keeps heartbeats, votes and other clients waiting for more than some milliseconds. All work that is cut waits in one
/// queue, so that ten large requests have no more of the loop than one.
///
/// Work is sliced instead of having Raft on a thread of its own: a group's log, its state machine and the writes that
/// are evaluated against them belong together, and a second thread would have to wait for the same slices by a lock.
///
/// - Note: an event loop runs tasks until there are none that are due, and only then looks at its sockets. So a task
///   that schedules the next one does not make way for anybody; this does.
final class LoopTurns {
    /// How long work may keep the loop to itself.
    static let nanosecondsMax: UInt64 = 3_000_000
    /// After how long a turn is overdue, as a rule and beside a herd.
    private static let overdueNanoseconds: UInt64 = 15_000_000
    private static let herdOverdueNanoseconds: UInt64 = 2_500_000
    /// A small request is a chain of tasks, each behind all that are due: its steps, a flush, a write to a socket.
    private static let tasksOfRequest = 6

    private let eventLoop: any EventLoop
    /// When the present turn began to work; 0 while it has not.
    private var began: UInt64 = 0
    private var waiting: Deque<(givesWay: Bool, work: () -> Void)> = []
    /// Work that runs in the next turn, all of it, ahead of ``waiting``.
    private var forNextTurn: [() -> Void] = []
    /// Steps of connections that come or go. All have one place in ``waiting``, so that no work is behind thousands.
    private var newcomers: Deque<() -> Void> = []
    /// Steps of requests for which a turn had no time. They have one place in ``waiting``, too.
    private var backlog = FairQueue<Lane, () -> Void>()
    /// When the backlog's share ends, while it is being worked off.
    private var backlogEnd: UInt64?
    /// With so many steps in the backlog no more are put off: the loop is slow to read its sockets instead.
    private static let backlogMax = 100_000
    var herdWatch = HerdWatch()
    var overload = Overload()
    /// When the last shares ended, if they left work in ``waiting``.
    private var sharesEnded: UInt64?
    /// Until when the turn goes on for its shares under overload, where it is over before they begin.
    private var extendedUntil: UInt64 = 0
    private var precedence = Precedence()
    /// Ends the wait for a short request that takes long.
    private var precedenceTimer: Scheduled<Void>?
    private var piecePace = PiecePace()
    var pressure = LoopPressure()
    /// Whether somebody tells this object of the ends of turns; without, it has to guess.
    private var isObserved = false
    private var isScheduled = false
    /// Counts the turns that have ended.
    private(set) var number: UInt64 = 0
    /// Told of each turn that held the loop for long: for how long, and how much of that it worked.
    var onLongTurn: (_ held: UInt64, _ worked: UInt64) -> Void = { _, _ in }
    private var processorTime = LoopProcessorTime()
    /// How long turns took.
    let histogram: HoldHistogram

    /// A turn above this is worth a line in the log.
    var longNanoseconds: UInt64 = 100_000_000

    /// The first try at a timer that is not due before the loop has run out of tasks.
    var firstDelay = TimeAmount.microseconds(20)
    private static let delayMax = TimeAmount.milliseconds(20)

    // Safety: each thread reaches only its own value.
    private nonisolated(unsafe) static let ofThread = ThreadSpecificVariable<LoopTurns>()

    /// Those of the calling loop.
    static var here: LoopTurns? { unsafe ofThread.currentValue }

    init(eventLoop: any EventLoop, histogram: HoldHistogram) {
        self.eventLoop = eventLoop
        self.histogram = histogram
    }

    /// Notes that the loop works, from now on at the latest.
    func begin(now: UInt64) { if began == 0 { began = now } }

    /// The same for the calling loop. The loop itself times only its tasks, and not what a socket's bytes set off.
    static func beginHere() {
        guard let turns = unsafe ofThread.currentValue, turns.began == 0 else { return }
        turns.began = LoopClock.monotonicNanoseconds
    }

    /// How long work may keep the loop to itself at present.
    func share(at now: UInt64) -> UInt64 {
        max(herdWatch.hasHerd(at: now) ? herdWatch.share : Self.nanosecondsMax, overload.share(at: now))
    }

    /// Whether the turn has had its share, so that what can wait has to.
    func isOver(now: UInt64) -> Bool {
        begin(now: now)
        return now &- began > share(at: now) && now > extendedUntil
    }

    /// Whether the turn is so long that even new requests have to wait, as when thousands of sockets are ready at once.
    /// It is well past the share: requests that are taken in together go into one log entry.
    func isOverdue(now: UInt64) -> Bool {
        begin(now: now)
        let bound = herdWatch.hasHerd(at: now) ? Self.herdOverdueNanoseconds : Self.overdueNanoseconds
        return isObserved && now &- began > bound
    }

    /// The same for the calling loop.
    static var isOverdueHere: Bool {
        unsafe ofThread.currentValue?.isOverdue(now: LoopClock.monotonicNanoseconds) == true
    }

    /// Steps of which each begins the next, as the requests do that a client has sent without waiting for answers.
    struct Chain {
        fileprivate var turn = UInt64.max
        fileprivate var began: UInt64 = 0
    }

    /// Whether the next step of `chain` has to wait for another turn. A chain is a herd, and has the share of one.
    func isOver(for chain: inout Chain, now: UInt64) -> Bool {
        if chain.turn != number { chain = Chain(turn: number, began: now) }
        guard isOver(now: now) || now &- chain.began > HerdWatch.shareNanoseconds else { return false }
        precedence.noteLoad(at: now)
        return true
    }

    /// Runs `work` once the loop has looked at its sockets and timers, and what waited before it has had its turn.
    ///
    /// - Parameter givingWay: false for work that short requests need; see ``Precedence``.
    func afterOthers(givingWay: Bool = true, _ work: @escaping () -> Void) {
        waiting.append((givingWay, work))
        schedule()
    }

    /// Has shares wait for a request, if that is short and the loop is loaded.
    ///
    /// - Returns: what is to be called instead of `completion`.
    @inline(__always)
    func givePrecedence(
        to request: GroupRequest, in group: GroupID, _ completion: @escaping (Result<GroupReply, GroupFailure>) -> Void
    ) -> (Result<GroupReply, GroupFailure>) -> Void {
        guard precedence.isLoaded, group != .meta, request.isShort else { return completion }
        guard let ticket = precedence.begin(in: request.collection, at: LoopClock.monotonicNanoseconds) else {
            // It may have turned out to be one of a crowd.
            if precedence.isWaiting { schedule() }
            return completion
        }
        return { [self] result in
            precedence.end(ticket)
            completion(result)
            if precedence.isWaiting { schedule() }
        }
    }

    /// Whether a share that is about to begin has to wait for a short request. The loop counts as loaded from now on.
    func mustGiveWay() -> Bool {
        let now = LoopClock.monotonicNanoseconds
        precedence.noteLoad(at: now)
        return precedence.wait(at: now) != nil
    }

    /// The same for all that waits. The loop comes back to it when the request ends, or has had its time.
    private func givesWay() -> Bool {
        let now = LoopClock.monotonicNanoseconds
        if herdWatch.hasHerd(at: now) { precedence.noteLoad(at: now) }
        let wait = waiting.contains(where: \.givesWay) ? precedence.wait(at: now) : nil
        precedence.setWaiting(wait != nil, at: now)
        precedenceTimer.take()?.cancel()
        guard let wait else { return false }
        precedenceTimer = eventLoop.assumeIsolated().scheduleTask(in: .nanoseconds(Int64(wait))) { self.schedule() }
        return true
    }

    /// Runs `work` once the calling loop has looked at its sockets, however much else waits. It is for the next piece
    /// of a long frame, which has heartbeats behind it.
    ///
    /// Timers of their own would not do: while one connection writes its piece, that of another becomes due.
    static func inNextTurn(of eventLoop: any EventLoop, _ work: @escaping () -> Void) {
        guard let turns = unsafe ofThread.currentValue else {
            eventLoop.assumeIsolated().scheduleTask(in: .microseconds(20), work)
            return
        }
        turns.forNextTurn.append(work)
        turns.schedule()
    }

    /// Runs `work` when the calling loop may send the next piece of a long answer; see ``PiecePace``.
    static func paceAnswer(of readyAt: UInt64, _ work: @escaping () -> Void) {
        guard let turns = unsafe ofThread.currentValue else { return work() }
        let pause = turns.piecePace.pause(forAnswerOf: readyAt, now: LoopClock.monotonicNanoseconds)
        guard pause > 0 else { return work() }
        turns.eventLoop.assumeIsolated().scheduleTask(in: .nanoseconds(Int64(pause)), work)
    }

    /// Every request comes here, so the beginning of the turn stands in for the time.
    func noteShortAnswer() { piecePace.noteShortAnswer(at: began != 0 ? began : LoopClock.monotonicNanoseconds) }

    static func noteShortAnswerHere() { unsafe ofThread.currentValue?.noteShortAnswer() }

    /// Notes that a client of the calling loop comes or goes.
    static func noteConnectionHere() { here?.herdWatch.rush.noteConnection(at: LoopClock.monotonicNanoseconds) }

    /// Runs a step of accepting, of a handshake or of a closing on the calling loop: at once, unless the turn is over
    /// or there is a rush.
    ///
    /// - Parameter isUrgent: whether it goes ahead of the steps that wait.
    static func admit(isUrgent: Bool, _ step: @escaping () -> Void) {
        let now = LoopClock.monotonicNanoseconds
        guard let turns = here, turns.isObserved,
            turns.isOver(now: now) || !turns.newcomers.isEmpty || turns.herdWatch.rush.hasRush(at: now)
        else { return step() }
        if turns.newcomers.isEmpty { turns.afterOthers(turns.admitSome) }
        if isUrgent { turns.newcomers.prepend(step) } else { turns.newcomers.append(step) }
    }

    /// They have a share of their own, as the backlog has.
    private func admitSome() {
        let now = LoopClock.monotonicNanoseconds
        let end = now + share(at: now)
        while let step = newcomers.popFirst() {
            step()
            if LoopClock.monotonicNanoseconds > end { break }
        }
        if !newcomers.isEmpty { afterOthers(admitSome) }
    }

    /// Whether the next step of a request belongs in the backlog: the turn is overdue, or others of its kind are there.
    /// The latter keeps turns short while a herd is worked off.
    func mustPutOff(in lane: @autoclosure () -> Lane) -> Bool {
        guard backlog.count < Self.backlogMax else { return false }
        if !backlog.isEmpty, case let lane = lane(), lane.isOfOneKind, backlog.hasLane(lane) { return true }
        let now = LoopClock.monotonicNanoseconds
        // A step that has waited is not sent back to the end for what it leads to, unless that is much.
        return backlogEnd.map { now > $0 + share(at: now) } ?? isOverdue(now: now)
    }

    /// Runs a step of a request in a later turn, behind those of its lane.
    func putOff(in lane: Lane, _ step: @escaping () -> Void) {
        if backlog.isEmpty, backlogEnd == nil { afterOthers(workOffBacklog) }
        backlog.append(step, to: lane)
    }

    /// Runs a step of a request on the calling loop: at once, unless it belongs in the backlog.
    static func runOrPutOff(in lane: @autoclosure () -> Lane, _ step: @escaping () -> Void) {
        guard let turns = unsafe ofThread.currentValue, turns.mustPutOff(in: lane()) else { return step() }
        turns.putOff(in: lane(), step)
    }

    /// The backlog has a share of its own, or new requests would leave it one step a turn.
    private func workOffBacklog() {
        var now = LoopClock.monotonicNanoseconds
        let end = now + share(at: now)
        backlogEnd = end
        for _ in 0..<backlog.count {
            backlog.popNext(now: now)?()
            let began = exchange(&now, with: LoopClock.monotonicNanoseconds)
            herdWatch.noteStep(from: began, to: now, waiting: backlog.count)
            if now > end { break }
        }
        backlogEnd = nil
        if !backlog.isEmpty { afterOthers(workOffBacklog) }
    }

    /// Sees to it that the loop comes back to what waits: a timer that is not due yet has it look at its sockets first,
    /// and not sleep there.
    private func schedule(after delay: TimeAmount? = nil) {
        guard !isScheduled else { return }
        isScheduled = true
        let delay = delay ?? firstDelay
        let bound = NIOLoopBound((self, number), eventLoop: eventLoop)
        eventLoop.scheduleTask(in: delay) {
            let (turns, number) = bound.value
            turns.isScheduled = false
            guard turns.isObserved, turns.number == number else { return turns.goOn() }
            // It was due within the same turn. On a slow machine the same delay would be so again and again.
            turns.schedule(after: min(delay * 2, Self.delayMax))
        }
    }

    /// With a backlog or a herd the loop first finishes what its sockets have brought, and then offers its processor:
    /// it never sleeps now, and the log's thread would wait for the kernel's next tick.
    private func goOn(behind tasks: Int = tasksOfRequest) {
        if !backlog.isEmpty || precedence.isWaiting || herdWatch.hasHerd(at: LoopClock.monotonicNanoseconds) {
            isScheduled = true
            if tasks > 0 { return eventLoop.assumeIsolated().execute { self.goOn(behind: tasks - 1) } }
            sched_yield()
        }
        isScheduled = false
        let first = forNextTurn
        forNextTurn = []
        for work in first { work() }
        let pauseBegan = sharesEnded.take()
        if givesWay() {
            let needed = waiting.filter { !$0.givesWay }
            waiting.removeAll { !$0.givesWay }
            for (_, work) in needed { work() }
            return
        }
        runShares(afterPauseFrom: pauseBegan)
    }

    private func runShares(afterPauseFrom pauseBegan: UInt64?) {
        var now = LoopClock.monotonicNanoseconds
        if let pauseBegan { overload.notePause(from: pauseBegan, to: now) }
        extendedUntil = now &+ overload.share(at: now)
        var count = waiting.count
        while count > 0, let (_, work) = waiting.popFirst() {
            count -= 1
            work()
            now = LoopClock.monotonicNanoseconds
            if isOver(now: now) { break }
        }
        guard !waiting.isEmpty else { return }
        sharesEnded = now
        schedule()
    }

    /// The loop is about to look at its sockets.
    ///
    /// - Parameter taskNanoseconds: how long it ran tasks before.
    private func end(taskNanoseconds: UInt64) {
        defer {
            isObserved = true
            number &+= 1
        }
        let now = LoopClock.monotonicNanoseconds
        let held = max(began == 0 ? 0 : now &- began, taskNanoseconds)
        began = 0
        pressure.endTurn(now: now)
        LowPriority.noteTurn()
        // The first turn began before anybody watched.
        guard isObserved else { return processorTime.renew(now: now) }
        histogram.add(held)
        if held > longNanoseconds { onLongTurn(held, processorTime.worked(atLeastOf: held, now: now)) }
        processorTime.renew(now: now)
    }

    /// Tells the turns of loops when they end.
    final class Observer: NIOEventLoopMetricsDelegate {
        private let loops = Mutex<[(id: ObjectIdentifier, end: @Sendable (UInt64) -> Void)]>([])

        func observe(_ turns: LoopTurns, of eventLoop: any EventLoop) {
            let bound = NIOLoopBound(turns, eventLoop: eventLoop)
            unsafe LoopTurns.ofThread.currentValue = turns
            let id = ObjectIdentifier(eventLoop)
            loops.withLock { $0.append((id, { bound.value.end(taskNanoseconds: $0) })) }
        }

        func processedTick(info: NIOEventLoopTickInfo) {
            let end = loops.withLock { loops in loops.first { $0.id == info.eventLoopID }?.end }
            end?(UInt64(max(0, (info.endTime - info.startTime).nanoseconds)))
        }
    }
}
