import CairnBSON
import CairnDatabase
import CairnQuery
import CairnRaft
import CairnReplication
import DequeModule

// What is done at the end of each turn: answers that may go, requests that waited, and a log entry of what was written.
extension DataGroup {
    /// Whether nothing is under way here, so that no ``flush()`` is needed until the next ``execute(_:completion:)``.
    public var isIdle: Bool {
        room.count == 0 && deliveries.isEmpty && inFlight.isEmpty && !database.hasProposal
            && resumesAfter.rawValue != .max && room.watchCount == 0 && !database.hasEndedTransactions
            && readsPutOff.isEmpty && postponedSteps == 0
    }

    /// Whether neither this group nor its log has anything left to do for a request that was given to
    /// ``execute(_:completion:)``. Where this replica does not lead, the log may look for who does.
    public func isDone(with request: GroupRequest) -> Bool {
        !request.operation.isWrite && request.operation != .closeVersion && role.isLeader && isIdle
    }

    /// Whether ``flush()`` would get anything done now. Ask again after the host's flush: it applies what lets others
    /// go on.
    public var needsFlush: Bool {
        if !deliveries.isEmpty || canPropose || database.hasEndedTransactions { return true }
        if database.isLeading, room.hasHeld(through: database.appliedPosition) { return true }
        if database.isLeading, hasParked || mayGoOn || hasRoomForCrowded { return true }
        return room.hasReads(through: appliedIndex)
    }

    /// Gives the answers that may go, evaluates what waited, and proposes what was written.
    public func flush() {
        // The log may have refused an entry while nothing was under way whose end could be waited for.
        beginTermIfReady()
        repeat {
            deliverSome()
            releaseHeld()
            runReads()
            if database.hasEndedTransactions { for id in database.takeEndedTransactions() { room.wake(after: id) } }
            runParked()
            // Whichever goes first begins a pause for both.
            if crowdedGoFirst { runCrowded() }
            runUnfinished()
            runCrowded()
            propose()
            // A delivery may lead to the next one for long: a pass over thousands of indexes in which nothing expires.
        } while !deliveries.isEmpty && !clock.isTurnOver
        if announcesCommits {
            announcesCommits = false
            consensus?.announceCommits(of: group)
        }
    }

    /// To be called about once a second: closes idle cursors and, on the leader, lets go of old retryable writes'
    /// results and of documents whose time is over, and finishes indexes that nobody fills.
    public func tick() {
        database.closeIdleCursors(context)
        freeClosedCursors()
        if let free = database.takeFreeingOfTables() { readers?.run(free) {} }
        database.checkBackgroundWork()
        database.reclaimSpace(context)
        database.expireTransactions(context)
        endWatches(.late)
        dismissOverdue()
        expireDocuments()
        resumeIndexBuilds()
        if database.level < clusterLevel, case .ample? = consensus?.room(for: group) { database.record(clusterLevel) }
        if database.hasOrphanedPieces, case .ample? = consensus?.room(for: group) { database.discardOrphanedPieces() }
        keepChangeLog()
        let now = clock.nanoseconds
        guard database.isLeading, now >= expiresSessionsAt else { return }
        expiresSessionsAt = now + 60_000_000_000
        expireSessions(after: nil)
    }

    /// Looks through the records of sessions, some at a time.
    private func expireSessions(after last: Binary?) {
        let wall = clock.wallMilliseconds
        let body = ExpireSessionsBody(
            resultsBefore: wall - options.sessionResultsMilliseconds,
            sessionsBefore: wall - options.sessionMilliseconds,
            resume: last)
        execute(GroupRequest(.expireSessions, collection: .system, body: body.document)) { [weak self] result in
            // What cannot be done now is done in a minute.
            guard case .success(let reply) = result, let next = ExpireSessionsReply(reply.body).resume else { return }
            self?.later { [weak self] in self?.expireSessions(after: next) }
        }
    }

    /// To be called when the shell has given the replica up. It gets no tick and no flush any more, so whoever waits
    /// here would wait for ever.
    public func dismissAll() {
        for watch in room.takeWatches(that: .late, now: .max) { later { watch.resume(.late) } }
        deliver()
    }

    /// Gives all answers, for a replica that gets no flush any more.
    func deliver() {
        repeat {
            while let delivery = deliveries.popFirst() { delivery() }
            dismissReadsPutOff()
        } while !deliveries.isEmpty
    }

    private func deliverSome() {
        guard !deliveries.isEmpty else { return }
        let began = clock.nanoseconds
        while let delivery = deliveries.popFirst() {
            delivery()
            guard hasTime(since: began) else { return }
        }
    }

    private func releaseHeld() {
        guard database.isLeading, room.hasHeld(through: database.appliedPosition) else { return }
        let (applied, began) = (database.appliedPosition, clock.nanoseconds)
        while let first = room.nextHeld(through: applied) {
            if let answer = first.answer {
                settle(first.waiting, answer, wrote: first.wrote)
            } else {
                // Answers do not wait for it.
                room.seat(first.waiting, until: .turn)
                pauseAfterPieces(of: first.waiting)
            }
            // A completion may have ended the term through a call of its own.
            guard database.isLeading, hasTime(since: began) else { return }
        }
    }

