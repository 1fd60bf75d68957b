import CairnBSON
import CairnProtocol
import NIOCore
import NIOPosix
import Testing

@testable import CairnServer

/// Shares of long work wait for a short request, but not for many and not for long.
@Suite struct PrecedenceTests {
    private var precedence = Precedence()
    private var now: UInt64 = 1_000_000_000

    @discardableResult
    private mutating func begin(in collection: UInt32) -> UInt64? {
        precedence.noteLoad(at: now)
        return precedence.begin(in: CollectionID(rawValue: collection), at: now)
    }

    @Test mutating func F11_aShareWaitsUntilTheRequestEndsOrHasHadItsTime() throws {
        let ticket = begin(in: 1)
        #expect(precedence.wait(at: now + 1) == Precedence.patienceNanoseconds - 1)
        #expect(precedence.wait(at: now + Precedence.patienceNanoseconds) == nil)
        precedence.end(try #require(ticket))
        #expect(precedence.wait(at: now + 1) == nil)
    }

    @Test mutating func aLoadIsForgotten() {
        precedence.noteLoad(at: now)
        let ticket = precedence.begin(in: CollectionID(1), at: now + Precedence.memoryNanoseconds)
        #expect(ticket == nil && !precedence.isLoaded)
    }

    @Test(arguments: [1, 100] as [UInt32]) mutating func F10_aCrowdHasNone(collections: UInt32) {
        for number in 0..<UInt32(100) { begin(in: number % collections) }
        #expect(precedence.wait(at: now) == nil)
        let stranger = begin(in: 1_000)
        #expect((stranger != nil) == (collections == 1))
        now += Precedence.memoryNanoseconds
        let later = begin(in: 0)
        #expect(later != nil)
    }

    @Test mutating func F11_requestsWithoutAGapLeaveSharesHalfOfTheTime() throws {
        var shares = 0
        for _ in 0..<10_000 {
            let ticket = begin(in: 1)
            precedence.setWaiting(precedence.wait(at: now) != nil, at: now)
            if !precedence.isWaiting { shares += 1 }
            now += 250_000
            precedence.end(try #require(ticket))
        }
        #expect((4_950...5_000).contains(shares))
    }

    @Test(arguments: [true, false]) func F11_aLoopComesBackToItsShares(isAnswered: Bool) async throws {
        let eventLoop = MultiThreadedEventLoopGroup.singleton.next()
        let hasWaited: Bool = try await eventLoop.flatSubmit {
            let turns = LoopTurns(eventLoop: eventLoop, histogram: HoldHistogram())
            let done = eventLoop.makePromise(of: Bool.self)
            let request = GroupRequest(.insert, collection: CollectionID(1), documents: [["_id": 1]])
            let patienceEnd = LoopClock.monotonicNanoseconds + Precedence.patienceNanoseconds
            var hasAnswer = false
            #expect(!turns.mustGiveWay())
            let answer = turns.givePrecedence(to: request, in: GroupID(1)) { _ in hasAnswer = true }
            turns.afterOthers { done.succeed(hasAnswer || LoopClock.monotonicNanoseconds >= patienceEnd) }
            if isAnswered { turns.afterOthers(givingWay: false) { answer(.failure(.notLeader(hint: nil))) } }
            return done.futureResult
        }.get()
        #expect(hasWaited)
    }
}
