import CairnDatabase
import CairnProtocol
import CairnRaft
import CairnScheduling
import DequeModule

/// All that waits in one replica: for what, until when, and what becomes of it when the replica stops leading.
///
/// A *request* waits for a ``Condition`` that the group itself brings about, in a queue for that condition. A ``Watch``
/// waits for anything that applied entries can make true. The room calls nobody back: ``DataGroup`` takes out what may
/// go on, so a completion can never find the room half changed. It is an object because each question to a value would
/// copy all its queues.
///
/// - Invariant: a request is in one queue at most, and is counted from ``admit(_:within:)`` to ``release(_:)``.
/// - Invariant: those that wait for a position are in the order of their positions, those that wait for room in the
///   order of their places.
final class WaitingRoom {
    enum Condition {
        /// That position of the tip is applied. Then the answer is given, or without one the request is evaluated
        /// again.
        case applied(TipPosition, answer: GroupAnswer? = nil, wrote: Bool = false)
        /// Writes can be evaluated in this term, and the loop has time for one. Collections take turns.
        case term
        /// Others have had their turn, so a large write may have its next slice.
        case turn
        /// Little is under way, so a large document may be written.
        case room
        /// That entry of the log is applied, so a read sees all that was acknowledged before it came.
        case index(LogIndex)
        /// That transaction has ended, or the request has waited long enough. Then it waits as for ``term``.
        case end(of: SessionStamp)
    }

    /// What a leader can lose. It loses its tip with its office, and also when the log refuses an entry.
    enum Loss {
        case tip, office
    }

    struct Held {
        let position: TipPosition
        let waiting: Waiting
        let answer: GroupAnswer?
        /// Whether `position` has something that the request wrote.
        let wrote: Bool
    }

    /// Somebody who waits until applied entries have made something true.
    struct Watch {
        enum Ending {
            case met, late, officeLost
        }

        /// When nobody waits any more, by the monotonic clock.
        let deadline: UInt64
        /// Whether it waits at the wrong replica once this one stops leading.
        let needsOffice: Bool
        let isMet: () -> Bool
        let resume: (Ending) -> Void
    }

    /// Requests that have no answer yet, in a queue or among the readers.
    private(set) var count = 0
    private var byteCount = 0
    private var held: Deque<Held> = []
    private var forTerm = FairQueue<CollectionID, Waiting>()
    private var forTurn: Deque<Waiting> = []
    private var forRoom: Deque<Waiting> = []
    private var forIndex: Deque<(index: LogIndex, waiting: Waiting)> = []
    private(set) var forTransaction: [SessionStamp: [Waiting]] = [:]
    private var watches: [(number: UInt64, watch: Watch)] = []
    private var lastPlace: UInt64 = 0
    private var lastWatch: UInt64 = 0

    /// Requests up to this length have an eighth more of the bytes, so that long ones cannot keep them out.
    private static let shortBytes = 16 << 10

    // MARK: - Coming and going

    /// Counts a request.
    ///
    /// - Returns: false, and counts nothing, when that would be more than the options allow.
    func admit(_ waiting: Waiting, within options: DataGroupOptions) -> Bool {
        let reserve = waiting.byteCount <= Self.shortBytes ? options.requestBytesMax / 8 : 0
        guard count < options.requestsMax, byteCount + waiting.byteCount - reserve <= options.requestBytesMax else {
            return false
        }
        count += 1
        byteCount += waiting.byteCount
        return true
    }

    func release(_ waiting: Waiting) {
        count -= 1
        byteCount -= waiting.byteCount
    }

    func seat(_ waiting: Waiting, until condition: Condition) {
        switch condition {
        case .applied(let position, let answer, let wrote):
            // Kept in the order of arrival: an answer behind one that rests on more waits a moment longer than it must.
            let position = max(position, held.last?.position ?? 0)
            held.append(Held(position: position, waiting: waiting, answer: answer, wrote: wrote))
        case .term: forTerm.append(waiting, to: waiting.request.collection)
        case .turn: forTurn.append(waiting)
        case .index(let index): forIndex.append((index, waiting))
        case .end(let id): forTransaction[id, default: []].append(waiting)
        case .room:
            // A write that had its turn, went to the readers, and finds the room taken gets its old place back. From
            // the end of the queue the same could happen to it again and again.
            if waiting.place == 0 {
                lastPlace += 1
                waiting.place = lastPlace
            }
            forRoom.insert(waiting, at: forRoom.lastIndex { $0.place < waiting.place }.map { $0 + 1 } ?? 0)
        }
    }

    // MARK: - Who may go on

    func hasHeld(through position: TipPosition) -> Bool { held.first.map { $0.position <= position } ?? false }

    func nextHeld(through position: TipPosition) -> Held? {
        hasHeld(through: position) ? held.popFirst() : nil
    }

    var waitsForTerm: Bool { !forTerm.isEmpty }

    func nextForTerm(now: UInt64) -> Waiting? { forTerm.popNext(now: now) }

    var countForTurn: Int { forTurn.count }

    func nextForTurn() -> Waiting? { forTurn.popFirst() }

    var waitsForReservation: Bool { !forRoom.isEmpty }

    func nextForRoom() -> Waiting? { forRoom.popFirst() }

    func hasReads(through index: @autoclosure () -> LogIndex) -> Bool { forIndex.contains { $0.index <= index() } }

