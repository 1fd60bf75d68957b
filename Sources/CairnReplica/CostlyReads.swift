import CairnProtocol

/// The collection whose queries take much of a loop, though each is too short for another thread.
struct CostlyReads {
    static let readNanosecondsMin: UInt64 = 200_000
    /// A quarter of this time is much.
    static let windowNanoseconds: UInt64 = 40_000_000

    private var window: (began: UInt64, work: UInt64) = (0, 0)
    private var costly: (collection: CollectionID, until: UInt64)?

    mutating func note(_ collection: CollectionID, from began: UInt64, to ended: UInt64) {
        guard ended &- began >= Self.readNanosecondsMin else { return }
        if began &- window.began > Self.windowNanoseconds { window = (began, 0) }
        // One that took longer may only have lost the processor.
        window.work += min(ended &- began, 5 * Self.readNanosecondsMin)
        if window.work > Self.windowNanoseconds / 4 { costly = (collection, ended &+ 3 * Self.windowNanoseconds) }
    }

    mutating func contains(_ collection: CollectionID, at now: @autoclosure () -> UInt64) -> Bool {
        guard let last = costly, last.collection == collection else { return false }
        if now() >= last.until { costly = nil }
        return costly != nil
    }
}
