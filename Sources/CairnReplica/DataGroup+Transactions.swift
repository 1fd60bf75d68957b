import CairnDatabase
import CairnProtocol

// Requests that wait for a transaction's end.
extension DataGroup {
    private static let blockedLookNanoseconds: UInt64 = 10_000_000

    func block(_ waiting: Waiting, by id: SessionStamp) {
        room.seat(waiting, until: .end(of: id))
        if waiting.hasLimitedPatience { lookAtBlockedLater() }
    }

    /// One timer for all of them: most go on long before their time is over.
    private func lookAtBlockedLater() {
        guard !looksAtBlocked else { return }
        looksAtBlocked = true
        clock.schedule(afterNanoseconds: Self.blockedLookNanoseconds) { [weak self] in
            guard let self else { return }
            let (now, milliseconds) = (clock.nanoseconds, context.monotonicMilliseconds)
            room.wake { $0.isLate(at: now) || $0.course.patienceEnd ?? .max <= milliseconds }
            looksAtBlocked = false
            flush()
            if room.forTransaction.values.joined().contains(where: \.hasLimitedPatience) { lookAtBlockedLater() }
        }
    }

    public var hasUnreplicatedWork: Bool { database.hasOpenTransactions }

    /// What this leader needs a router for. To be asked about once a second.
    public var errands: TransactionErrands { database.errands(context) }

    /// The transactions that this leader holds something of, and the requests that wait for each.
    public var transactions: [(status: GroupDatabase.TransactionStatus, waiting: [GroupRequest])] {
        database.transactions(context).map { ($0, room.forTransaction[$0.id]?.map(\.request) ?? []) }
    }
}

extension Waiting {
    fileprivate var hasLimitedPatience: Bool { deadline != nil || course.patienceEnd != nil }
}
