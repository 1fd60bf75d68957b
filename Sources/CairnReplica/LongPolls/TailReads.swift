import CairnBSON
import CairnDatabase
import CairnProtocol
import CairnScheduling

/// Reads at the end of a capped collection that wait for what comes next.
///
/// Such a read is repeated when an insertion has been applied, and not before. When its time is over, it answers that
/// nothing came.
final class TailReads {
    private let replica: ReplicaContext
    private let intake: RequestIntake

    init(_ replica: ReplicaContext, _ intake: RequestIntake) { (self.replica, self.intake) = (replica, intake) }

    /// Starts any `find`; only one that asks for it waits.
    func find(_ request: GroupRequest, _ completion: @escaping GroupCompletion) {
        guard let milliseconds = ReadBody(request.body).tail?.awaitMilliseconds, milliseconds > 0 else {
            return intake.start(request, completion: completion)
        }
        let first = request.reading(after: ReadBody(request.body).tail?.position ?? 0)
        read(first, until: replica.clock.nanoseconds &+ milliseconds &* 1_000_000, completion)
    }

    private func read(_ request: GroupRequest, until end: UInt64, _ completion: @escaping GroupCompletion) {
        intake.start(request) { [weak self] result in
            guard let self, case .success(let reply) = result, reply.documents.isEmpty, replica.clock.nanoseconds < end,
                replica.watches.count < replica.options.tailsMax, case let found = TailReply(reply.body),
                let next = found.next,
                let position = try? found.position()
            else { return completion(result) }
            // What was looked at need not be looked at again.
            wait(request.reading(after: position), for: next, until: end, otherwise: reply, completion)
        }
    }

    /// - Parameters:
    ///   - next: the place that the next document gets. As long as it is free, nothing has come.
    ///   - nothing: the answer when the time is over.
    private func wait(
        _ request: GroupRequest, for next: UInt64, until end: UInt64, otherwise nothing: GroupReply,
        _ completion: @escaping GroupCompletion
    ) {
        let (database, clock) = (replica.database, replica.clock)
        let number = replica.watches.add(deadline: end, needsLeader: true) {
            database.engine.cappedNext(request.collection).map { $0 != next } ?? false
        } resume: { [weak self] ending in
            guard let self, ending != .late else { return completion(.success(nothing)) }
            // One insertion may wake thousands, and the group's other answers are not to wait behind them.
            guard clock.isSliceSpent else { return read(request, until: end, completion) }
            replica.deferredReads.append(to: request.collection, completion) { [weak self] in
                self?.read(request, until: end, completion)
            }
        }
        guard let number else { return }
        // A client notices the end of its wait, so that does not wait for the next tick.
        clock.schedule(afterNanoseconds: end - min(end, clock.nanoseconds)) { [weak self] in
            self?.replica.watches.expire(number)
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
