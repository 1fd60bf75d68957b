import CairnDatabase

// Writes for which an iteration has no time, or that came before the term began. They wait in a fair queue with a lane
// for each collection, and each flush evaluates a time slice of them.
extension DataGroup {
    /// Whether a new write need not be parked.
    var mayBeginWrite: Bool { !room.waitsForTerm && !clock.isSliceSpent }

    func runParked() {
        guard room.waitsForTerm, database.isLeading else { return }
        let began = clock.nanoseconds
        while hasTime(since: began), let waiting = room.nextForTerm(now: clock.nanoseconds) {
            if let reason = interruption(of: waiting) ?? lateness(of: waiting) {
                finish(waiting, .failure(reason))
            } else {
                evaluate(waiting, isNew: false)
            }
        }
    }
}
