import CairnBSON
import CairnBase
import CairnDatabase
import CairnDefects
import CairnProtocol
import CairnScheduling
import CairnStorage

/// Has the database evaluate requests, and sends each on by its outcome: to its answer, a wait queue, or a worker.
final class RequestRunner {
    /// What the work on a large document is admitted as. A short change of a stored document may take hundreds of
    /// megabytes, so the length of its request says nothing.
    private static let largeWriteInputBytes = 8 << 20
    private static let blockedPollNanoseconds: UInt64 = 10_000_000

    private let replica: ReplicaContext
    private let database: GroupDatabase
    private let clock: any Scheduler
    private let queues: WaitQueues
    private let responder: Responder
    private let proposer: Proposer
    private let largeWrites: LargeWrites
    private let backgroundThrottle: BackgroundThrottle
    /// How far an evaluation may go on the loop.
    private let readMode: ReadMode
    private(set) var running = RunningRequests()
    /// True while a timer is set for the requests that wait for a transaction.
    private var pollsBlocked = false

    init(_ replica: ReplicaContext, _ proposer: Proposer, _ largeWrites: LargeWrites, _ throttle: BackgroundThrottle) {
        (self.replica, database, clock, queues) = (replica, replica.database, replica.clock, replica.queues)
        (responder, self.proposer, self.largeWrites, backgroundThrottle) = (
            Responder(replica), proposer, largeWrites, throttle
        )
        readMode = replica.workers == nil ? .any : .cacheOnly
    }

    // MARK: - Evaluating

    /// Evaluates a new read against the applied state. It is admitted only if it has to wait.
    func read(_ request: GroupRequest, _ completion: @escaping GroupCompletion) {
        let began = clock.nanoseconds
        var retry = RequestRetryState()
        let evaluation = database.evaluate(request, clock.context(at: began), mode: readMode, retry: &retry)
        if case .answer(let answer) = evaluation.outcome, evaluation.restsOn <= database.appliedPosition {
            completion(responder.stamped(answer.result, for: request, retry))
            // What it took to send a large document on counts, too.
            let ended = noteWork(on: request, from: began)
            return replica.deferredReads.noteRead(of: request.collection, from: began, to: ended)
        }
        let pending = PendingRequest(request, noteWork(on: request, from: began), completion)
        pending.retry = retry
        if responder.admit(pending) { return hold(pending, after: evaluation) }
        if case .deferred(let read) = evaluation.outcome { database.abandon(read) }
    }

    /// Evaluates a request that is admitted and in no queue.
    ///
    /// - Parameter mode: nil to offload what is not in memory.
    func evaluate(_ pending: PendingRequest, mode: ReadMode? = nil) {
        let began = clock.nanoseconds
        let evaluation = database.evaluate(
            pending.request, clock.context(at: began), mode: mode ?? readMode, prepared: pending.prepared,
            slice: largeWrites.slice(beginningAt: began), retry: &pending.retry)
        if exchange(&pending.retry.startsOver, with: false) { pending.prepared = nil }
        noteWork(on: pending.request, from: began)
        if evaluation.wrote {
            pending.place = 0
            pending.wroteAt = database.lastPosition
            if case .unfinished = evaluation.outcome {
                proposer.fillBatch()
                largeWrites.endSlice()
            } else {
                proposer.noteWrite(bytes: pending.byteCount)
            }
        }
        let isSettled =
            evaluation.restsOn <= database.appliedPosition || replica.options.defects.contains(.answerBeforeCommit)
        if case .answer(let answer) = evaluation.outcome, isSettled {
            responder.settle(pending, answer, wrote: evaluation.wrote)
        } else {
            hold(pending, after: evaluation)
        }
    }

    private func hold(_ pending: PendingRequest, after evaluation: Evaluation) {
        switch evaluation.outcome {
        case .answer(let answer):
            queues.enqueue(pending, until: .applied(evaluation.restsOn, answer: answer, wrote: evaluation.wrote))
        case .again: queues.enqueue(pending, until: .applied(evaluation.restsOn))
        case .unfinished(let prepared):
            pending.prepared = prepared
            largeWrites.enqueue(pending, restingOn: evaluation.restsOn)
        case .blocked(let id):
            queues.enqueue(pending, until: .end(of: id))
            if pending.hasTimeLimit { pollBlocked() }
        case .deferred(let read): offload(read, for: pending)
        }
    }

    /// Notes that the loop was busy with a request until now, and returns the time.
    @discardableResult
    private func noteWork(on request: GroupRequest, from began: UInt64) -> UInt64 {
        let ended = clock.nanoseconds
        clock.note(work: ended &- began) { describe(request) }
        backgroundThrottle.note(request, in: replica.group, from: began, to: ended)
        return ended
    }

    /// The operation, the collection and the shape of a request, for a line of the log. Values are left out.
    private func describe(_ request: GroupRequest) -> String {
        let namespace =
            database.descriptor(of: request.collection)?.namespace ?? "collection \(request.collection.rawValue)"
        let statement = request.documents.first ?? request.body
        let count = request.documents.count > 1 ? ", \(request.documents.count) statements" : ""
        return "\(request.operation) \(namespace) \(RequestShape.text(of: statement))\(count)"
    }

    // MARK: - Requests that have waited

