import CairnRaft

/// The backpressure on one group's large writes: those that take several time slices, those of a large document, and
/// the steps of background work.
///
/// Small writes queue behind whatever is in the log before them, and all writes stop when the engine cannot take more.
/// So large ones wait first.
struct LargeWriteGate {
    /// For so long a large entry is waited for on its way to a follower that the majority does not need.
    static let followerPatienceNanoseconds: UInt64 = 500_000_000
    /// The engine's write pressure from which each slice is followed by a pause. At 1 all writes stop.
    static let pressureMax = 0.5
    /// A pause ends after this time at the latest, so that small writes which keep the pressure up starve nobody.
    static let pauseNanosecondsMax: UInt64 = 100_000_000

    /// The latest end of the pause; nil without one.
    private var pausedUntil: UInt64?
    /// Writes that hold the reservation for large documents, and for which a worker computes.
    private var offloadedCount = 0
    /// The last entry with a large document, and until when followers are waited for that lack it.
    private var largeEntry: (index: LogIndex, until: UInt64)?

    var isPaused: Bool { pausedUntil != nil }

    /// To be called after each slice of a large write. A pause that is under way is not made longer.
    mutating func endSlice(pressure: Double, at now: @autoclosure () -> UInt64) {
        if pausedUntil == nil, pressure >= Self.pressureMax { pausedUntil = now() &+ Self.pauseNanosecondsMax }
    }

    /// Ends the pause if the engine has caught up, or its time is over.
    mutating func poll(pressure: Double, at now: UInt64) {
        if let end = pausedUntil, pressure < Self.pressureMax || now >= end { pausedUntil = nil }
    }

    mutating func beginOffload() { offloadedCount += 1 }

    mutating func endOffload() { offloadedCount -= 1 }

    mutating func noteLargeEntry(at index: LogIndex, now: UInt64) {
        largeEntry = (index, now &+ Self.followerPatienceNanoseconds)
    }

    /// Whether a large document may be written: all followers have the last one. If only the majority were waited for,
    /// documents would queue up on the connection to the slowest follower, and with them the heartbeats of all groups.
    func takesLargeDocument(at now: UInt64, isUnderWay: (LogIndex) -> Bool) -> Bool {
        guard !isPaused, offloadedCount == 0 else { return false }
        guard let (index, until) = largeEntry else { return true }
        return now >= until || !isUnderWay(index)
    }
}
