import CairnBSON
import CairnDatabase
import CairnQuery

// A read at the end of a capped collection may wait for what comes next. It is asked for again when an insertion has been
// applied, and not before; when its time is over, it answers that nothing came.
extension DataGroup {
    /// A read that waits at the end of a capped collection.
    struct Tail {
        var request: GroupRequest
        /// The place that the next document gets: as long as it is free, nothing has come.
        var next: UInt64
        /// When it answers in any case, by the monotonic clock.
        var endsAt: UInt64
        /// The answer that nothing came.
        var reply: GroupReply
        var completion: (Result<GroupReply, GroupFailure>) -> Void
    }

    /// How long a read is ready to wait; nil for one that is not.
    func patience(of request: GroupRequest) -> UInt64? {
        guard request.operation == .find, let milliseconds = ReadBody(request.body).tail?.awaitMilliseconds,
            milliseconds > 0
        else { return nil }
        return milliseconds.multipliedReportingOverflow(by: 1_000_000).partialValue
    }

    func executeTail(
        _ request: GroupRequest, until end: UInt64, _ completion: @escaping (Result<GroupReply, GroupFailure>) -> Void
    ) {
        let first = request.reading(after: ReadBody(request.body).tail?.position ?? 0)
        execute(first) { [weak self] result in
            guard let self, case .success(let reply) = result, reply.documents.isEmpty, clock.nanoseconds < end,
                tails.count < options.tailsMax, case let found = TailReply(reply.body), let next = found.next,
                let position = try? found.position()
            else { return completion(result) }
            // What was looked at need not be looked at again.
            let again = request.reading(after: position)
            park(Tail(request: again, next: next, endsAt: end, reply: reply, completion: completion))
        }
    }

    private func park(_ tail: Tail) {
        lastTail += 1
        let number = lastTail
        tails[number] = tail
        clock.schedule(afterNanoseconds: tail.endsAt - min(tail.endsAt, clock.nanoseconds)) { [weak self] in
            guard let tail = self?.tails.removeValue(forKey: number) else { return }
            tail.completion(.success(tail.reply))
        }
        // The read may have been made elsewhere, while insertions were applied here.
        if hasMore(tail) { later { [weak self] in self?.resume(number) } }
    }

    private func hasMore(_ tail: Tail) -> Bool {
        database.cappedNext(tail.request.collection).map { $0 != tail.next } ?? false
    }

    /// To be called when something was applied.
    func wakeTails() {
        guard !tails.isEmpty else { return }
        for number in tails.keys.sorted() where hasMore(tails[number]!) {
            later { [weak self] in self?.resume(number) }
        }
    }

    /// Has all that wait ask again, as they must when they wait at the wrong replica.
    func wakeAllTails() {
        for number in tails.keys.sorted() { later { [weak self] in self?.resume(number) } }
    }

    private func resume(_ number: UInt64) {
        guard let tail = tails.removeValue(forKey: number) else { return }
        executeTail(tail.request, until: tail.endsAt, tail.completion)
    }
}

extension GroupRequest {
    /// The same read of a capped collection from that place on, without waiting.
    fileprivate func reading(after position: UInt64) -> GroupRequest {
        var (request, body) = (self, ReadBody(body))
        body.tail = TailPlace(after: position)
        request.body = body.document
        return request
    }
}
