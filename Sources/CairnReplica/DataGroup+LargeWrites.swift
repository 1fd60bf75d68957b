import CairnDatabase
import CairnProtocol
import CairnQuery

// Large writes are evaluated in time slices, between which other requests go first; see `LargeWriteGate`.
extension DataGroup {
    private static let sliceNanoseconds: UInt64 = 3_000_000
    private static let pollNanoseconds: UInt64 = 10_000_000

    /// Nil for the meta group: its writes are small, and some rely on being one entry.
    func slice(beginningAt now: UInt64) -> WriteSlice? {
        guard group != .meta else { return nil }
        return WriteSlice(
            now: readClock, endsAt: now &+ Self.sliceNanoseconds, takesLargeDocument: takesLargeDocument(at: now))
    }

    private func takesLargeDocument(at now: UInt64) -> Bool {
        largeWrites.takesLargeDocument(at: now) { consensus?.isUnderWay($0, in: group) == true }
    }

    /// To be called when a slice has written, and its request has more to do.
    func endSlice() {
        window.fill()
        largeWrites.endSlice(pressure: database.engine.writePressure, at: clock.nanoseconds)
    }

    /// Whether ``runLargeWrites()`` would get anything done now.
    var hasLargeWriteToRun: Bool { mayRunSlice || mayGiveReservation }

    func runLargeWrites() {
        if largeWrites.prefersReservation { giveReservation() }
        runSlices()
        giveReservation()
        pollLater()
    }

    /// False while much is on its way to the log, because what others write comes behind it.
    private var mayRunSlice: Bool { room.countForTurn > 0 && !largeWrites.isPaused && !database.hasMuchUnderWay }

    /// Gives each large write another slice, as far as there is time.
    private func runSlices() {
        var count = room.countForTurn
        guard count > 0 else { return }
        let began = clock.nanoseconds
        while count > 0, database.isLeading, mayRunSlice, hasTime(since: began), let waiting = room.nextForTurn() {
            count -= 1
            largeWrites.prefersReservation = true
            goOn(waiting)
        }
    }

    private var mayGiveReservation: Bool {
        room.waitsForReservation && database.isReservationFree && takesLargeDocument(at: clock.nanoseconds)
    }

    /// Lets the next large document be written, if the reservation is free.
    private func giveReservation() {
        if database.isLeading, mayGiveReservation, let waiting = room.nextForRoom() {
            database.noteReservationQueue(room.waitsForReservation)
            largeWrites.prefersReservation = false
            goOn(waiting)
        }
    }

    private func pollLater() {
        guard room.waitsForReservation || largeWrites.isPaused, !largeWrites.isPolling else { return }
        largeWrites.isPolling = true
        clock.schedule(afterNanoseconds: Self.pollNanoseconds) { [weak self] in
            guard let self else { return }
            largeWrites.poll(pressure: database.engine.writePressure, at: clock.nanoseconds)
            dismissFromReservationQueue()
            flush()
        }
    }

    /// Answers those who wait for the reservation and are not to go on: on a full disk it never becomes free.
    private func dismissFromReservationQueue() {
        guard database.isLeading else { return }
        let ended = room.waitingForRoom.compactMap { waiting in reasonToEnd(waiting).map { (waiting, $0) } }
        room.unseat(fromRoom: ended.map(\.0))
        database.noteReservationQueue(room.waitsForReservation)
        for (waiting, reason) in ended { finish(waiting, .failure(reason)) }
    }

    private func goOn(_ waiting: Waiting) {
        if let reason = reasonToEnd(waiting) {
            finish(waiting, .failure(reason))
        } else {
            evaluate(waiting, isNew: false)
        }
    }

    /// Why a large write that waited is not to go on.
    private func reasonToEnd(_ waiting: Waiting) -> GroupFailure? {
        interruption(of: waiting) ?? lateness(of: waiting) ?? refusalToGoOn(waiting)
    }

    func interruption(of waiting: Waiting) -> GroupFailure? {
        waiting.isInterrupted ? .error(QueryError(.interrupted, "operation was interrupted")) : nil
    }
}
