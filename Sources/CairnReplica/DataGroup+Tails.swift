import CairnBSON
import CairnDatabase
import CairnProtocol
import CairnQuery

// A read at the end of a capped collection may wait for what comes next. It is asked for again when an insertion has
// been applied, and not before; when its time is over, it answers that nothing came.
extension DataGroup {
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
        let goOn = opaque { [weak self] result in
            guard let self, case .success(let reply) = result, reply.documents.isEmpty, clock.nanoseconds < end,
                room.watchCount < options.tailsMax, case let found = TailReply(reply.body), let next = found.next,
                let position = try? found.position()
            else { return completion(result) }
            // What was looked at need not be looked at again.
            let again = request.reading(after: position)
            wait(again, for: next, until: end, otherwise: reply, completion)
        }
        execute(first, completion: goOn)
    }

    /// - Parameters:
    ///   - next: the place that the next document gets. As long as it is free, nothing has come.
    ///   - nothing: the answer when the time is over.
    private func wait(
        _ request: GroupRequest, for next: UInt64, until end: UInt64, otherwise nothing: GroupReply,
        _ completion: @escaping (Result<GroupReply, GroupFailure>) -> Void
    ) {
        let watch = WaitingRoom.Watch(
            deadline: end, needsOffice: true,
            isMet: { [database] in database.cappedNext(request.collection).map { $0 != next } ?? false },
            resume: { [weak self] ending in
                guard let self, ending != .late else { return completion(.success(nothing)) }
                // One insertion may wake thousands, and the group's other answers are not to wait behind them.
                guard clock.isSliceSpent else { return executeTail(request, until: end, completion) }
                putOff(request, completion) { $0.executeTail(request, until: end, completion) }
            })
        // The read may have been made elsewhere, while insertions were applied here.
        guard !watch.isMet() else { return later { watch.resume(.met) } }
        let number = room.add(watch)
        // A client notices the end of its wait, so that does not wait for the next tick.
        clock.schedule(afterNanoseconds: end - min(end, clock.nanoseconds)) { [weak self] in
            self?.room.takeWatch(number)?.resume(.late)
        }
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