    /// Whether large writes may go on: not while much of them is on its way, because what others write comes behind it.
    var mayGoOn: Bool { room.countForTurn > 0 && !isPausing && !database.hasMuchUnderWay }

    /// Whether what waited may go on now. Whatever else the loop has done in this turn, something gets done.
    func hasTime(since began: UInt64) -> Bool {
        clock.nanoseconds &- began < min(Self.flushNanoseconds, clock.share(at: began))
    }

    private static let flushNanoseconds: UInt64 = 2_000_000

    /// Lets each large write do another share, as far as there is time.
    private func runUnfinished() {
        var count = room.countForTurn
        guard count > 0 else { return }
        let began = clock.nanoseconds
        while count > 0, database.isLeading, mayGoOn, hasTime(since: began), let waiting = room.nextForTurn() {
            count -= 1
            crowdedGoFirst = true
            goOn(waiting)
        }
    }

    private var hasRoomForCrowded: Bool { room.waitsForRoom && database.hasRoomForLargeDocument && takesLargeDocument }

    /// Lets the next large document be written, if there is room.
    private func runCrowded() {
        if database.isLeading, hasRoomForCrowded, let waiting = room.nextForRoom() {
            database.noteWaitForRoom(room.waitsForRoom)
            crowdedGoFirst = false
            goOn(waiting)
        }
        // The engine does not say when it has caught up.
        guard room.waitsForRoom, !looksForRoom else { return }
        looksForRoom = true
        clock.schedule(afterNanoseconds: Self.roomNanoseconds) { [weak self] in
            self?.looksForRoom = false
            self?.dismissCrowded()
            self?.flush()
        }
    }

    /// Answers those who wait for room and are not to go on: it may take long until there is some, and on a full disk
    /// there is none.
    private func dismissCrowded() {
        guard database.isLeading else { return }
        let ended = room.waitingForRoom.compactMap { waiting in reasonToEnd(waiting).map { (waiting, $0) } }
        room.unseat(fromRoom: ended.map(\.0))
        database.noteWaitForRoom(room.waitsForRoom)
        for (waiting, reason) in ended { finish(waiting, .failure(reason)) }
    }

    static let roomNanoseconds: UInt64 = 10_000_000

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

    private func runReads() {
        guard room.hasReads(through: appliedIndex) else { return }
        let began = clock.nanoseconds
        while let waiting = room.nextRead(through: appliedIndex) {
            evaluate(waiting, isNew: false)
            guard hasTime(since: began) else { return }
        }
    }

    /// Whether what was written since the last entry makes a whole one, which need not wait for more and may go now.
    public var hasFullEntry: Bool { openBytes >= options.batchBytes && canPropose }

    private var canPropose: Bool {
        guard database.hasProposal, !isPacking, !gathersShares, bytesInFlight < options.bytesInFlightMax,
            throttledUntil == 0 || clock.nanoseconds >= throttledUntil
        else { return false }
        if openBytes >= options.batchBytes { return true }
        guard let consensus, !gathersHerd else { return false }
        guard inFlight.count < options.entriesInFlight else { return false }
        return consensus.logBatchesInFlight < options.logBatchesInFlight
            || heldBackSince.map { clock.nanoseconds &- $0 >= Self.heldBackNanosecondsMax } ?? false
    }

    /// Whole entries and those of other leaders do not wait for the log, so beside a large write it may never be free.
    static let heldBackNanosecondsMax: UInt64 = 5_000_000

    private func propose() {
        guard let consensus, canPropose, !throttle() else {
            if heldBackSince == nil, inFlight.isEmpty, database.hasProposal { heldBackSince = clock.nanoseconds }
            return
        }
        heldBackSince = nil
        herdGathersUntil = comesBackToWrites ? clock.nanoseconds &+ Self.herdGatherNanoseconds : 0
        let now = UInt64(max(0, clock.wallMilliseconds))
        (openBytes, sharedBytes) = (0, 0)
        while let proposal = takePackedProposal(nowMilliseconds: now) {
            // Statements are refused before it comes to this. Once committed, it would stop replicas for good.
            guard proposal.canBeUnpacked else { return dropTip("an entry is larger than replicas unpack") }
            do throws(GroupProposalError) {
                lastProposed = try consensus.propose(proposal.payload, in: group).index
            } catch {
                // What was taken is lost to the tip, so the tip is lost. Nothing of it was appended; what went before
                // is under way and may commit.
                return dropTip("the log did not take an entry: \(error)")
            }
            if proposal.payload.count >= WriteShare.largeDocumentBytes {
                largeEntry = (lastProposed, clock.nanoseconds &+ Self.followerPatienceNanoseconds)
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
        let delay = UInt64(options.throttleNanosecondsMax * pressure * pressure)
        throttledUntil = clock.nanoseconds + delay
        clock.schedule(afterNanoseconds: delay) { [weak self] in self?.flush() }
        return pressure >= 1
    }

    /// Ends the tip while the role may last: evaluation goes on once all that was proposed is applied.
    private func dropTip(_ reason: String) {
        resumesAfter = LogIndex(rawValue: .max)
        endTerm(reason)
    }

    func endTerm(_ reason: String) {
        database.endTerm()
        inFlight.removeAll()
        bytesInFlight = 0
        heldBackSince = nil
        (openBytes, sharedBytes) = (0, 0)
        evict(after: .tip, reason)
    }
}