    /// Whether ``runQueued()`` would get anything done now.
    var hasRunnable: Bool {
        if database.transactions?.hasEnded == true || queues.hasReads(through: replica.appliedIndex) { return true }
        return database.isLeading
            && (queues.hasHeld(through: database.appliedPosition) || queues.waitsForEvaluation
                || largeWrites.hasRunnable)
    }

    /// Goes on with a time slice of the requests in each queue whose condition has come true.
    func runQueued() {
        releaseHeld()
        runReads()
        if let table = database.transactions, table.hasEnded { for id in table.takeEnded() { queues.wake(after: id) } }
        runWrites()
        largeWrites.run { evaluate($0) }
    }

    private func releaseHeld() {
        guard database.isLeading, queues.hasHeld(through: database.appliedPosition) else { return }
        let (applied, began) = (database.appliedPosition, clock.nanoseconds)
        while let first = queues.nextHeld(through: applied) {
            if let answer = first.answer {
                responder.settle(first.pending, answer, wrote: first.wrote)
            } else {
                // It is evaluated after the answers behind it have gone.
                queues.enqueue(first.pending, until: .slice)
            }
            // A completion may have ended the term through a call of its own.
            guard database.isLeading, clock.hasFlushTime(since: began) else { return }
        }
    }

    private func runReads() {
        guard queues.hasReads(through: replica.appliedIndex) else { return }
        let began = clock.nanoseconds
        while let pending = queues.nextRead(through: replica.appliedIndex) {
            evaluate(pending)
            guard clock.hasFlushTime(since: began) else { return }
        }
    }

    private func runWrites() {
        guard queues.waitsForEvaluation, database.isLeading else { return }
        let began = clock.nanoseconds
        while clock.hasFlushTime(since: began), let pending = queues.nextForEvaluation(now: clock.nanoseconds) {
            if let reason = replica.cancellation(of: pending) {
                responder.finish(pending, .failure(reason))
            } else {
                evaluate(pending)
            }
        }
    }

    /// Wakes the requests that have waited long enough for a transaction. They share one timer, because most go on long
    /// before their time is over.
    private func pollBlocked() {
        guard !pollsBlocked else { return }
        pollsBlocked = true
        clock.schedule(afterNanoseconds: Self.blockedPollNanoseconds) { [weak self] in
            guard let self else { return }
            let now = clock.nanoseconds
            queues.wake { $0.isLate(at: now) || $0.retry.patienceEnd ?? .max <= now / 1_000_000 }
            pollsBlocked = false
            if queues.forTransaction.values.joined().contains(where: \.hasTimeLimit) { pollBlocked() }
        }
    }

    // MARK: - Offloading

    /// Runs the part of a request that needs the disk or takes long on a worker, and then goes on with the request.
    private func offload(_ read: DeferredRead, for pending: PendingRequest) {
        let workers = replica.workers!
        let token = pending.request.token
        if let token, let interruption = read.interruption { running.begin(token, interruption) }
        let clock = workers.monotonicClock
        let isOverdue = pending.deadline.map { deadline in { @Sendable in clock() >= deadline } }
        let holdsReservation = read.holdsReservation
        if holdsReservation { largeWrites.gate.beginOffload() }
        let conclude: (DeferredRead.Outcome) -> Void = { [weak self] outcome in
            guard let self else { return pending.completion(.failure(.shuttingDown)) }
            if let token { running.end(token) }
            if holdsReservation { largeWrites.gate.endOffload() }
            resume(pending, with: outcome)
        }
        let work: @Sendable () -> DeferredRead.Outcome = { read.run(isOverdue: isOverdue) }
        if read.isForLargeWrite {
            workers.submit(.bulk, inputBytes: Self.largeWriteInputBytes, work, then: conclude)
        } else if read.isLong {
            let bulkhead: WorkClass.Bulkhead = pending.request.operation.isWrite ? .writes : .reads
            workers.submit(.unbounded(bulkhead), inputBytes: pending.request.body.byteCount, work, then: conclude)
        } else {
            workers.submit(read.isLookup ? .foreground : .bulk, work, then: conclude)
        }
    }

    private func resume(_ pending: PendingRequest, with outcome: DeferredRead.Outcome) {
        if let read = database.longRead(of: outcome) { return offload(read, for: pending) }
        if let answer = database.conclude(outcome, clock.context) {
            return responder.settle(pending, answer, wrote: false)
        }
        pending.prepared = outcome.preparedWrite
        if let failure = replica.role.isLeader ? replica.cancellation(of: pending) : replica.leadershipLost(by: pending)
        {
            responder.finish(pending, .failure(failure))
        } else if database.isLeading {
            evaluate(pending, mode: pending.prepared?.isWhole == true ? .any : nil)
        } else {
            queues.enqueue(pending, until: .evaluation)
        }
    }

    func freeClosedCursors() {
        if let work = database.takeFreeingOfCursors() { replica.workers?.submit(.bulk, work) {} }
    }

    /// Ends the offloaded read or the waiting write with that token. It is answered with an error, and its cursor is
    /// closed.
    ///
    /// - Returns: whether it was found.
    func interrupt(token: UInt64) -> Bool {
        if let interruption = running[token] {
            interruption.raise()
        } else if let paused = queues.pausedWrite(token: token) {
            paused.isInterrupted = true
            queues.wake { $0 === paused }
        } else {
            running.interruptOnArrival(token)
            return false
        }
        return true
    }
}

extension PendingRequest {
    fileprivate var hasTimeLimit: Bool { deadline != nil || retry.patienceEnd != nil }
}
