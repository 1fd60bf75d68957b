import CairnBSON
import CairnProtocol

extension Level {
    /// A cluster is at the first level only from its start until its nodes have met. Until then groups take no
    /// transactions and record no changes.
    static let aboveFirst = Level(rawValue: first.rawValue + 1)
}

// How a command waits for the cluster: for the catalog to come to rest, and for a level.
extension GroupCaller {
    /// How long a command waits for a new cluster to find its level.
    private static let levelPatienceNanoseconds: UInt64 = 5_000_000_000

    /// Does a round of work, and again while it throws ``QueryError/stale``, a little later each time.
    ///
    /// - Throws: code 6 when the catalog does not come to rest before the deadline, or within
    ///   ``RouterOptions/staleRetriesMax`` rounds.
    func repeatingWhileStale<Value>(
        _ context: CommandContext, _ round: (_ isRepeated: Bool) async throws(QueryError) -> Value
    ) async throws(QueryError) -> Value {
        var repetitions = 0
        while true {
            do throws(QueryError) { return try await round(repetitions > 0) } catch  where error.isStale {}
            repetitions += 1
            if Task.isCancelled { throw QueryError(.interrupted, "operation was interrupted: its client is gone") }
            guard repetitions <= options.staleRetriesMax, clock.nanoseconds < context.deadline else {
                throw QueryError(.hostUnreachable, "the collection's placement did not come to rest in time")
            }
            // The first time a fresh look is all that is needed. Later a change is under way that takes its time.
            guard repetitions > 1 else { continue }
            let pause = options.retryPauseNanoseconds << UInt64(min(repetitions - 2, 5))
            await sleep(nanoseconds: min(pause, 250_000_000))
        }
    }

    /// - Throws: code 115 when the cluster does not rise to that level soon.
    func require(_ needed: Level, for what: String) async throws(QueryError) {
        let end = clock.nanoseconds + Self.levelPatienceNanoseconds
        while await !isAt(needed) {
            guard clock.nanoseconds < end else {
                throw QueryError(
                    .commandNotSupported,
                    "\(what) need a higher cluster level, and this router knows of level \(level): upgrade all nodes, "
                        + "and leave node.level out")
            }
            await sleep(nanoseconds: askForLevel == nil ? 20_000_000 : 200_000_000)
        }
    }

    /// As ``isAt(_:)``, but a new cluster gets a moment in which its nodes hear of each other. That is waited for once.
    func settles(at needed: Level) async -> Bool {
        if level < .previous, !hasAwaitedLevel {
            let end = clock.nanoseconds + Self.levelPatienceNanoseconds
            while await !isAt(.previous), clock.nanoseconds < end { await sleep(nanoseconds: 20_000_000) }
            hasAwaitedLevel = true
        }
        return await isAt(needed)
    }

    /// Whether the cluster has that level by now.
    func isAt(_ needed: Level) async -> Bool {
        if level < needed { await askForLevel?() }
        return level >= needed
    }

    func sleep(nanoseconds: UInt64) async {
        await withCheckedContinuation { continuation in
            clock.schedule(afterNanoseconds: nanoseconds) { continuation.resume() }
        }
    }
}
