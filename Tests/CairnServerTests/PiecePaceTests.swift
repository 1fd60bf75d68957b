import Testing

@testable import CairnServer

@Suite struct PiecePaceTests {
    private static let start: UInt64 = 60_000_000_000

    /// How long the pauses of one answer are in all, while a short answer comes before each of its first pieces.
    private func pauses(ofPieces count: UInt64, shortAnswers: UInt64) -> UInt64 {
        var (pace, now) = (PiecePace(), Self.start)
        for piece in 0..<count {
            if piece < shortAnswers { pace.noteShortAnswer(at: now) }
            now += pace.pause(forAnswerOf: Self.start, now: now)
        }
        return now - Self.start
    }

    @Test func F09_aloneLongAnswersNeverPause() {
        #expect(pauses(ofPieces: 10_000, shortAnswers: 0) == 0)
    }

    @Test func F09_aShortAnswerOfLongAgoSlowsNothing() {
        var pace = PiecePace()
        pace.noteShortAnswer(at: Self.start - PiecePace.bystanderNanoseconds)
        let pauses = (0..<1_000).map { _ in pace.pause(forAnswerOf: Self.start, now: Self.start) }
        #expect(pauses.max() == 0)
    }

    @Test func F09_besideShortAnswersTheyKeepToARateAfterTheFirstPieces() {
        #expect(pauses(ofPieces: PiecePace.burst, shortAnswers: .max) == 0)
        #expect(pauses(ofPieces: PiecePace.burst + 500, shortAnswers: .max) == 500 * PiecePace.pieceNanoseconds)
    }

    @Test func F09_thePausesEndWithTheShortAnswersOrWhenTheLongOneIsOld() {
        #expect(pauses(ofPieces: 10_000, shortAnswers: 1) == PiecePace.bystanderNanoseconds)
        #expect(pauses(ofPieces: 200_000, shortAnswers: .max) <= PiecePace.patienceNanoseconds)
    }

    @Test(arguments: [(5, 1_000_000), (10, 500_000), (14, 100_000), (15, 0)] as [(UInt64, UInt64)])
    func F09_anAnswerGetsFasterAsItGetsOld(seconds: UInt64, nanosecondsOfPiece: UInt64) {
        var pace = PiecePace()
        let now = Self.start + seconds * 1_000_000_000
        pace.noteShortAnswer(at: now)
        let pauses = (0..<1_000).map { _ in pace.pause(forAnswerOf: Self.start, now: now) }
        #expect(pauses[999] - pauses[998] == nanosecondsOfPiece)
    }
}
