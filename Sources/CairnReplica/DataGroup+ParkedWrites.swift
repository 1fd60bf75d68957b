import CairnDatabase

// Writes for which a turn has no time, or that came before the term began. Each flush does a share of them; a herd has
// one share a turn, however many flushes that has.
extension DataGroup {
    /// For so long a herd's writes gather in one log entry. An entry for each share would have their document written
    /// again and again, and the disks busy for everybody.
    static let herdGatherNanoseconds: UInt64 = 10_000_000

    /// Whether a new write need not be parked. It passes a herd in another collection.
    func mayBeginWrite(to collection: CollectionID) -> Bool {
        !(comesBackToWrites ? room.waitsForTerm(in: collection) : room.waitsForTerm) && !clock.isTurnOver
    }

    /// Whether the next flush has some to go on with.
    var hasParked: Bool { room.waitsForTerm && !comesBackToWrites }

    /// Whether the open proposal waits for the herd's next share.
    var gathersHerd: Bool { comesBackToWrites && clock.nanoseconds < herdGathersUntil }

    /// To be called for a request that waits for the open proposal: only a herd waits for a herd.
    func endGathering(unlessOfHerd request: GroupRequest) {
        if herdGathersUntil != 0, !room.waitsForTerm(in: request.collection) { herdGathersUntil = 0 }
    }

    func runParked() {
        guard hasParked, database.isLeading else { return }
        let began = clock.nanoseconds
        while hasTime(since: began), case let now = clock.nanoseconds, let waiting = room.nextForTerm(now: now) {
            // Bulk writes have a pace of their own, so it takes eight times as many of them to make a herd.
            let divisor = waiting.request.documents.count > 1 ? 8 : 1
            defer { clock.noteStep(since: now, waiting: room.countForTerm / divisor) }
            if let reason = interruption(of: waiting) ?? lateness(of: waiting) {
                finish(waiting, .failure(reason))
            } else {
                evaluate(waiting, isNew: false)
            }
        }
        guard hasParked, clock.hasHerd(at: began) else { return }
        comesBackToWrites = true
        clock.afterOthers { [weak self] in
            self?.comesBackToWrites = false
            self?.flush()
        }
    }
}
