import CairnBase
import CairnDatabase
import CairnProtocol
import CairnRaft
import CairnReplication
import CairnScheduling
import CairnStorage
import DequeModule

/// Turns a leader's open batch into log entries, with flow control, and begins and ends the tip that they come from.
///
/// Few small entries are in flight at a time, and what arrives meanwhile gathers: the more load, the larger the
/// entries.
///
/// - Invariant: `bytesInFlight` is the sum over `inFlight`, which is empty without a tip.
final class Proposer {
    /// Full entries and those of other leaders do not wait for the log, so beside a large write it may never be free.
    static let heldBackNanosecondsMax: UInt64 = 5_000_000

    private let replica: ReplicaContext
    private let database: GroupDatabase
    private let clock: any Scheduler
    private let largeWrites: LargeWrites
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
    private var lastProposed = LogIndex(rawValue: 0)
    /// True while a leader whose tip was lost waits for `lastProposed` to be applied.
    private var hasLostTip = false

    init(_ replica: ReplicaContext, _ largeWrites: LargeWrites) {
        (self.replica, database, clock, self.largeWrites) = (replica, replica.database, replica.clock, largeWrites)
    }

    var isIdle: Bool { inFlight.isEmpty && !database.hasProposal && !hasLostTip }

    // MARK: - The open batch

    /// Notes that a request of so many bytes has written to the open batch.
    func noteWrite(bytes: Int) { openBytes += bytes }

    /// Has the open batch count as a full entry.
    func fillBatch() { openBytes += replica.options.batchBytes }

    /// True if the open batch is large enough for an entry, which then waits for no more requests.
    var isBatchFull: Bool { openBytes >= replica.options.batchBytes }

    var canPropose: Bool {
        guard database.hasProposal, !isPacking, bytesInFlight < replica.options.bytesInFlightMax,
            throttledUntil == 0 || clock.nanoseconds >= throttledUntil
        else { return false }
        if isBatchFull { return true }
        guard inFlight.count < replica.options.entriesInFlight, let consensus = replica.consensus else { return false }
        return consensus.logBatchesInFlight < replica.options.logBatchesInFlight
            || heldBackSince.map { clock.nanoseconds &- $0 >= Self.heldBackNanosecondsMax } ?? false
    }

    /// Proposes what was written, if flow control allows.
    func propose() {
        guard canPropose, let consensus = replica.consensus, !throttle() else {
            if heldBackSince == nil, inFlight.isEmpty, database.hasProposal { heldBackSince = clock.nanoseconds }
            return
        }
        (heldBackSince, openBytes) = (nil, 0)
        let now = UInt64(max(0, clock.wallMilliseconds))
        while let proposal = takePackedProposal(nowMilliseconds: now) {
            // Statements are refused before it comes to this. Once committed, it would stop replicas for good.
            guard proposal.canBeUnpacked else { return dropTip("an entry is larger than replicas unpack") }
            do throws(GroupProposalError) {
                lastProposed = try consensus.propose(proposal.payload, in: replica.group).index
            } catch {
                // What was taken is lost to the tip, so the tip is lost. Nothing of it was appended; what went before
                // is under way and may commit.
                return dropTip("the log did not take an entry: \(error)")
            }
            if proposal.payload.count >= GroupRequest.largeDocumentBytes {
                largeWrites.gate.noteLargeEntry(at: lastProposed, now: clock.nanoseconds)
            }
            inFlight.append((proposal.position, proposal.payload.count))
            bytesInFlight += proposal.payload.count
        }
    }

    /// Slows proposals down while the engine is behind with its flushes and compactions, and holds them back when it
    /// cannot take more: the tablet's memory is bounded by what is proposed, since nothing that is committed may wait.
    ///
    /// - Returns: whether nothing may be proposed now.
    private func throttle() -> Bool {
        throttledUntil = 0
        let pressure = database.engine.writePressure
        guard pressure > 0 else { return false }
        let delay = UInt64(replica.options.throttleNanosecondsMax * pressure * pressure)
        throttledUntil = clock.nanoseconds + delay
        // The shell flushes after every timer.
        clock.schedule(afterNanoseconds: delay) {}
        return pressure >= 1
    }

    /// The next proposal; nil when there is none, or it is so large that a worker has to pack it first.
    private func takePackedProposal(nowMilliseconds now: UInt64) -> Proposal? {
        guard let workers = replica.workers, let pack = database.packingOfNextProposal(nowMilliseconds: now) else {
            return database.takeProposal(nowMilliseconds: now)
        }
        isPacking = true
        let sort = database.sortingOfNextProposal
        workers.submit(.foreground, pack) { [weak self] in
            self?.isPacking = false
            self?.fillBatch()
        }
        if let sort { workers.submit(.foreground, sort) {} }
        return nil
    }

    /// To be called when entries have been applied.
    func noteApplied() {
        let position = database.appliedPosition
        while let first = inFlight.first, first.position <= position {
            bytesInFlight -= first.bytes
            inFlight.removeFirst()
        }
        beginTipIfReady()
    }

    // MARK: - The tip

    /// Lets a leader evaluate writes once everything before them in its log is applied.
    func beginTipIfReady() {
        guard case .leader(let term) = replica.role, !database.isLeading, database.appliedTerm == term.rawValue,
            !hasLostTip || lastProposed <= replica.appliedIndex
        else { return }
        hasLostTip = false
        database.beginTerm(term.rawValue)
    }

    /// Ends the tip while the role lasts: evaluation goes on once all that was proposed is applied.
    private func dropTip(_ reason: String) {
        endTip(.unavailable(reason))
        hasLostTip = true
    }

    /// Ends the tip, if there is one. The requests that rest on it get `failure`.
    func endTip(_ failure: GroupFailure) {
        database.endTerm()
        inFlight.removeAll()
        (bytesInFlight, openBytes, heldBackSince, hasLostTip) = (0, 0, nil, false)
        Responder(replica).evict(after: .tip, failure)
    }

    func checkInvariants() {
        precondition(replica.role.isLeader || !database.isLeading, "\(replica.group) evaluates writes on a follower")
        precondition(database.isLeading || inFlight.isEmpty, "entries are in flight without a tip")
        let bytes = inFlight.reduce(0) { $0 + $1.bytes }
        precondition(bytes == bytesInFlight, "\(bytesInFlight) bytes in flight are counted, and there are \(bytes)")
    }
}
