import CairnDatabase
import CairnProtocol
import CairnRaft
import CairnScheduling
import DequeModule

/// The requests that wait in one replica, in a queue for each ``Condition``, and the bound on their number and bytes.
///
/// It calls nobody back: others take out what may go on, so a completion never finds the queues half changed.
///
/// - Invariant: a request is in one queue at most, and is counted from ``admit(_:within:)`` to ``release(_:)``.
/// - Invariant: those that wait for a position are in the order of their positions, those that wait for the reservation
///   in the order of their places.
final class WaitQueues {
    enum Condition {
        /// That position of the tip is applied. Then the answer is given, or without one the request is evaluated
        /// again.
        case applied(TipPosition, answer: GroupAnswer? = nil, wrote: Bool = false)
        /// Writes can be evaluated in this term, and the loop has time for one. Each collection has a lane.
        case evaluation
        /// Other requests have run, so a large write may have its next time slice.
        case slice
        /// The reservation for large documents is free.
        case reservation
        /// That entry of the log is applied, so a read sees all that was acknowledged before it came.
        case index(LogIndex)
        /// That transaction has ended, or the request has waited long enough. Then it waits as for ``evaluation``.
        case end(of: SessionStamp)
    }

    /// What a leader can lose. It loses its tip with its leadership, and also when the log refuses an entry.
    enum Loss {
        case tip, leadership
    }

    struct Held {
        let position: TipPosition
        let pending: PendingRequest
        let answer: GroupAnswer?
        /// Whether `position` has something that the request wrote.
        let wrote: Bool
    }

    /// Requests that have no answer yet, in a queue or on a worker.
    private(set) var count = 0
    private var byteCount = 0
    private var held: Deque<Held> = []
    private var forEvaluation = FairQueue<CollectionID, PendingRequest>()
    private var forSlice: Deque<PendingRequest> = []
    private(set) var forReservation: Deque<PendingRequest> = []
    private var forIndex: Deque<(index: LogIndex, pending: PendingRequest)> = []
    private(set) var forTransaction: [SessionStamp: [PendingRequest]] = [:]
    private var lastPlace: UInt64 = 0

    /// Requests up to this length have an eighth more of the bytes, so that long ones cannot keep them out.
    private static let shortBytes = 16 << 10

    // MARK: - Admission

    /// Counts a request.
    ///
    /// - Returns: false, and counts nothing, when that would be more than the options allow.
    func admit(_ pending: PendingRequest, within options: DataGroupOptions) -> Bool {
        let reserve = pending.byteCount <= Self.shortBytes ? options.requestBytesMax / 8 : 0
        guard count < options.requestsMax, byteCount + pending.byteCount - reserve <= options.requestBytesMax else {
            return false
        }
        count += 1
        byteCount += pending.byteCount
        return true
    }

    func release(_ pending: PendingRequest) {
        count -= 1
        byteCount -= pending.byteCount
    }

    func enqueue(_ pending: PendingRequest, until condition: Condition) {
        switch condition {
        case .applied(let position, let answer, let wrote):
            // Kept in the order of arrival: an answer behind one that rests on more waits a moment longer than it must.
            let position = max(position, held.last?.position ?? 0)
            held.append(Held(position: position, pending: pending, answer: answer, wrote: wrote))
        case .evaluation: forEvaluation.append(pending, to: pending.request.collection)
        case .slice: forSlice.append(pending)
        case .index(let index): forIndex.append((index, pending))
        case .end(let id): forTransaction[id, default: []].append(pending)
        case .reservation:
            // A write that comes back from a worker and finds the reservation taken gets its old place back. From the
            // end of the queue the same could happen to it again and again.
            if pending.place == 0 {
                lastPlace += 1
                pending.place = lastPlace
            }
            forReservation.insert(
                pending, at: forReservation.lastIndex { $0.place < pending.place }.map { $0 + 1 } ?? 0)
        }
    }

    // MARK: - Dequeuing

    func hasHeld(through position: TipPosition) -> Bool { held.first.map { $0.position <= position } ?? false }

    func nextHeld(through position: TipPosition) -> Held? {
        hasHeld(through: position) ? held.popFirst() : nil
    }

    var waitsForEvaluation: Bool { !forEvaluation.isEmpty }

    func nextForEvaluation(now: UInt64) -> PendingRequest? { forEvaluation.popNext(now: now) }

    var countForSlice: Int { forSlice.count }

    func nextForSlice() -> PendingRequest? { forSlice.popFirst() }

    var waitsForReservation: Bool { !forReservation.isEmpty }

    func nextForReservation() -> PendingRequest? { forReservation.popFirst() }

