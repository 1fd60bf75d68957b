import CairnSharding
import NIOCore
import NIOPosix
import Synchronization

/// The node's reader threads as one event loop sees them.
final class LoopReaderPool: ReaderPool {
    private let threads: NIOThreadPool
    /// For what takes long; those of `threads` where there are none.
    private let longThreads: NIOThreadPool
    /// For single documents, likewise.
    private let lookupThreads: NIOThreadPool
    /// These three are those of `longThreads` where there are none.
    private let longWriteThreads: NIOThreadPool
    private let largeWriteThreads: NIOThreadPool
    private let boundedWorkThreads: NIOThreadPool
    private let parsingRoom: ParsingRoom
    private let parsingRoomOfWrites: ParsingRoom
    private let eventLoop: any EventLoop
    private let clock: LoopClock
    private let relay = LoopRelay.shared
    private let finished = FinishedReads()
    /// Short reads that the threads have not answered yet.
    private var underWay = 0
    private var isConcluding = false
    /// One at a time is what a loop that is busy itself has others do. With more, the threads would take turns, and the
    /// loop would have nothing to do.
    private static let underWayMax = 1

    init(
        threads: NIOThreadPool, longThreads: NIOThreadPool, lookupThreads: NIOThreadPool? = nil,
        longWriteThreads: NIOThreadPool? = nil, largeWriteThreads: NIOThreadPool? = nil,
        boundedWorkThreads: NIOThreadPool? = nil, parsingRoom: ParsingRoom, parsingRoomOfWrites: ParsingRoom? = nil,
        eventLoop: any EventLoop, clock: LoopClock
    ) {
        self.threads = threads
        self.longThreads = longThreads
        self.lookupThreads = lookupThreads ?? threads
        self.longWriteThreads = longWriteThreads ?? longThreads
        self.largeWriteThreads = largeWriteThreads ?? longThreads
        self.boundedWorkThreads = boundedWorkThreads ?? longThreads
        self.parsingRoom = parsingRoom
        self.parsingRoomOfWrites = parsingRoomOfWrites ?? parsingRoom
        self.eventLoop = eventLoop
        self.clock = clock
    }

    func takesOver() -> Bool {
        // A loop that is busy comes to its tasks late, and the threads would have nothing to do meanwhile.
        concludeFinished()
        guard clock.beginRead(), underWay < Self.underWayMax else { return false }
        clock.handOver()
        return true
    }

    func run<Outcome: Sendable>(
        _ work: @escaping @Sendable () -> Outcome, then completion: @escaping (Outcome) -> Void
    ) {
        run({ LowPriority.shortQuery.run(work) }, on: threads, then: completion)
    }

    func runLookup<Outcome: Sendable>(
        _ work: @escaping @Sendable () -> Outcome, then completion: @escaping (Outcome) -> Void
    ) {
        run(work, on: lookupThreads, then: completion)
    }

    private func run<Outcome: Sendable>(
        _ work: @escaping @Sendable () -> Outcome, on threads: NIOThreadPool,
        then completion: @escaping (Outcome) -> Void
    ) {
        underWay += 1
        // Bound to the loop it came from and runs on: the box makes that a checked fact.
        let bound = NIOLoopBound((self, completion), eventLoop: eventLoop)
        threads.submit { [eventLoop, finished] state in
            // The pool ends with the node, after its connections.
            guard state == .active else { return }
            let began = LoopClock.monotonicNanoseconds
            let outcome = work()
            let took = LoopClock.monotonicNanoseconds &- began
            let isFirst = finished.add {
                let (pool, completion) = bound.value
                pool.underWay -= 1
                pool.clock.noteTaken(took)
                completion(outcome)
            }
            if isFirst { eventLoop.execute { bound.value.0.concludeFinished() } }
        }
    }

    /// Gives out what the threads have found.
    private func concludeFinished() {
        // What is given out may ask for more, which is not to go deeper and deeper.
        guard !isConcluding else { return }
        let conclusions = finished.takeAll()
        guard !conclusions.isEmpty else { return }
        isConcluding = true
        for conclude in conclusions { clock.runOrPutOff(conclude) }
        isConcluding = false
        // What they started gets under way.
        clock.afterWork()
    }

    func runLong<Outcome: Sendable>(
        _ work: @escaping @Sendable () -> Outcome, then completion: @escaping (Outcome) -> Void
    ) {
        runYielding(work, on: longThreads, then: completion)
    }

    func runLong<Outcome: Sendable>(
        parsing byteCount: Int, _ work: @escaping @Sendable () -> Outcome, then completion: @escaping (Outcome) -> Void
    ) {
        runYielding(work, parsing: byteCount, on: longThreads, then: completion)
    }

    func runLongWrite<Outcome: Sendable>(
        parsing byteCount: Int, _ work: @escaping @Sendable () -> Outcome, then completion: @escaping (Outcome) -> Void
    ) {
        runYielding(work, parsing: byteCount, in: parsingRoomOfWrites, on: longWriteThreads, then: completion)
    }

    func runLargeWrite<Outcome: Sendable>(
        _ work: @escaping @Sendable () -> Outcome, then completion: @escaping (Outcome) -> Void
    ) {
        runYielding(work, on: largeWriteThreads, then: completion)
    }

    func runBounded<Outcome: Sendable>(
        _ work: @escaping @Sendable () -> Outcome, then completion: @escaping (Outcome) -> Void
    ) {
        runYielding(work, on: boundedWorkThreads, then: completion)
    }

    private func runYielding<Outcome: Sendable>(
        _ work: @escaping @Sendable () -> Outcome, parsing byteCount: Int = 0, in room: ParsingRoom? = nil,
        on threads: NIOThreadPool, then completion: @escaping (Outcome) -> Void
    ) {
        let bound = NIOLoopBound((completion, clock), eventLoop: eventLoop)
        (room ?? parsingRoom).admit(byteCount) { [eventLoop, relay] release in
            threads.submit { state in
                guard state == .active else { return }
                let outcome = LowPriority.longWork.run(work)
                release()
                relay.execute(on: eventLoop) {
                    bound.value.1.runOrPutOff { bound.value.0(outcome) }
                    bound.value.1.afterWork()
                }
            }
        }
    }

    var monotonicClock: @Sendable () -> UInt64 { { LoopClock.monotonicNanoseconds } }
}

/// What threads have done for a loop that has not heard of it yet.
private final class FinishedReads: Sendable {
    private let conclusions = Mutex<[@Sendable () -> Void]>([])

    /// - Returns: whether there was nothing before, so that the loop has to be told.
    func add(_ conclusion: @escaping @Sendable () -> Void) -> Bool {
        conclusions.withLock {
            $0.append(conclusion)
            return $0.count == 1
        }
    }

    func takeAll() -> [@Sendable () -> Void] {
        conclusions.withLock { waiting in
            defer { waiting = [] }
            return waiting
        }
    }
}
