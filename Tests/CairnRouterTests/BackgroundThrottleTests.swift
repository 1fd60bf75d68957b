import CairnScheduling
import Testing

/// Steps of work in the background, of whichever group, make way for clients of the same loop.
@Suite struct BackgroundThrottleTests {
    private let clock = TestClock()
    private let throttle = BackgroundThrottle()

    /// Takes a millisecond of the loop.
    private func step() {
        let began = clock.nanoseconds
        clock.advance(nanoseconds: 1_000_000)
        throttle.noteStep(from: began, to: clock.nanoseconds)
    }

    @Test func withoutClientsNothingWaits() {
        for _ in 0..<5 {
            #expect(!throttle.postpone(clock) {})
            step()
        }
    }

    @Test func withClientsAStepIsFollowedByAPause() {
        var taken: [UInt64] = []
        let start = clock.nanoseconds
        throttle.noteClient(at: start)
        #expect(!throttle.postpone(clock) {})
        step()
        // Two groups are there at once: the second one waits for the first one's pause too.
        for _ in 0..<2 {
            let waits = throttle.postpone(clock) {
                // A request that is carried out now asks again.
                #expect(!throttle.postpone(clock) {})
                taken.append(clock.nanoseconds - start)
                step()
            }
            #expect(waits)
        }
        while clock.advanceToNextTimer() {}
        #expect(taken == [2_000_000, 4_000_000])
    }

    @Test func whatFollowsAStepAtOnceWaitsAgain() {
        throttle.noteClient(at: clock.nanoseconds)
        step()
        var followed: [Bool] = []
        let waits = throttle.postpone(clock) {
            followed.append(throttle.postpone(clock) {})
            step()
            throttle.noteClient(at: clock.nanoseconds)
            followed.append(throttle.postpone(clock) {})
        }
        #expect(waits)
        #expect(clock.advanceToNextTimer())
        #expect(followed == [false, true])
    }

    @Test func F12_besideClientsStepsHaveHalfOfTheLoop() {
        var count = 0
        let end = clock.nanoseconds + 1_000_000_000
        func go() {
            while clock.nanoseconds < end {
                throttle.noteClient(at: clock.nanoseconds)
                if throttle.postpone(clock, go) { return }
                step()
                count += 1
            }
        }
        go()
        while clock.advanceToNextTimer() {}
        #expect(count == 500)
    }

    @Test func onlySoManyWait() {
        throttle.noteClient(at: clock.nanoseconds)
        step()
        let waits = (0...BackgroundThrottle.waitingMax).map { _ in throttle.postpone(clock) {} }
        #expect(waits == Array(repeating: true, count: BackgroundThrottle.waitingMax) + [false])
    }
}
