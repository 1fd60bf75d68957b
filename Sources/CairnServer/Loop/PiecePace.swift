/// When one loop may send the next piece of a long answer, to a client or to a peer.
///
/// Pieces keep turns short, but at full speed the copies before and behind them take all processors, and short answers
/// wait behind megabytes in a peer's socket. So beside short answers, all long ones together keep to a rate.
struct PiecePace {
    /// With pieces of 256 KiB that is 250 MiB a second.
    static let pieceNanoseconds: UInt64 = 1_000_000
    /// So many pieces go without a pause after a lull: one answer of 16 MiB.
    static let burst: UInt64 = 64
    /// For so long after a short answer the next one is expected.
    static let bystanderNanoseconds: UInt64 = 100_000_000
    /// An answer of this age goes at full speed: its request has a deadline.
    static let patienceNanoseconds: UInt64 = 15_000_000_000
    /// For so long before, its pauses shrink. A herd's answers are of one age, and would all break loose at once.
    static let hurryNanoseconds: UInt64 = 10_000_000_000

    private var bystanderUntil: UInt64 = 0
    /// When the pieces so far would have left at the rate.
    private var paidAt: UInt64 = 0

    mutating func noteShortAnswer(at now: UInt64) { bystanderUntil = now &+ Self.bystanderNanoseconds }

    /// For how many nanoseconds the next piece of an answer waits.
    ///
    /// - Parameter readyAt: when the answer was there to be sent.
    mutating func pause(forAnswerOf readyAt: UInt64, now: UInt64) -> UInt64 {
        guard now < bystanderUntil, now < readyAt + Self.patienceNanoseconds else { return 0 }
        let left = min(readyAt + Self.patienceNanoseconds - now, Self.hurryNanoseconds)
        paidAt = max(paidAt, now) + Self.pieceNanoseconds * left / Self.hurryNanoseconds
        return paidAt - min(paidAt, now + Self.burst * Self.pieceNanoseconds)
    }
}
