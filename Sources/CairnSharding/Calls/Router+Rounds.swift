import CairnQuery

// The one place that decides what a command does when the catalog has changed under it.
extension Router {
    /// Does a round of work with the present owners of a collection, and again with the next ones while it throws
    /// ``QueryError/stale``.
    ///
    /// - Parameters:
    ///   - known: the descriptor for the first round; nil for what the router remembers.
    ///   - creates: whether a collection that is missing is made, as by a first write.
    ///   - round: is told whether the descriptor was just read from the catalog because a group refused the last one.
    /// - Returns: nil when there is no such collection, or none any more.
    func withOwners<Value>(
        of namespace: Namespace, known: CollectionDescriptor? = nil, creates: @autoclosure () -> Bool = false,
        _ context: CommandContext, _ round: (CollectionDescriptor, _ isRepeated: Bool) async throws(QueryError) -> Value
    ) async throws(QueryError) -> Value? {
        try await repeatingWhileStale(context) { (isRepeated) async throws(QueryError) -> Value? in
            let descriptor =
                if let known, !isRepeated { known } else if creates() {
                    try await collectionForWriting(namespace, fresh: isRepeated, context)
                } else {
                    try await collection(namespace, fresh: isRepeated, context)
                }
            guard let descriptor else { return nil }
            return try await round(descriptor, isRepeated)
        }
    }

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

    func sleep(nanoseconds: UInt64) async {
        await withCheckedContinuation { continuation in
            clock.schedule(afterNanoseconds: nanoseconds) { continuation.resume() }
        }
    }
}
