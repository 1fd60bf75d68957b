import CairnDatabase
import CairnRaft
import DequeModule

/// The flow control between a leader's open batch and its log: when what was written becomes the next entry.
///
/// Few small entries are in flight at a time, and what arrives meanwhile gathers: the more load, the larger the
/// entries.
///
/// - Invariant: `bytesInFlight` is the sum over `inFlight`.
struct ProposalWindow {
    /// Whole entries and those of other leaders do not wait for the log, so beside a large write it may never be free.
    static let heldBackNanosecondsMax: UInt64 = 5_000_000

    private let options: DataGroupOptions
    /// Entries of this term that are not applied, oldest first.
    private var inFlight: Deque<(position: TipPosition, bytes: Int)> = []
    private var bytesInFlight = 0
    /// Bytes of the requests that are in the open batch.
    private var openBytes = 0
    /// Since when the open batch has waited, with no entry of this group before it.
    private var heldBackSince: UInt64?
    /// When the next entry may be proposed, by the monotonic clock, while the engine is behind; 0 when it is not.
    private var throttledUntil: UInt64 = 0
    /// True while a worker packs the next entry.
    private var isPacking = false
    /// The last entry that this replica proposed.
    private(set) var lastProposed = LogIndex(rawValue: 0)

    init(_ options: DataGroupOptions) { self.options = options }

    var isEmpty: Bool { inFlight.isEmpty }

    /// True if the open batch is large enough for an entry, which then waits for no more requests.
    var isFull: Bool { openBytes >= options.batchBytes }

    /// False while not even a full entry may be proposed.
    func isOpen(at now: @autoclosure () -> UInt64) -> Bool {
        !isPacking && bytesInFlight < options.bytesInFlightMax && (throttledUntil == 0 || now() >= throttledUntil)
    }

    /// Whether an entry that is not full may be proposed.
    func takesSmallEntry(logBatchesInFlight: @autoclosure () -> Int, at now: @autoclosure () -> UInt64) -> Bool {
        guard inFlight.count < options.entriesInFlight else { return false }
        if logBatchesInFlight() < options.logBatchesInFlight { return true }
        guard let heldBackSince else { return false }
        return now() &- heldBackSince >= Self.heldBackNanosecondsMax
    }

    /// Notes that a request of so many bytes has written to the open batch.
    mutating func noteWrite(bytes: Int) { openBytes += bytes }

    /// Has the open batch count as a full entry.
    mutating func fill() { openBytes += options.batchBytes }

    /// Notes that the open batch could not be proposed.
    mutating func holdBack(at now: @autoclosure () -> UInt64) {
        if heldBackSince == nil, inFlight.isEmpty { heldBackSince = now() }
    }

    /// Delays the next entry by the engine's write pressure.
    ///
    /// - Returns: for how many nanoseconds; nil without pressure.
    mutating func throttle(pressure: Double, at now: @autoclosure () -> UInt64) -> UInt64? {
        throttledUntil = 0
        guard pressure > 0 else { return nil }
        let delay = UInt64(options.throttleNanosecondsMax * pressure * pressure)
        throttledUntil = now() + delay
        return delay
    }

    /// Notes that the open batch is being taken for the log.
    mutating func closeBatch() { (heldBackSince, openBytes) = (nil, 0) }

    mutating func beginPacking() { isPacking = true }

    mutating func endPacking() {
        isPacking = false
        fill()
    }

    mutating func noteProposed(_ proposal: Proposal, at index: LogIndex) {
        inFlight.append((proposal.position, proposal.payload.count))
        bytesInFlight += proposal.payload.count
        lastProposed = index
    }

    mutating func noteApplied(through position: TipPosition) {
        while let first = inFlight.first, first.position <= position {
            bytesInFlight -= first.bytes
            inFlight.removeFirst()
        }
    }

    mutating func endTerm() {
        inFlight.removeAll()
        bytesInFlight = 0
        closeBatch()
    }

    /// Traps unless the invariant holds, and nothing is in flight without a tip.
    func checkInvariants(hasTip: Bool) {
        precondition(hasTip || inFlight.isEmpty, "entries are in flight without a tip")
        let bytes = inFlight.reduce(0) { $0 + $1.bytes }
        precondition(bytes == bytesInFlight, "\(bytesInFlight) bytes in flight are counted, and there are \(bytes)")
    }
}
