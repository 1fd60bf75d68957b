import Testing

@testable import CairnReplica
@testable import CairnSharding

/// Steps of work in the background, of whichever group, make way for clients of the same loop.
@Suite struct BackgroundPaceTests {
    private let clock = TestClock()
    private let pace = BackgroundPace()

    init() { pace.hasIdleProcessors = false }

    /// Takes a millisecond of the loop.
    private func step() {
        let began = clock.nanoseconds
        clock.advance(nanoseconds: 1_000_000)
        pace.noteStep(from: began, to: clock.nanoseconds, pauseFactor: (busy: 10, idle: 3))
    }

    @Test func withoutClientsNothingWaits() {
        for _ in 0..<5 {
            #expect(!pace.postpone(clock) {})
            step()
        }
    }

    @Test func withClientsAStepIsFollowedByAPause() {
        var taken: [UInt64] = []
        let start = clock.nanoseconds
        pace.noteClient(at: start)
        #expect(!pace.postpone(clock) {})
        step()
        // Two groups are there at once: the second one waits for the first one's pause too.
        for _ in 0..<2 {
            let waits = pace.postpone(clock) {
                // A request that is carried out now asks again.
                #expect(!pace.postpone(clock) {})
                taken.append(clock.nanoseconds - start)
                step()
            }
            #expect(waits)
        }
        while clock.advanceToNextTimer() {}
        #expect(taken == [11_000_000, 22_000_000])
    }

    @Test func thePauseIsShorterWhereAProcessorIsIdle() {
        pace.hasIdleProcessors = true
        pace.noteClient(at: clock.nanoseconds)
        step()
        let ended = clock.nanoseconds
        #expect(pace.postpone(clock) {})
        #expect(clock.advanceToNextTimer())
        #expect(clock.nanoseconds == ended + 3_000_000)
    }

    @Test(arguments: [true, false])
    func F06_aLullBetweenWavesOfClientsIsNoIdleProcessor(hasClients: Bool) {
        func look(wereIdle: Bool) -> Bool {
            clock.advance(nanoseconds: 1_000_000_000)
            if hasClients { pace.noteClient(at: clock.nanoseconds) }
            pace.noteProcessors(wereIdle: wereIdle, at: clock.nanoseconds)
            return pace.hasIdleProcessors
        }
        let seen = [true, false, true, true, true, true, true].map(look)
        #expect(seen == [true, false] + Array(repeating: !hasClients, count: 4) + [true])
    }

    @Test func whatFollowsAStepAtOnceWaitsAgain() {
        pace.noteClient(at: clock.nanoseconds)
        step()
        var followed: [Bool] = []
        let waits = pace.postpone(clock) {
            followed.append(pace.postpone(clock) {})
            step()
            pace.noteClient(at: clock.nanoseconds)
            followed.append(pace.postpone(clock) {})
        }
        #expect(waits)
        #expect(clock.advanceToNextTimer())
        #expect(followed == [false, true])
    }

    @Test func onlySoManyWait() {
        pace.noteClient(at: clock.nanoseconds)
        step()
        let waits = (0...BackgroundPace.waitingMax).map { _ in pace.postpone(clock) {} }
        #expect(waits == Array(repeating: true, count: BackgroundPace.waitingMax) + [false])
    }

    @Test func aLongStepIsNotPaidForEver() {
        pace.noteClient(at: clock.nanoseconds)
        let began = clock.nanoseconds
        clock.advance(nanoseconds: 400_000_000)
        pace.noteStep(from: began, to: clock.nanoseconds, pauseFactor: (busy: 10, idle: 3))
        let ended = clock.nanoseconds
        pace.noteClient(at: ended)
        #expect(pace.postpone(clock) {})
        #expect(clock.advanceToNextTimer())
        #expect(clock.nanoseconds == ended + 500_000_000)
    }
}
