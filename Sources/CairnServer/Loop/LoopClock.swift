import CairnSharding
import Glibc
import NIOCore
import Synchronization

/// The clocks of a node, read afresh each time, and the timers of one event loop.
final class LoopClock: RouterClock {
    private let eventLoop: any EventLoop
    /// Runs after each timer, so that what the timer started gets under way.
    var afterWork: () -> Void = {}
    private var idleCores = IdleCores()
    /// For how long other threads worked for this loop since it last looked for idle processors, in nanoseconds.
    private var taken: UInt64 = 0
    let turns: LoopTurns
    /// The piece of work that took longest in the last turn in which any took long.
    private var noted: (turn: UInt64, nanoseconds: UInt64, what: String)?
    /// Work that takes longer is named should its turn be long.
    private static let notedNanoseconds: UInt64 = 20_000_000

    init(eventLoop: any EventLoop, turns histogram: HoldHistogram = HoldHistogram()) {
        self.eventLoop = eventLoop
        turns = LoopTurns(eventLoop: eventLoop, histogram: histogram)
    }

    var nanoseconds: UInt64 { Self.monotonicNanoseconds }

    var wallMilliseconds: Int64 { Self.wallMilliseconds }

    /// The time that is trusted, less the monotonic clock; 0 in a process that has no ``NodeClock``.
    private static let trustedBase = Atomic<Int64>(0)

    /// Milliseconds since 1970: by the system's wall clock, unless that has left the trusted time.
    static var wallMilliseconds: Int64 {
        let (system, base) = (systemMilliseconds, trustedBase.load(ordering: .relaxed))
        let trusted = base + monotonicMilliseconds
        return base == 0 || abs(system - trusted) <= ClockOffsets.toleranceMilliseconds ? system : trusted
    }

    /// Trusts the time that is so many milliseconds ahead of the system's wall clock now.
    static func trust(offset: Int64) {
        trustedBase.store(systemMilliseconds + offset - monotonicMilliseconds, ordering: .relaxed)
    }

    static var monotonicMilliseconds: Int64 { Int64(monotonicNanoseconds / 1_000_000) }

    /// Milliseconds since 1970 by the system's wall clock, right or wrong.
    static var systemMilliseconds: Int64 {
        var time = timespec()
        // Safety: `time` lives through the call, which fills it.
        unsafe clock_gettime(CLOCK_REALTIME, &time)
        return Int64(time.tv_sec) * 1_000 + Int64(time.tv_nsec) / 1_000_000
    }

    /// Nanoseconds since some moment in the past. A process that was stopped sees the time that passed meanwhile, and
    /// so does one whose whole machine was suspended or saved: others have elected a leader by then, and no lease may
    /// outlast that.
    static var monotonicNanoseconds: UInt64 {
        var time = timespec()
        // Safety: `time` lives through the call, which fills it. CLOCK_MONOTONIC would stand still while the machine
        // does.
        unsafe clock_gettime(CLOCK_BOOTTIME, &time)
        return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
    }

    /// Takes in that the loop is about to carry out a read.
    ///
    /// - Returns: whether another thread had better do it: the loop is under pressure, and there is a processor for
    ///   that thread.
    func beginRead() -> Bool {
        turns.pressure.beginRead(now: nanoseconds)
        return turns.pressure.isHigh && idleCores.areThere
    }

    /// Takes in that another thread does it.
    func handOver() { turns.pressure.handOver() }

    /// Takes in how long other threads worked on reads that they had taken over.
    func noteTaken(_ nanoseconds: UInt64) { taken &+= nanoseconds }

    /// To be called every second.
    ///
    /// - Returns: whether there are any.
    func lookForIdleCores() -> Bool {
        idleCores.look(besides: taken)
        taken = 0
        return idleCores.areThere
    }

    var isTurnOver: Bool { turns.isOver(now: nanoseconds) }

    func share(at now: UInt64) -> UInt64 { turns.share(at: now) }

    func hasHerd(at now: UInt64) -> Bool { turns.herdWatch.hasHerd(at: now) }

    func noteStep(since began: UInt64, waiting: Int) {
        turns.herdWatch.noteStep(from: began, to: nanoseconds, waiting: waiting)
    }

    func afterOthers(_ work: @escaping () -> Void) {
        turns.afterOthers { [self] in
            work()
            afterWork()
        }
    }

    func mustGiveWay() -> Bool { turns.mustGiveWay() }

    func runOrPutOff(_ step: @escaping () -> Void) {
        guard turns.mustPutOff(in: .results) else { return step() }
        turns.putOff(in: .results) { [self] in
            step()
            afterWork()
        }
    }

    func note(work took: UInt64, _ what: () -> String) {
        guard took > Self.notedNanoseconds, took > longest?.nanoseconds ?? 0 else { return }
        noted = (turns.number, took, what())
    }

    /// The piece of work that took longest in this turn, if any took long.
    var longest: (nanoseconds: UInt64, what: String)? {
        noted.flatMap { $0.turn == turns.number ? ($0.nanoseconds, $0.what) : nil }
    }

    func schedule(afterNanoseconds delay: UInt64, _ work: @escaping () -> Void) {
        // Bound to the loop it came from and runs on: the box makes that a checked fact.
        let bound = NIOLoopBound((self, work), eventLoop: eventLoop)
        eventLoop.scheduleTask(in: .nanoseconds(Int64(clamping: delay))) {
            bound.value.1()
            bound.value.0.afterWork()
        }
    }
}
