import CairnBSON
import CairnDatabase
import CairnRaft
import CairnReplication
import DequeModule

// What a large write may do at a time, and when it may go on; see `LargeWritePace`.
extension DataGroup {
    /// For so long a large entry is waited for on its way to a follower that the majority does not need.
    static let followerPatienceNanoseconds: UInt64 = 500_000_000

    /// Nil for the meta group, unless it sends pieces: its other writes are small, and some rely on being one entry.
    func share(of waiting: Waiting, beginningAt now: UInt64) -> WriteShare? {
        guard group != .meta || database.isShipping(for: waiting.prepared) else { return nil }
        let awaitsPieces = waiting.isLarge && pacesPieces(of: waiting, at: now)
        let isShort = awaitsPieces || largeWritePace.hasBystander(at: now, groups: groupCount(of: waiting))
        // The shares of all leaders may meet in one sync. A moderate write's first is whole, so that it is not cut.
        let isLarge = waiting.isLarge || waiting.request.documents.count > LargeWritePace.moderateStatementsMax
        let leaders = isShort && isLarge ? min(groupCount(of: waiting), LargeWritePace.leadersMax) : 1
        let time = isShort ? LargeWritePace.shortShareNanoseconds / UInt64(leaders) : LargeWritePace.shareNanoseconds
        var share = WriteShare(
            now: readClock, endsAt: now &+ time,
            bytesMax: isShort ? LargeWritePace.shortShareBytes / leaders : .max, takesLargeDocument: takesLargeDocument)
        (share.mayShip, share.awaitsPieces) = (largeWritePace.hasSeenSmallRequest(at: now), awaitsPieces)
        return share
    }

    private func groupCount(of waiting: Waiting) -> Int {
        max(1, database.descriptor(of: waiting.request.collection)?.chunks.count ?? 1)
    }

    /// Whether a write sends pieces, and has the time to leave room between them for somebody who came after it.
    private func pacesPieces(of waiting: Waiting, at now: UInt64) -> Bool {
        database.isShipping(for: waiting.prepared) && !waiting.request.isForCopyInHurry
            && largeWritePace.hasSeenSmallRequest(at: now, after: waiting.arrivedAt)
            && !waiting.isInHurry(at: now) && !room.hasHurryForRoom(at: now)
    }

    /// Whether the followers have the last large document. If only the majority were waited for, documents would queue
    /// up on the connection to the slowest one, and with them the heartbeats of all groups.
    var takesLargeDocument: Bool {
        guard !isPausing, largeWritesAway == 0 else { return false }
        guard let (index, until) = largeEntry else { return true }
        if clock.nanoseconds < until, consensus?.isUnderWay(index, in: group) == true { return false }
        largeEntry = nil
        return true
    }

    /// Has the group's large writes pause if this was a share of one, and somebody else is at work.
    func noteShare(of waiting: Waiting, _ evaluation: Evaluation, from began: UInt64, to ended: UInt64) {
        let bytes = evaluation.wrote ? database.bytesOfLastShare : 0
        if !waiting.isLarge {
            let isCut = if case .unfinished = evaluation.outcome { true } else { false }
            let isLong = waiting.request.documents.count > 1 && ended &- began > LargeWritePace.shortShareNanoseconds
            guard isCut || isLong || bytes > LargeWritePace.shortShareBytes else { return }
            waiting.isLarge = true
            largeWritePace.underWay += 1
        }
        largeWritePace.noteShare(in: waiting.request.collection, at: ended)
        sharedBytes &+= max(bytes, Self.gatheredBytesMax / Self.gatheredSharesMax)
        if database.isShipping(for: waiting.prepared) {
            if evaluation.restsOn > 0 { waiting.sentPiecesAt = ended }
            return
        }
        // A pause is not made longer, or writes that keep coming would starve those that wait.
        guard !isPausing else { return }
        guard !waiting.request.isForCopy, !waiting.isInHurry(at: ended) else { return }
        let end = largeWritePace.pause(
            afterShareFrom: began, to: ended, bytes: bytes, groups: groupCount(of: waiting),
            isFlushing: database.engine.isFlushing)
        guard let end, end > ended else { return }
        isPausing = true
        beginPause(of: end - ended, atLatest: ended &+ LargeWritePace.pauseNanosecondsMax)
    }

    /// Whether the open proposal waits for the next share. Each entry costs all replicas a message and a sync. A single
    /// large write gains more from having them work meanwhile, and a small one would wait behind the longer entry.
    var gathersShares: Bool {
        (1..<Self.gatheredBytesMax).contains(sharedBytes) && largeWritePace.underWay > 1 && mayGoOn
            && !largeWritePace.hasSeenSmallRequest(at: clock.nanoseconds)
    }

    private static let gatheredBytesMax = 512 << 10
    private static let gatheredSharesMax = 8

    /// To be called when the last share of a write is applied. Begins a pause if that was pieces.
    func pauseAfterPieces(of waiting: Waiting) {
        guard let sent = waiting.sentPiecesAt.take(), !isPausing else { return }
        let now = clock.nanoseconds
        isPausing = true
        endPause(
            after: largeWritePace.pause(afterPiecesFrom: sent, to: now) - now,
            atLatest: now &+ LargeWritePace.pauseNanosecondsMax)
    }

    /// The time that a large entry takes to be applied is no pause: small writes spend it waiting behind the entry.
    private func beginPause(of length: UInt64, atLatest latest: UInt64) {
        guard database.hasMuchUnderWay, clock.nanoseconds &+ length < latest else {
            return endPause(after: length, atLatest: latest)
        }
        clock.schedule(afterNanoseconds: Self.roomNanoseconds) { [weak self] in
            self?.beginPause(of: length, atLatest: latest)
        }
    }

    /// A pause goes on while the engine is behind, up to `latest`: more pressure would slow small writes, too.
    private func endPause(after delay: UInt64, atLatest latest: UInt64) {
        clock.schedule(afterNanoseconds: delay) { [weak self] in
            guard let self else { return }
            if clock.nanoseconds < latest, database.engine.writePressure >= LargeWritePace.pressureMax {
                return endPause(after: Self.roomNanoseconds, atLatest: latest)
            }
            if clock.mustGiveWay() { clock.afterOthers { [weak self] in self?.endPause() } } else { endPause() }
        }
    }

    private func endPause() {
        isPausing = false
        flush()
    }
}

extension GroupRequest {
    /// Whether it fills a collection's copy, which has a pace of its own, or has to catch up with clients.
    fileprivate var isForCopy: Bool { WriteBody(body).makesWay != nil }

    /// Whether that copy has to catch up. The pace of any other knows nothing of a large document's pieces.
    fileprivate var isForCopyInHurry: Bool { WriteBody(body).makesWay == false }
}
