/// Those who wait until a replica's applied entries have made something true.
final class Watches {
    enum Ending {
        case met, late, leadershipLost
    }

    private struct Watch {
        let number: UInt64
        let deadline: UInt64
        let needsLeader: Bool
        let isMet: () -> Bool
        let resume: (Ending) -> Void
    }

    private let deliveries: Deliveries
    /// The oldest first.
    private var watches: [Watch] = []
    private var lastNumber: UInt64 = 0

    init(_ deliveries: Deliveries) { self.deliveries = deliveries }

    var count: Int { watches.count }

    /// Calls `resume` once, never before this returns.
    ///
    /// - Parameters:
    ///   - deadline: when nobody waits any more, by the monotonic clock.
    ///   - needsLeader: whether the watch is at the wrong replica once this one stops leading.
    /// - Returns: the watch's number; nil if it is met already, as when entries were applied during an offloaded read.
    @discardableResult
    func add(
        deadline: UInt64, needsLeader: Bool, isMet: @escaping () -> Bool, resume: @escaping (Ending) -> Void
    ) -> UInt64? {
        guard !isMet() else {
            deliveries.append { resume(.met) }
            return nil
        }
        lastNumber += 1
        watches.append(
            Watch(number: lastNumber, deadline: deadline, needsLeader: needsLeader, isMet: isMet, resume: resume))
        return lastNumber
    }

    /// Resumes a watch at once as late, if it is still there.
    func expire(_ number: UInt64) {
        if let place = watches.firstIndex(where: { $0.number == number }) { watches.remove(at: place).resume(.late) }
    }

    func endMet() { end(.met) { $0.isMet() } }

    func endLate(at now: UInt64) { end(.late) { $0.deadline <= now } }

    func endLeadership() { end(.leadershipLost, where: \.needsLeader) }

    /// Has watches resumed at the next flush.
    private func end(_ ending: Ending, where ends: (Watch) -> Bool) {
        guard !watches.isEmpty else { return }
        watches.removeAll { watch in
            guard ends(watch) else { return false }
            deliveries.append { watch.resume(ending) }
            return true
        }
    }
}