    func hasReads(through index: @autoclosure () -> LogIndex) -> Bool { forIndex.contains { $0.index <= index() } }

    func nextRead(through index: LogIndex) -> PendingRequest? {
        guard let place = forIndex.firstIndex(where: { $0.index <= index }) else { return nil }
        return forIndex.remove(at: place).pending
    }

    /// Lets those go on that wait for a transaction, in the order in which they came.
    func wake(after id: SessionStamp) {
        for pending in forTransaction.removeValue(forKey: id) ?? [] { enqueue(pending, until: .evaluation) }
    }

    /// The same for some of those that wait for any.
    func wake(where isMeant: (PendingRequest) -> Bool) {
        for id in forTransaction.keys.sorted() {
            let all = forTransaction[id] ?? []
            let staying = all.filter { !isMeant($0) }
            guard staying.count < all.count else { continue }
            for pending in all where isMeant(pending) { enqueue(pending, until: .evaluation) }
            forTransaction[id] = staying.isEmpty ? nil : staying
        }
    }

    // MARK: - Interruption and eviction

    /// The large write with that token, while it waits for its next slice.
    func pausedWrite(token: UInt64) -> PendingRequest? {
        held.first { $0.answer == nil && $0.pending.request.token == token }?.pending
            ?? forSlice.first { $0.request.token == token } ?? forReservation.first { $0.request.token == token }
            ?? forTransaction.values.joined().first { $0.request.token == token }
    }

    /// Takes out those that wait for the reservation and for which there is a reason to end.
    func evictFromReservation(_ reason: (PendingRequest) -> GroupFailure?) -> [(PendingRequest, GroupFailure)] {
        var ended: [(PendingRequest, GroupFailure)] = []
        for pending in exchange(&forReservation, with: []) {
            if let reason = reason(pending) { ended.append((pending, reason)) } else { forReservation.append(pending) }
        }
        return ended
    }

    /// Takes out the requests whose condition can no longer come true here.
    ///
    /// - Returns: with each, whether something of it may have been carried out. If not, it may go to the next leader.
    func evict(after loss: Loss) -> [(pending: PendingRequest, mayHaveActed: Bool)] {
        switch loss {
        case .tip:
            wake { _ in true }
            defer { (held, forSlice, forReservation) = ([], [], []) }
            return held.map { ($0.pending, true) } + (forSlice + forReservation).map { ($0, $0.isBegun) }
        case .leadership:
            defer { (forEvaluation, forIndex) = (FairQueue(), []) }
            return forEvaluation.elements.map { ($0, $0.isBegun) } + forIndex.map { ($0.pending, false) }
        }
    }

    /// Takes out the requests that wait for the log and were late at that time. O(requests).
    func evict(lateAt time: UInt64) -> [PendingRequest] {
        let isLate = { (pending: PendingRequest) in pending.isLate(at: time) }
        let late = (held.map(\.pending) + forEvaluation.elements + forSlice + forIndex.map(\.pending)).filter(isLate)
        guard !late.isEmpty else { return [] }
        held.removeAll { isLate($0.pending) }
        forSlice.removeAll(where: isLate)
        forIndex.removeAll { isLate($0.pending) }
        for pending in exchange(&forEvaluation, with: FairQueue()).elements where !isLate(pending) {
            enqueue(pending, until: .evaluation)
        }
        return late
    }

    // MARK: - Invariants

    /// Traps unless the invariants hold, and nobody waits for what the replica has lost. O(requests).
    func checkInvariants(hasTip: Bool, isLeader: Bool) {
        let queued =
            held.map(\.pending) + forEvaluation.elements + forSlice + forReservation + forIndex.map(\.pending)
            + forTransaction.values.joined()
        precondition(Set(queued.map(ObjectIdentifier.init)).count == queued.count, "a request is in two queues")
        precondition(queued.count <= count, "\(queued.count) requests wait, and \(count) are counted")
        let bytes = queued.reduce(0) { $0 + $1.byteCount }
        precondition(
            bytes <= byteCount && (count > 0 || byteCount == 0), "\(byteCount) bytes are counted, \(bytes) wait")
        precondition(
            zip(held, held.dropFirst()).allSatisfy { $0.position <= $1.position }, "positions are out of order")
        precondition(
            zip(forReservation, forReservation.dropFirst()).allSatisfy { $0.place < $1.place },
            "places are out of order")
        precondition(
            hasTip || held.isEmpty && forSlice.isEmpty && forReservation.isEmpty && forTransaction.isEmpty,
            "requests wait for a lost tip")
        precondition(isLeader || forEvaluation.isEmpty, "writes wait for a term on a follower")
    }
}
