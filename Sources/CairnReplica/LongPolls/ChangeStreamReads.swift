import CairnBSON
import CairnBase
import CairnDatabase
import CairnProtocol
import CairnScheduling

/// The requests of change streams that take more than one evaluation: reads that wait for events, and backfills.
///
/// - Invariant: a reader has one waiting request at most; its next one ends the former.
final class ChangeStreamReads {
    private static let waitNanoseconds: UInt64 = 5_000_000_000

    private let replica: ReplicaContext
    private let intake: RequestIntake
    /// The number of the watch of each reader that waits.
    private var readers: [UInt64: UInt64] = [:]

    init(_ replica: ReplicaContext, _ intake: RequestIntake) { (self.replica, self.intake) = (replica, intake) }

    /// Reads events. A request that names its reader waits for some.
    func events(_ request: GroupRequest, _ completion: @escaping GroupCompletion) {
        var plain = request
        if let reader = EventsBody(request.body).reader {
            if let former = readers[reader] { replica.watches.expire(former) }
            plain.body = request.body.removing("reader")
            return awaitEvents(plain, for: reader, until: replica.clock.nanoseconds + Self.waitNanoseconds, completion)
        }
        if case .none(_)? = replica.consensus?.room(for: replica.group) {
            // To resolve a later version takes a log entry every few seconds. Its reader asks until there is space.
            plain.body = request.body.removing("through")
        }
        intake.start(plain, completion: completion)
    }

    private func awaitEvents(
        _ request: GroupRequest, for reader: UInt64, until end: UInt64, _ completion: @escaping GroupCompletion
    ) {
        intake.start(request) { [weak self] result in
            guard let self, case .success(let reply) = result, reply.documents.isEmpty,
                case let found = EventsReply(reply.body), found.isAtEnd, replica.clock.nanoseconds < end
            else { return completion(result) }
            guard readers.count < replica.options.tailsMax else {
                let reason = "group \(replica.group.rawValue) has too many readers of changes"
                return completion(.failure(.unavailable(reason)))
            }
            let (asked, reached) = (EventsBody(request.body), (read: found.read.completed, seen: found.seen))
            var again = request
            again.body = EventsBody(after: found.read, in: asked.scopes, bytesMax: asked.bytesMax).document
            var number: UInt64?
            number = replica.watches.add(deadline: end, needsLeader: true) { [database = replica.database] in
                database.hasEvents(after: reached)
            } resume: { [weak self] ending in
                if self?.readers[reader] == number { self?.readers[reader] = nil }
                guard let self, ending != .late else { return completion(result) }
                awaitEvents(again, for: reader, until: end, completion)
            }
            if let number { readers[reader] = number }
        }
    }

    /// Reads a page of the tablet's history, and has it put into the change log.
    func backfill(_ request: GroupRequest, _ completion: @escaping GroupCompletion) {
        var step = request
        step.operation = .pastEvents
        intake.start(step) { [weak intake] result in
            guard case .success(let page) = result else { return completion(result) }
            guard let intake else { return completion(.failure(.shuttingDown)) }
            var filing = request
            (filing.operation, filing.body, filing.documents) = (.fileEvents, page.body, page.documents)
            intake.start(filing, completion: completion)
        }
    }
}
