import CairnBase
import CairnDatabase
import CairnProtocol
import CairnScheduling
import CairnStorage

/// Decides which of a group's large writes goes on next. They run in time slices, between which other requests go
/// first, and one large document at a time holds the reservation.
final class LargeWrites {
    private static let sliceNanoseconds: UInt64 = 3_000_000
    private static let pollNanoseconds: UInt64 = 10_000_000

    /// Hears of large entries from the proposer, and of offloaded writes from the runner.
    var gate = LargeWriteGate()
    private let replica: ReplicaContext
    private let database: GroupDatabase
    private let queues: WaitQueues
    /// The clock as evaluations are lent it; made once, because each write needs it.
    private let readClock: () -> UInt64
    /// True if the last write to go on had waited for a slice, and not for the reservation. The two queues alternate.
    private var prefersReservation = false
    /// True while a timer is set for those that wait: the engine does not say when it has caught up.
    private var isPolling = false

    init(_ replica: ReplicaContext) {
        (self.replica, database, queues) = (replica, replica.database, replica.queues)
        readClock = { [clock = replica.clock] in clock.nanoseconds }
    }

    /// How much a write may do at once. Nil for the meta group: its writes are small, and some rely on being one entry.
    func slice(beginningAt now: UInt64) -> WriteSlice? {
        guard replica.group != .meta else { return nil }
        return WriteSlice(
            now: readClock, endsAt: now &+ Self.sliceNanoseconds, takesLargeDocument: takesLargeDocument(at: now))
    }

    private func takesLargeDocument(at now: UInt64) -> Bool {
        gate.takesLargeDocument(at: now) { replica.consensus?.isUnderWay($0, in: replica.group) == true }
    }

    /// To be called when a slice has written, and its request has more to do.
    func endSlice() { gate.endSlice(pressure: database.engine.writePressure, at: readClock()) }

    /// Has a step of an index build or a copy wait like a slice while the engine is behind. Step after step they would
    /// bring the engine to where it stops all writes.
    ///
    /// - Returns: whether it waits.
    func holdBack(step pending: PendingRequest) -> Bool {
        endSlice()
        guard gate.isPaused else { return false }
        queues.enqueue(pending, until: .slice)
        poll()
        return true
    }

    /// Has a write that is not finished wait for what it needs next.
    func enqueue(_ pending: PendingRequest, restingOn position: TipPosition) {
        if pending.prepared?.waitsForReservation == true {
            queues.enqueue(pending, until: .reservation)
            database.noteReservationQueue(true)
        } else {
            queues.enqueue(pending, until: position <= database.appliedPosition ? .slice : .applied(position))
        }
    }

    /// Whether ``run(_:)`` would get anything done now.
    var hasRunnable: Bool { mayRunSlice || mayGiveReservation }

    /// False while much is on its way to the log, because what others write comes behind it.
    private var mayRunSlice: Bool { queues.countForSlice > 0 && !gate.isPaused && !database.hasMuchUnderWay }

    private var mayGiveReservation: Bool {
        queues.waitsForReservation && database.isReservationFree && takesLargeDocument(at: readClock())
    }

    /// Gives each waiting write another slice, as far as there is time, and the reservation to the next large document.
    func run(_ evaluate: (PendingRequest) -> Void) {
        func goOn(_ pending: PendingRequest) {
            if let reason = reasonToEnd(pending) {
                Responder(replica).finish(pending, .failure(reason))
            } else {
                evaluate(pending)
            }
        }
        func giveReservation() {
            guard mayGiveReservation, let pending = queues.nextForReservation() else { return }
            database.noteReservationQueue(queues.waitsForReservation)
            prefersReservation = false
            goOn(pending)
        }
        if prefersReservation { giveReservation() }
        if queues.countForSlice > 0 {
            let began = readClock()
            for _ in 0..<queues.countForSlice {
                guard database.isLeading, mayRunSlice, replica.clock.hasFlushTime(since: began),
                    let pending = queues.nextForSlice()
                else { break }
                prefersReservation = true
                goOn(pending)
            }
        }
        giveReservation()
        poll()
    }

    private func poll() {
        guard queues.waitsForReservation || gate.isPaused, !isPolling else { return }
        isPolling = true
        replica.clock.schedule(afterNanoseconds: Self.pollNanoseconds) { [weak self] in
            guard let self else { return }
            isPolling = false
            gate.poll(pressure: database.engine.writePressure, at: readClock())
            // On a full disk the reservation never becomes free.
            let ended = queues.evictFromReservation(reasonToEnd)
            database.noteReservationQueue(queues.waitsForReservation)
            for (pending, reason) in ended { Responder(replica).finish(pending, .failure(reason)) }
            poll()
        }
    }

    /// Why a large write that has waited is not to go on.
    private func reasonToEnd(_ pending: PendingRequest) -> GroupFailure? {
        if let cancellation = replica.cancellation(of: pending) { return cancellation }
        // An update of many documents, or a large document, could use up the disk's reserve. Other writes end soon.
        let operation = pending.request.operation
        guard operation == .update || pending.prepared?.waitsForReservation == true,
            let space = replica.consensus?.room(for: replica.group)
        else { return nil }
        // "Not the leader" would mean that nothing was done. If the leadership moves, the end of the term says so.
        if case .moving = space { return nil }
        return replica.refusal(of: operation, freeSpace: space)
    }
}
