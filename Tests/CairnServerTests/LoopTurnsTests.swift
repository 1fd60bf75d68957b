import Glibc
import NIOCore
import NIOPosix
import Testing

@testable import CairnServer

/// An event loop whose work is cut.
@Suite struct LoopTurnsTests {
    @Test func timersAndOtherWorkHaveTheirTurnBetweenTwoShares() async throws {
        let observer = LoopTurns.Observer()
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1, metricsDelegate: observer)
        let eventLoop = group.next()
        let order: [String] = try await eventLoop.flatSubmit {
            let turns = LoopTurns(eventLoop: eventLoop, histogram: HoldHistogram())
            observer.observe(turns, of: eventLoop)
            let done = eventLoop.makePromise(of: [String].self)
            var order: [String] = []
            let log = NIOLoopBoundBox(order, eventLoop: eventLoop)
            order = []
            func share(_ number: Int) {
                log.value.append("share \(number)")
                guard number < 6 else { return done.succeed(log.value) }
                // Due at once, so that it goes off wherever there is a look at timers.
                eventLoop.scheduleTask(in: .nanoseconds(0)) { log.value.append("timer \(number)") }
                turns.afterOthers { share(number + 1) }
            }
            share(1)
            return done.futureResult
        }.get()
        #expect(order.filter { $0.hasPrefix("share") } == (1...6).map { "share \($0)" })
        for number in 1...4 {
            let (timer, later) = (order.firstIndex(of: "timer \(number)"), order.firstIndex(of: "share \(number + 2)"))
            #expect(timer != nil && timer! < later!, "\(order)")
        }
        try await group.shutdownGracefully()
    }

    @Test func F08_stepsThatAreDueTogetherAreSpreadOverTurnsAndOneOfAnotherKindOvertakesThem() async throws {
        let observer = LoopTurns.Observer()
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1, metricsDelegate: observer)
        let eventLoop = group.next()
        let (herd, newcomer) = (200, -1)
        let steps: [(name: Int, turn: UInt64)] = try await eventLoop.flatSubmit {
            let turns = LoopTurns(eventLoop: eventLoop, histogram: HoldHistogram())
            observer.observe(turns, of: eventLoop)
            let done = eventLoop.makePromise(of: [(name: Int, turn: UInt64)].self)
            var log: [(name: Int, turn: UInt64)] = []
            var isKnown = false
            func work(_ name: Int) {
                isKnown = isKnown || turns.herdWatch.hasHerd(at: LoopClock.monotonicNanoseconds)
                if isKnown, log.count < 120 {
                    // A busy machine may stall between two turns for so long that the herd would be forgotten.
                    LoopTurns.inNextTurn(of: eventLoop) {
                        turns.overload = Overload()
                        turns.herdWatch.noteStep(from: 0, to: .max / 2, waiting: herd)
                    }
                }
                let end = NIODeadline.now() + .milliseconds(1)
                while NIODeadline.now() < end {}
                log.append((name, turns.number))
                if log.count > herd { done.succeed(log) }
            }
            func begin() {
                guard turns.number > 0 else { return turns.afterOthers(begin) }
                let lanes = [false, true].map { Lane.command("find", database: "d", collection: "c", isByID: $0) }
                for name in 0..<herd - 1 { LoopTurns.runOrPutOff(in: lanes[0]) { work(name) } }
                LoopTurns.runOrPutOff(in: lanes[1]) { work(newcomer) }
                turns.afterOthers { LoopTurns.runOrPutOff(in: lanes[0]) { work(herd - 1) } }
            }
            begin()
            return done.futureResult
        }.get()
        #expect(steps.map(\.name).filter { $0 != newcomer } == Array(0..<herd))
        #expect(steps.prefix(25).contains { $0.name == newcomer })
        #expect(Dictionary(grouping: steps, by: \.turn).values.allSatisfy { $0.count <= 20 })
        // Once they are known as a herd, each has a turn of its own.
        #expect(Set(steps[40..<120].map(\.turn)).count == 80)
        try await group.shutdownGracefully()
    }

    @Test(arguments: [(1_000, 10, true), (1_000, 4, false), (10, 500, true), (10, 30, false)] as [(UInt64, Int, Bool)])
    func F08_aHerdIsManyStepsThatTogetherTakeMilliseconds(microseconds: UInt64, waiting: Int, isHerd: Bool) {
        var (watch, now) = (HerdWatch(), UInt64(0))
        for step in 1...200 {
            // Now and then the loop loses its processor.
            let began = now
            now += step % 50 == 0 ? 20_000_000 : microseconds * 1_000
            watch.noteStep(from: began, to: now, waiting: waiting)
        }
        #expect(watch.hasHerd(at: now) == isHerd)
        #expect(!watch.hasHerd(at: now + HerdWatch.memoryNanoseconds))
    }

    /// A share of the usual length has room for a few steps, so that the herd would take hundreds of turns.
    @Test(arguments: [true, false])
    func F08_aHerdIsWorkedOffThoughTheLoopLosesItsProcessorInEachTurn(isInBacklog: Bool) async throws {
        let observer = LoopTurns.Observer()
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1, metricsDelegate: observer)
        let eventLoop = group.next()
        let taken: UInt64 = try await eventLoop.flatSubmit {
            let clock = LoopClock(eventLoop: eventLoop)
            observer.observe(clock.turns, of: eventLoop)
            let done = eventLoop.makePromise(of: UInt64.self)
            var left = 1_500
            func step() {
                let end = NIODeadline.now() + .microseconds(100)
                while NIODeadline.now() < end {}
                left -= 1
                if left == 0 { done.succeed(clock.turns.number) }
            }
            func loseProcessor() {
                LoopTurns.beginHere()
                usleep(20_000)
                if left > 0 { LoopTurns.inNextTurn(of: eventLoop, loseProcessor) }
            }
            loseProcessor()
            if isInBacklog {
                for _ in 0..<left { clock.turns.putOff(in: .tasks, step) }
            } else {
                clock.forEachInTurns(Array(0..<left)) { _ in step() }
            }
            return done.futureResult
        }.get()
        #expect(taken < 250)
        try await group.shutdownGracefully()
    }

    @Test(arguments: [(1, 0), (10, 4), (500, 12)] as [(UInt64, UInt64)])
    func F08_sharesGrowWithLastingPausesBetweenThem(pauseMilliseconds: UInt64, shareMilliseconds: UInt64) {
        var (overload, now) = (Overload(), UInt64(0))
        for turn in 1...100 {
            // The last one is a stall.
            let began = now
            now += turn == 100 ? 500_000_000 : pauseMilliseconds * 1_000_000
            overload.notePause(from: began, to: now)
        }
        #expect(overload.share(at: now) / 1_000_000 == shareMilliseconds)
        now += 2 * Overload.memoryNanoseconds
        #expect(overload.share(at: now) == 0)
        overload.notePause(from: now, to: now + 1_000_000)
        #expect(overload.share(at: now + 1_000_000) == 0)
    }

    @Test func F08_aHerdsShareComesBehindTheTasksOfARequest() async throws {
        let eventLoop = MultiThreadedEventLoopGroup.singleton.next()
        let tasksBefore: Int = try await eventLoop.flatSubmit {
            let turns = LoopTurns(eventLoop: eventLoop, histogram: HoldHistogram())
            turns.firstDelay = .zero
            turns.herdWatch.noteStep(from: 0, to: .max / 2, waiting: 1_000)
            let done = eventLoop.makePromise(of: Int.self)
            var tasks = 0
            func step() {
                tasks += 1
                if tasks < 5 { eventLoop.assumeIsolated().execute(step) }
            }
            turns.afterOthers { done.succeed(tasks) }
            step()
            return done.futureResult
        }.get()
        #expect(tasksBefore == 5)
    }

    @Test func F08_eachChainHasAShortShareWithinThatOfTheTurn() {
        let turns = LoopTurns(eventLoop: MultiThreadedEventLoopGroup.singleton.next(), histogram: HoldHistogram())
        var chains = [LoopTurns.Chain](repeating: .init(), count: 3)
        let steps: [(chain: Int, microseconds: UInt64)] = [(0, 1), (0, 200), (0, 300), (1, 400), (2, 4_000)]
        let areOver = steps.map { turns.isOver(for: &chains[$0.chain], now: $0.microseconds * 1_000) }
        #expect(areOver == [false, false, true, false, true])
    }

    @Test func whatOneShareLeavesWaitsBehindTheSharesOfOthers() async throws {
        let observer = LoopTurns.Observer()
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1, metricsDelegate: observer)
        let eventLoop = group.next()
        let order: [Int] = try await eventLoop.flatSubmit {
            let turns = LoopTurns(eventLoop: eventLoop, histogram: HoldHistogram())
            observer.observe(turns, of: eventLoop)
            let done = eventLoop.makePromise(of: [Int].self)
            let log = NIOLoopBoundBox([Int](), eventLoop: eventLoop)
            for name in 1...3 {
                turns.afterOthers {
                    log.value.append(name)
                    turns.afterOthers {
                        log.value.append(name)
                        if log.value.count == 6 { done.succeed(log.value) }
                    }
                }
            }
            return done.futureResult
        }.get()
        #expect(order == [1, 2, 3, 1, 2, 3])
        try await group.shutdownGracefully()
    }

    @Test func whatAPeersFrameSetsOffCountsForTheTurn() async throws {
        let observer = LoopTurns.Observer()
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1, metricsDelegate: observer)
        let eventLoop = group.next()
        let turns = try await eventLoop.submit {
            let turns = LoopTurns(eventLoop: eventLoop, histogram: HoldHistogram())
            observer.observe(turns, of: eventLoop)
            return NIOLoopBound(turns, eventLoop: eventLoop)
        }.get()
        let wasOver = eventLoop.makePromise(of: Bool.self)
        let listener = try await ServerBootstrap(group: group).childChannelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                let handler = LinkFrameHandler(
                    onFrame: { _, _ in
                        let later = LoopClock.monotonicNanoseconds + 2 * LoopTurns.nanosecondsMax
                        wasOver.succeed(turns.value.isOver(now: later))
                    }, onClose: { _ in })
                try channel.pipeline.syncOperations.addHandler(handler)
            }
        }.bind(host: "127.0.0.1", port: 0).get()
        let peer = try await ClientBootstrap(group: group).connect(to: #require(listener.localAddress)).get()
        try await peer.writeAndFlush(LinkFrame.buffer(kind: .ping, payload: [])).get()
        #expect(try await wasOver.futureResult.get())
        try await group.shutdownGracefully()
    }

    /// The numbers of the turns in which each of two senders wrote its pieces.
    private func turnsOfPieces(firstDelay: TimeAmount) async throws -> [[UInt64]] {
        let observer = LoopTurns.Observer()
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1, metricsDelegate: observer)
        let eventLoop = group.next()
        let found: [[UInt64]] = try await eventLoop.flatSubmit {
            let turns = LoopTurns(eventLoop: eventLoop, histogram: HoldHistogram())
            turns.firstDelay = firstDelay
            observer.observe(turns, of: eventLoop)
            let done = eventLoop.makePromise(of: [[UInt64]].self)
            var numbers: [[UInt64]] = [[], []]
            func piece(of sender: Int) {
                // Longer than the delay, as a real one.
                let until = NIODeadline.now() + .microseconds(200)
                while NIODeadline.now() < until {}
                numbers[sender].append(turns.number)
                if numbers[sender].count < 10 {
                    LoopTurns.inNextTurn(of: eventLoop) { piece(of: sender) }
                } else if numbers.allSatisfy({ $0.count == 10 }) {
                    done.succeed(numbers)
                }
            }
            // The first turn is not watched.
            func begin() {
                guard turns.number == 0 else { return (0..<2).forEach(piece) }
                eventLoop.assumeIsolated().scheduleTask(in: .milliseconds(1), begin)
            }
            begin()
            return done.futureResult
        }.get()
        try await group.shutdownGracefully()
        return found
    }

    /// A delay of a nanosecond is over before the timer is set, as the usual one is on a slow machine.
    @Test(arguments: [TimeAmount.microseconds(20), .nanoseconds(1)])
    func F02_theLoopLooksAtItsSocketsBetweenTwoPiecesOfOneSender(firstDelay: TimeAmount) async throws {
        for numbers in try await turnsOfPieces(firstDelay: firstDelay) {
            #expect(Set(numbers).count == 10, "\(numbers)")
        }
    }

    @Test func aHistogramCountsUpToEachBound() {
        let histogram = HoldHistogram()
        for nanoseconds in [1_000, 64_000, 65_000, 5_000_000_000] as [UInt64] { histogram.add(nanoseconds) }
        let (cumulative, seconds) = histogram.reading
        #expect(HoldHistogram.bounds.first == 0.000_064 && cumulative.count == HoldHistogram.bounds.count + 1)
        #expect(cumulative.first == 2 && cumulative[1] == 3 && cumulative.last == 4)
        #expect(seconds > 5 && seconds < 5.001)
    }

    @Test func timeInWhichTheThreadRestedDoesNotCountAsWork() {
        var time = LoopProcessorTime()
        time.renew(now: 1_000_000_000)
        // Next to no processor time has passed since, so that all of a second was rest.
        #expect(time.worked(atLeastOf: 900_000_000, now: 2_000_000_000) < 100_000_000)
    }
}