    func nextRead(through index: LogIndex) -> Waiting? {
        guard let place = forIndex.firstIndex(where: { $0.index <= index }) else { return nil }
        return forIndex.remove(at: place).waiting
    }

    /// Lets those go on that wait for a transaction, in the order in which they came.
    func wake(after id: SessionStamp) {
        for waiting in forTransaction.removeValue(forKey: id) ?? [] { seat(waiting, until: .term) }
    }

    /// The same for some of those that wait for any.
    func wake(where isMeant: (Waiting) -> Bool) {
        for id in forTransaction.keys.sorted() {
            let all = forTransaction[id] ?? []
            let staying = all.filter { !isMeant($0) }
            guard staying.count < all.count else { continue }
            for waiting in all where isMeant(waiting) { seat(waiting, until: .term) }
            forTransaction[id] = staying.isEmpty ? nil : staying
        }
    }

    // MARK: - Who may not

    /// The large write with that token, while it waits for its next slice.
    func pausedWrite(token: UInt64) -> Waiting? {
        held.first { $0.answer == nil && $0.waiting.request.token == token }?.waiting
            ?? forTurn.first { $0.request.token == token } ?? forRoom.first { $0.request.token == token }
            ?? forTransaction.values.joined().first { $0.request.token == token }
    }

    /// Those that wait for room. It may take long until there is some, and on a full disk there is none.
    var waitingForRoom: [Waiting] { Array(forRoom) }

    func unseat(fromRoom leaving: [Waiting]) {
        let leaving = Set(leaving.map(ObjectIdentifier.init))
        forRoom.removeAll { leaving.contains(ObjectIdentifier($0)) }
    }

    /// Takes out the requests whose condition can no longer come true here.
    ///
    /// - Returns: with each, whether something of it may have been carried out. If not, it may go to the next leader.
    func evict(after loss: Loss) -> [(waiting: Waiting, mayHaveActed: Bool)] {
        switch loss {
        case .tip:
            wake { _ in true }
            defer { (held, forTurn, forRoom) = ([], [], []) }
            return held.map { ($0.waiting, true) } + (forTurn + forRoom).map { ($0, $0.isBegun) }
        case .office:
            defer { (forTerm, forIndex) = (FairQueue(), []) }
            return forTerm.elements.map { ($0, $0.isBegun) } + forIndex.map { ($0.waiting, false) }
        }
    }

    /// Takes out the requests that wait for the log and were late at that time. O(requests).
    func evict(lateAt time: UInt64) -> [Waiting] {
        let isLate = { (waiting: Waiting) in waiting.isLate(at: time) }
        let late = (held.map(\.waiting) + forTerm.elements + forTurn + forIndex.map(\.waiting)).filter(isLate)
        guard !late.isEmpty else { return [] }
        held.removeAll { isLate($0.waiting) }
        forTurn.removeAll(where: isLate)
        forIndex.removeAll { isLate($0.waiting) }
        for waiting in exchange(&forTerm, with: FairQueue()).elements where !isLate(waiting) {
            seat(waiting, until: .term)
        }
        return late
    }

    // MARK: - Watches

    var watchCount: Int { watches.count }

    /// - Returns: the watch's number.
    func add(_ watch: Watch) -> UInt64 {
        lastWatch += 1
        watches.append((lastWatch, watch))
        return lastWatch
    }

    /// Takes out a watch, if it is still there.
    func takeWatch(_ number: UInt64) -> Watch? {
        watches.firstIndex { $0.number == number }.map { watches.remove(at: $0).watch }
    }

    /// Takes out the watches that end so, the oldest first.
    func takeWatches(that ending: Watch.Ending, now: @autoclosure () -> UInt64) -> [Watch] {
        var taken: [Watch] = []
        watches.removeAll { _, watch in
            let ends =
                switch ending {
                case .met: watch.isMet()
                case .late: watch.deadline <= now()
                case .officeLost: watch.needsOffice
                }
            if ends { taken.append(watch) }
            return ends
        }
        return taken
    }

    // MARK: - Invariants

    /// Traps unless the invariants hold, and nobody waits for what the replica has lost. O(requests).
    func checkInvariants(hasTip: Bool, hasOffice: Bool) {
        let seated =
            held.map(\.waiting) + forTerm.elements + forTurn + forRoom + forIndex.map(\.waiting)
            + forTransaction.values.joined()
        precondition(Set(seated.map(ObjectIdentifier.init)).count == seated.count, "a request is in two queues")
        precondition(seated.count <= count, "\(seated.count) requests wait, and \(count) are counted")
        let bytes = seated.reduce(0) { $0 + $1.byteCount }
        precondition(
            bytes <= byteCount && (count > 0 || byteCount == 0), "\(byteCount) bytes are counted, \(bytes) wait")
        precondition(
            zip(held, held.dropFirst()).allSatisfy { $0.position <= $1.position }, "positions are out of order")
        precondition(zip(forRoom, forRoom.dropFirst()).allSatisfy { $0.place < $1.place }, "places are out of order")
        precondition(
            hasTip || held.isEmpty && forTurn.isEmpty && forRoom.isEmpty && forTransaction.isEmpty,
            "requests wait for a lost tip")
        precondition(hasOffice || forTerm.isEmpty, "writes wait for a term on a follower")
    }
}
