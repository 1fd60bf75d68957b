import CairnProtocol

/// Says when the work that a loop has cut into shares waits for a short request of somebody else.
///
/// A single write needs a dozen turns of three loops and their logs. Between any two a share would begin, and it would
/// wait for each. So a loaded loop begins none until the request has its answer. That leaves the loop idle, which is
/// why it holds for few requests only, for a moment, and for no more than half of the time.
struct Precedence {
    /// For so long after its beginning a request is waited for. That is several commits: one that has met a share on
    /// another loop is late already, and without precedence it would meet one in each of its remaining turns.
    static let patienceNanoseconds: UInt64 = 12_000_000
    /// More short requests at once are a load themselves.
    static let requestsOfCollectionMax = 2
    static let requestsMax = 4
    /// For so long a load is expected to go on.
    static let memoryNanoseconds: UInt64 = 100_000_000
    /// Waiting that can be saved up.
    static let creditNanosecondsMax: Int64 = 10_000_000
    private static let crowdsMax = 8

    /// Zero when the loop has no load, so that a request need not read the clock.
    private var loadedUntil: UInt64 = 0
    private var underWay: [(ticket: UInt64, collection: CollectionID, began: UInt64)] = []
    private var lastTicket: UInt64 = 0
    /// Collections whose requests have no precedence; nil stands for all.
    private var crowds: [(collection: CollectionID?, until: UInt64)] = []
    private var credit = creditNanosecondsMax
    private var creditedAt: UInt64 = 0
    private(set) var isWaiting = false

    var isLoaded: Bool { loadedUntil != 0 }

    /// Notes that the loop has work which could wait.
    mutating func noteLoad(at now: UInt64) { loadedUntil = now &+ Self.memoryNanoseconds }

    /// Notes a short request.
    ///
    /// - Returns: what ``end(_:)`` is to be called with; nil when it has no precedence.
    mutating func begin(in collection: CollectionID, at now: UInt64) -> UInt64? {
        guard now < loadedUntil else {
            loadedUntil = 0
            return nil
        }
        if crowds.contains(where: { now < $0.until && $0.collection ?? collection == collection }) { return nil }
        if underWay.count(where: { $0.collection == collection }) == Self.requestsOfCollectionMax {
            noteCrowd(in: collection, at: now)
        } else if underWay.count == Self.requestsMax {
            noteCrowd(in: nil, at: now)
        } else {
            lastTicket += 1
            underWay.append((lastTicket, collection, now))
            return lastTicket
        }
        return nil
    }

    mutating func end(_ ticket: UInt64) { underWay.removeAll { $0.ticket == ticket } }

    private mutating func noteCrowd(in collection: CollectionID?, at now: UInt64) {
        crowds.removeAll { $0.until <= now }
        let crowd = crowds.count < Self.crowdsMax ? collection : nil
        crowds.append((crowd, now &+ Self.memoryNanoseconds))
        underWay.removeAll { crowd == nil || $0.collection == crowd }
    }

    /// For how long a share would have to wait, unless the requests end sooner; nil when it may begin.
    func wait(at now: UInt64) -> UInt64? {
        guard let end = underWay.last.map({ $0.began &+ Self.patienceNanoseconds }), now < end, credit(at: now) > 0
        else { return nil }
        return end - now
    }

    /// Notes that shares wait from now on, or no longer.
    mutating func setWaiting(_ waits: Bool, at now: UInt64) {
        (credit, creditedAt, isWaiting) = (credit(at: now), now, waits)
    }

    private func credit(at now: UInt64) -> Int64 {
        let passed = Int64(min(now &- creditedAt, Self.memoryNanoseconds))
        return isWaiting ? credit - passed : min(credit + passed, Self.creditNanosecondsMax)
    }
}
