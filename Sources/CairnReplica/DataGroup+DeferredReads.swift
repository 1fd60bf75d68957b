import CairnBSON
import CairnDatabase
import CairnProtocol
import CairnScheduling
import CairnStorage

// Requests whose blocks are not in memory, or that look at many documents, wait among the readers, so that neither the
// loop nor the requests behind them do.
extension DataGroup {
    /// How far an evaluation may go where it stands.
    var readMode: ReadMode { readers == nil ? .any : .cacheOnly }

    /// Runs the part of a request for which nobody may wait, and then goes on with it.
    func runDeferred(_ read: DeferredRead, for waiting: Waiting) {
        let readers = readers!
        let token = waiting.request.token
        if let token, let interruption = read.interruption { running.begin(token, interruption) }
        let clock = readers.monotonicClock
        let isOverdue = waiting.deadline.map { deadline in { @Sendable in clock() >= deadline } }
        let holdsReservation = read.holdsReservation
        if holdsReservation { largeWrites.beginOffload() }
        let conclude: (DeferredRead.Outcome) -> Void = { [weak self] outcome in
            guard let self else { return waiting.completion(.failure(.unavailable("the node is shutting down"))) }
            if let token { running.end(token) }
            if holdsReservation { largeWrites.endOffload() }
            if let read = database.longRead(of: outcome) { return runDeferred(read, for: waiting) }
            if let answer = database.conclude(outcome, context) {
                settle(waiting, answer, wrote: false)
            } else {
                waiting.prepared = outcome.preparedWrite
                resumeWrite(waiting)
            }
        }
        let work: @Sendable () -> DeferredRead.Outcome = { read.run(isOverdue: isOverdue) }
        if read.isForLargeWrite {
            readers.submit(.bulk, inputBytes: Self.largeWriteInputBytes, work, then: conclude)
        } else if read.isLong {
            let bulkhead: WorkClass.Bulkhead = waiting.request.operation.isWrite ? .writes : .reads
            readers.submit(.unbounded(bulkhead), inputBytes: waiting.request.body.byteCount, work, then: conclude)
        } else {
            readers.submit(read.isLookup ? .foreground : .bulk, work, then: conclude)
        }
    }

    /// What the work on a large document is admitted as. A short change of a stored document may take hundreds of
    /// megabytes, so the length of its request says nothing.
    private static let largeWriteInputBytes = 8 << 20

    func freeClosedCursors() {
        if let work = database.takeFreeingOfCursors() { readers?.submit(.bulk, work) {} }
    }

    /// Ends the read that came with a number, if it is still under way, or the write that is to go on. It is answered
    /// with an error, and its cursor is closed.
    func interrupt(_ request: GroupRequest) -> GroupReply {
        guard let token = InterruptBody(request.body).token else {
            return InterruptBody.reply(wasFound: false)
        }
        if let interruption = running[token] {
            interruption.raise()
            return InterruptBody.reply(wasFound: true)
        }
        let paused = room.pausedWrite(token: token)
        paused?.isInterrupted = true
        if let paused { room.wake { $0 === paused } } else { running.interruptOnArrival(token) }
        return InterruptBody.reply(wasFound: paused != nil)
    }

    /// Goes on with a write that has been prepared, of which nothing is under way.
    private func resumeWrite(_ waiting: Waiting) {
        guard case .leader = role else { return finish(waiting, .failure(officeLost(by: waiting))) }
        if let late = lateness(of: waiting) {
            finish(waiting, .failure(late))
        } else if database.isLeading {
            evaluate(waiting, isNew: false, mode: waiting.prepared?.isWhole == true ? .any : nil)
        } else {
            room.seat(waiting, until: .term)
        }
    }
}
