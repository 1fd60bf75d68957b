import CairnRaft

/// A replica's linearizable reads that have no lease (Ongaro's thesis, section 6.4).
///
/// A read waits for a round of heartbeats to begin, then for a majority to confirm that round, then for its index to be
/// applied. Reads that come while a round is under way share the next one. A completion may add reads, so each is
/// called only after the queue has let go of it.
final class ReadIndexQueue {
    private struct Read {
        let askedAt: UInt64
        let completion: (Result<LogIndex, GroupReadError>) -> Void
    }

    private var waiting: [Read] = []
    private var round: (context: UInt64, reads: [Read])?
    private var confirmed: [(index: LogIndex, reads: [Read])] = []
    private var lastContext: UInt64 = 0

    var hasWaiting: Bool { !waiting.isEmpty }
    var hasConfirmed: Bool { !confirmed.isEmpty }

    func add(at now: UInt64, completion: @escaping (Result<LogIndex, GroupReadError>) -> Void) {
        waiting.append(Read(askedAt: now, completion: completion))
    }

    /// Makes a round of the reads that wait, unless one is under way.
    ///
    /// - Returns: the context under which the core is to confirm it.
    func beginRound() -> UInt64? {
        guard round == nil, hasWaiting else { return nil }
        lastContext += 1
        round = (lastContext, exchange(&waiting, with: []))
        return lastContext
    }

    func confirmRound(_ context: UInt64, at index: LogIndex) {
        if let reads = takeRound(context) { confirmed.append((index, reads)) }
    }

    func failRound(_ context: UInt64, with error: GroupReadError) { fail(takeRound(context) ?? [], with: error) }

    /// Completes the confirmed reads whose index is applied.
    func answer(through applied: LogIndex) {
        let due = confirmed.filter { $0.index <= applied }
        confirmed.removeAll { $0.index <= applied }
        for (index, reads) in due {
            for read in reads { read.completion(.success(index)) }
        }
    }

    /// Fails the reads that were asked before `time`, and those that share their round: a majority that does not
    /// answer must not hold clients for ever.
    ///
    /// - Returns: whether a round has ended, so that the next one may begin.
    func expire(askedBefore time: UInt64) -> Bool {
        let late = round.flatMap { $0.reads[0].askedAt < time ? $0.context : nil }
        if let late { failRound(late, with: .timedOut) }
        if let first = waiting.first, first.askedAt < time { failWaiting(with: .timedOut) }
        return late != nil
    }

    func failWaiting(with error: GroupReadError) { fail(exchange(&waiting, with: []), with: error) }

    func failAll(with error: GroupReadError) {
        let reads = waiting + (round?.reads ?? []) + confirmed.flatMap(\.reads)
        (waiting, round, confirmed) = ([], nil, [])
        fail(reads, with: error)
    }

    private func takeRound(_ context: UInt64) -> [Read]? { round?.context == context ? round.take()?.reads : nil }

    private func fail(_ reads: [Read], with error: GroupReadError) {
        for read in reads { read.completion(.failure(error)) }
    }
}
