/// Whether an event loop has so much to read that another thread had better take some of it over.
///
/// That is so when it was at work for most of the last milliseconds, with reads that waited for each other and that
/// each take long enough to be worth the way to another thread and back. Times are nanoseconds of one clock.
struct LoopPressure {
    /// When the loop began with the reads of this turn; nil when it has none.
    private var turnBegan: UInt64?
    /// What there was since `windowBegan`: turns with reads, reads, how many of them it carried out itself, and for how
    /// long.
    private var windowBegan: UInt64 = 0
    private var turns: UInt64 = 0
    private var reads: UInt64 = 0
    private var ownReads: UInt64 = 0
    private var busy: UInt64 = 0
    private(set) var isHigh = false

    private static let window: UInt64 = 5_000_000
    private static let busyShareMin = 0.5
    private static let readMin: UInt64 = 60_000
    private static let readsOfTurnMin: UInt64 = 2

    init() {}

    private init(windowBegan: UInt64, isHigh: Bool) {
        self.windowBegan = windowBegan
        self.isHigh = isHigh
    }

    /// Takes in that the loop is about to carry out a read, the first of its turn or not.
    mutating func beginRead(now: @autoclosure () -> UInt64) {
        if turnBegan == nil {
            turnBegan = now()
            turns &+= 1
        }
        reads &+= 1
        ownReads &+= 1
    }

    /// Takes in that another thread carries the read out after all.
    mutating func handOver() { ownReads &-= 1 }

    /// Takes in that the loop is at the end of a turn.
    mutating func endTurn(now: UInt64) {
        guard let began = turnBegan else { return }
        turnBegan = nil
        busy &+= now &- began
        let passed = now &- windowBegan
        guard passed >= Self.window else { return }
        isHigh =
            Double(busy) >= Self.busyShareMin * Double(passed) && busy > ownReads &* Self.readMin
            && reads >= Self.readsOfTurnMin &* turns
        self = LoopPressure(windowBegan: now, isHigh: isHigh)
    }
}
