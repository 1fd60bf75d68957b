import Glibc
import NIOCore
import NIOPosix
import Testing

@testable import CairnScheduling

/// An event loop whose work is cut.
@Suite struct LoopSchedulerTests {
    @Test func timersAndOtherWorkHaveTheirTurnBetweenTwoShares() async throws {
        let observer = LoopScheduler.Observer()
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1, metricsDelegate: observer)
        let eventLoop = group.next()
        let order: [String] = try await eventLoop.flatSubmit {
            let scheduler = LoopScheduler(eventLoop: eventLoop)
            observer.observe(scheduler)
            let done = eventLoop.makePromise(of: [String].self)
            var order: [String] = []
            let log = NIOLoopBoundBox(order, eventLoop: eventLoop)
            order = []
            func share(_ number: Int) {
                log.value.append("share \(number)")
                guard number < 6 else { return done.succeed(log.value) }
                // Due at once, so that it goes off wherever there is a look at timers.
                eventLoop.scheduleTask(in: .nanoseconds(0)) { log.value.append("timer \(number)") }
                scheduler.yield { share(number + 1) }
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
        let observer = LoopScheduler.Observer()
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1, metricsDelegate: observer)
        let eventLoop = group.next()
        let (herd, newcomer) = (200, -1)
        let steps: [(name: Int, turn: UInt64)] = try await eventLoop.flatSubmit {
            let scheduler = LoopScheduler(eventLoop: eventLoop)
            observer.observe(scheduler)
            let done = eventLoop.makePromise(of: [(name: Int, turn: UInt64)].self)
            var log: [(name: Int, turn: UInt64)] = []
            func work(_ name: Int) {
                let end = NIODeadline.now() + .milliseconds(1)
                while NIODeadline.now() < end {}
                log.append((name, scheduler.iteration))
                if log.count > herd { done.succeed(log) }
            }
            func begin() {
                guard scheduler.iteration > 0 else { return scheduler.yield(begin) }
                let lanes = [false, true].map { Lane.requests($0 ? 1 : 0) }
                for name in 0..<herd - 1 { LoopScheduler.runOrDefer(in: lanes[0]) { work(name) } }
                LoopScheduler.runOrDefer(in: lanes[1]) { work(newcomer) }
                scheduler.yield { LoopScheduler.runOrDefer(in: lanes[0]) { work(herd - 1) } }
            }
            begin()
            return done.futureResult
        }.get()
        #expect(steps.map(\.name).filter { $0 != newcomer } == Array(0..<herd))
        #expect(steps.prefix(25).contains { $0.name == newcomer })
        #expect(Dictionary(grouping: steps, by: \.turn).values.allSatisfy { $0.count <= 20 })
        try await group.shutdownGracefully()
    }

    /// A share of the usual length has room for a few steps, so that the herd would take hundreds of scheduler.
    @Test(arguments: [true, false])
    func F08_aHerdIsWorkedOffThoughTheLoopLosesItsProcessorInEachTurn(isInBacklog: Bool) async throws {
        let observer = LoopScheduler.Observer()
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1, metricsDelegate: observer)
        let eventLoop = group.next()
        let taken: UInt64 = try await eventLoop.flatSubmit {
            let scheduler = LoopScheduler(eventLoop: eventLoop)
            observer.observe(scheduler)
            let done = eventLoop.makePromise(of: UInt64.self)
            var left = 1_500
            func step() {
                let end = NIODeadline.now() + .microseconds(100)
                while NIODeadline.now() < end {}
                left -= 1
                if left == 0 { done.succeed(scheduler.iteration) }
            }
            func loseProcessor() {
                LoopScheduler.current?.beginWork()
                usleep(20_000)
                if left > 0 { LoopScheduler.yieldOnce(on: eventLoop, loseProcessor) }
            }
            loseProcessor()
            if isInBacklog {
                for _ in 0..<left { scheduler.deferStep(in: .tasks, step) }
            } else {
                func goOn() {
                    repeat { step() } while left > 0 && !scheduler.isSliceSpent()
                    if left > 0 { scheduler.yield(goOn) }
                }
                goOn()
            }
            return done.futureResult
        }.get()
        #expect(taken < 250)
        try await group.shutdownGracefully()
    }

    @Test func whatOneShareLeavesWaitsBehindTheSharesOfOthers() async throws {
        let observer = LoopScheduler.Observer()
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1, metricsDelegate: observer)
        let eventLoop = group.next()
        let order: [Int] = try await eventLoop.flatSubmit {
            let scheduler = LoopScheduler(eventLoop: eventLoop)
            observer.observe(scheduler)
            let done = eventLoop.makePromise(of: [Int].self)
            let log = NIOLoopBoundBox([Int](), eventLoop: eventLoop)
            for name in 1...3 {
                scheduler.yield {
                    log.value.append(name)
                    scheduler.yield {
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

    /// The numbers of the turns in which each of two senders wrote its pieces.
    private func turnsOfPieces(resumeDelay: TimeAmount) async throws -> [[UInt64]] {
        let observer = LoopScheduler.Observer()
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1, metricsDelegate: observer)
        let eventLoop = group.next()
        let found: [[UInt64]] = try await eventLoop.flatSubmit {
            let scheduler = LoopScheduler(eventLoop: eventLoop)
            scheduler.resumeDelay = resumeDelay
            observer.observe(scheduler)
            let done = eventLoop.makePromise(of: [[UInt64]].self)
            var numbers: [[UInt64]] = [[], []]
            func piece(of sender: Int) {
                // Longer than the delay, as a real one.
                let until = NIODeadline.now() + .microseconds(200)
                while NIODeadline.now() < until {}
                numbers[sender].append(scheduler.iteration)
                if numbers[sender].count < 10 {
                    LoopScheduler.yieldOnce(on: eventLoop) { piece(of: sender) }
                } else if numbers.allSatisfy({ $0.count == 10 }) {
                    done.succeed(numbers)
                }
            }
            // The first turn is not watched.
            func begin() {
                guard scheduler.iteration == 0 else { return (0..<2).forEach(piece) }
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
    func F02_theLoopLooksAtItsSocketsBetweenTwoPiecesOfOneSender(resumeDelay: TimeAmount) async throws {
        for numbers in try await turnsOfPieces(resumeDelay: resumeDelay) {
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
