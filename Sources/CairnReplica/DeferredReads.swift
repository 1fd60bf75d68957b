import CairnDatabase
import CairnProtocol
import CairnScheduling

/// The reads that wait for a later iteration of the loop, and the collections whose reads are likely to have to.
struct DeferredReads {
    struct Read {
        let completion: (Result<GroupReply, GroupFailure>) -> Void
        let resume: (DataGroup) -> Void
    }

    private static let slowNanoseconds: UInt64 = 5_000_000
    private static let slowMemoryNanoseconds: UInt64 = 5_000_000_000

    private var queue = FairQueue<CollectionID, Read>()
    /// True while they have their one place among the loop's work.
    private var isScheduled = false
    /// When a read of each collection last took long on the loop.
    private var slowAt: [CollectionID: UInt64] = [:]

    var isEmpty: Bool { queue.isEmpty }

    /// Notes what a read that was answered at once took of the loop.
    mutating func noteRead(of collection: CollectionID, from began: UInt64, to ended: UInt64) {
        if ended &- began > Self.slowNanoseconds { slowAt[collection] = ended }
    }

    /// Whether a read of the collection has taken long lately.
    mutating func isSlow(_ collection: CollectionID, at now: @autoclosure () -> UInt64) -> Bool {
        guard !slowAt.isEmpty, let last = slowAt[collection] else { return false }
        if now() &- last < Self.slowMemoryNanoseconds { return true }
        slowAt[collection] = nil
        return false
    }

    mutating func append(_ read: Read, to collection: CollectionID) { queue.append(read, to: collection) }

    mutating func popNext(now: UInt64) -> Read? { queue.popNext(now: now) }

    mutating func removeAll() -> [Read] { exchange(&queue, with: FairQueue()).elements }

    /// - Returns: true if the caller has to schedule them: there are some, and nobody has.
    mutating func beginSchedule() -> Bool {
        guard !isScheduled, !queue.isEmpty else { return false }
        isScheduled = true
        return true
    }

    mutating func endSchedule() { isScheduled = false }
}
