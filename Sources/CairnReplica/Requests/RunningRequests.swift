import CairnQuery

/// The requests that run on workers, by the tokens that routers gave them, so that they can be interrupted.
struct RunningRequests {
    private var interruptions: [UInt64: Interruption] = [:]
    /// The last tokens that were to be interrupted and not found. Their requests may still wait in some queue.
    private var early = RecentTokens()

    var isEmpty: Bool { interruptions.isEmpty }

    subscript(token: UInt64) -> Interruption? { interruptions[token] }

    mutating func begin(_ token: UInt64, _ interruption: Interruption) {
        interruptions[token] = interruption
        if early.contains(token) { interruption.raise() }
    }

    mutating func end(_ token: UInt64) { interruptions[token] = nil }

    /// Has a request interrupted if it begins to run later.
    mutating func interruptOnArrival(_ token: UInt64) { early.insert(token) }

    func interruptAll() { for interruption in interruptions.values { interruption.raise() } }
}
