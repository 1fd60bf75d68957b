import CairnBSON
import CairnDatabase
import CairnProtocol
import CairnRaft
import CairnReplication
import CairnScheduling
import DequeModule

// What is done at the end of each turn: answers that may go, requests that waited, and a log entry of what was written.
extension DataGroup {
    /// Whether nothing is under way here, so that no ``flush()`` is needed until the next ``execute(_:completion:)``.
    public var isIdle: Bool {
        room.count == 0 && deliveries.isEmpty && window.isEmpty && !database.hasProposal
            && !hasLostTip && room.watchCount == 0 && !database.hasEndedTransactions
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
        if database.isLeading, room.waitsForTerm || hasLargeWriteToRun { return true }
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
            runLargeWrites()
            propose()
            // A delivery may lead to the next one for long: a pass over thousands of indexes in which nothing expires.
        } while !deliveries.isEmpty && !clock.isSliceSpent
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
        if let free = database.takeFreeingOfTables() { readers?.submit(.bulk, free) {} }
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
            }
            // A completion may have ended the term through a call of its own.
            guard database.isLeading, hasTime(since: began) else { return }
        }
    }

    /// Whether what waited may go on now. Whatever else the loop has done in this turn, something gets done.
    func hasTime(since began: UInt64) -> Bool {
        clock.nanoseconds &- began < min(Self.flushNanoseconds, clock.timeSliceNanoseconds)
    }

    private static let flushNanoseconds: UInt64 = 2_000_000

    private func runReads() {
        guard room.hasReads(through: appliedIndex) else { return }
        let began = clock.nanoseconds
        while let waiting = room.nextRead(through: appliedIndex) {
            evaluate(waiting, isNew: false)
            guard hasTime(since: began) else { return }
        }
    }

    /// Whether what was written since the last entry makes a whole one, which need not wait for more and may go now.
    public var hasFullEntry: Bool { window.isFull && canPropose }

    private var canPropose: Bool {
        guard database.hasProposal, window.isOpen(at: clock.nanoseconds) else { return false }
        if window.isFull { return true }
        guard let consensus else { return false }
        return window.takesSmallEntry(logBatchesInFlight: consensus.logBatchesInFlight, at: clock.nanoseconds)
    }

    private func propose() {
        guard let consensus, canPropose, !throttle() else {
            if database.hasProposal { window.holdBack(at: clock.nanoseconds) }
            return
        }
        window.closeBatch()
        let now = UInt64(max(0, clock.wallMilliseconds))
        while let proposal = takePackedProposal(nowMilliseconds: now) {
            // Statements are refused before it comes to this. Once committed, it would stop replicas for good.
            guard proposal.canBeUnpacked else { return dropTip("an entry is larger than replicas unpack") }
            let index: LogIndex
            do throws(GroupProposalError) {
                index = try consensus.propose(proposal.payload, in: group).index
            } catch {
                // What was taken is lost to the tip, so the tip is lost. Nothing of it was appended; what went before
                // is under way and may commit.
                return dropTip("the log did not take an entry: \(error)")
            }
            if proposal.payload.count >= GroupRequest.largeDocumentBytes {
                largeWrites.noteLargeEntry(at: index, now: clock.nanoseconds)
            }
            window.noteProposed(proposal, at: index)
        }
    }

    /// Slows proposals down while the engine is behind with its flushes and compactions, and holds them back when it
    /// cannot take more: the tablet's memory is bounded by what is proposed, since nothing that is committed may wait.
    ///
    /// - Returns: whether nothing may be proposed now.
    private func throttle() -> Bool {
        let pressure = database.engine.writePressure
        guard let delay = window.throttle(pressure: pressure, at: clock.nanoseconds) else { return false }
        clock.schedule(afterNanoseconds: delay) { [weak self] in self?.flush() }
        return pressure >= 1
    }

    /// Ends the tip while the role may last: evaluation goes on once all that was proposed is applied.
    private func dropTip(_ reason: String) {
        hasLostTip = true
        endTerm(reason)
    }

    func endTerm(_ reason: String) {
        database.endTerm()
        window.endTerm()
        evict(after: .tip, reason)
    }
}
