import CairnBSON
import CairnBase
import CairnDatabase
import CairnProtocol
import CairnQuery
import CairnScheduling

// Readers of the change log that wait for more, and the leader's care for that log.
extension DataGroup {
    struct ChangeLogState {
        /// The watch of each reader that waits.
        var readers: [UInt64: UInt64] = [:]
        /// When the log is looked over next, by the monotonic clock.
        var trimsAt: UInt64 = 0
        var oldest: Version?
        /// Whether another thread opens its tables.
        var isOpening = false
    }

    private static let eventsPatienceNanoseconds: UInt64 = 5_000_000_000

    /// The version of the oldest record of changes, as of this leader's last look; nil without one.
    public var oldestChange: Version? { database.isLeading ? changeLog.oldest : nil }

    /// Carries out the requests of streams that take more than one evaluation.
    ///
    /// - Returns: false, with nothing begun, for any other.
    func executeForStream(_ request: GroupRequest, _ completion: @escaping (Result<GroupReply, GroupFailure>) -> Void)
        -> Bool
    {
        if request.operation == .backfill {
            backfill(request, completion)
        } else if request.operation == .events, let reader = EventsBody(request.body).reader {
            if let former = changeLog.readers[reader] { room.takeWatch(former)?.resume(.late) }
            var plain = request
            plain.body = request.body.removing("reader")
            awaitEvents(plain, for: reader, until: clock.nanoseconds + Self.eventsPatienceNanoseconds, completion)
        } else if request.operation == .events, case .none(_)? = consensus?.room(for: group) {
            // To resolve a later version takes a log entry every few seconds. Its reader asks until there is room.
            var plain = request
            plain.body = request.body.removing("through")
            carryOut(plain, completion: completion)
        } else {
            return false
        }
        return true
    }

    private func awaitEvents(
        _ request: GroupRequest, for reader: UInt64, until end: UInt64,
        _ completion: @escaping (Result<GroupReply, GroupFailure>) -> Void
    ) {
        let goOn = opaque { [weak self] result in
            guard let self, case .success(let reply) = result, reply.documents.isEmpty,
                case let found = EventsReply(reply.body), found.isAtEnd, clock.nanoseconds < end
            else { return completion(result) }
            guard changeLog.readers.count < options.tailsMax else {
                return completion(.failure(.unavailable("group \(group.rawValue) has too many readers of changes")))
            }
            let (asked, reached) = (EventsBody(request.body), (read: found.read.completed, seen: found.seen))
            var again = request
            again.body = EventsBody(after: found.read, in: asked.scopes, bytesMax: asked.bytesMax).document
            var number: UInt64?
            let watch = WaitingRoom.Watch(
                deadline: end, needsOffice: true, isMet: { [database] in database.hasEvents(after: reached) },
                resume: { [weak self] ending in
                    if self?.changeLog.readers[reader] == number { self?.changeLog.readers[reader] = nil }
                    guard let self, ending != .late else { return completion(result) }
                    awaitEvents(again, for: reader, until: end, completion)
                })
            // The read may have been made elsewhere, while more was applied here.
            guard !watch.isMet() else { return later { watch.resume(.met) } }
            number = room.add(watch)
            changeLog.readers[reader] = number
        }
        carryOut(request, completion: goOn)
    }

    /// Reads a page of the tablet's history, and has it put into the log.
    private func backfill(_ request: GroupRequest, _ completion: @escaping (Result<GroupReply, GroupFailure>) -> Void) {
        var step = request
        step.operation = .pastEvents
        let goOn = opaque { [weak self] result in
            guard case .success(let page) = result else { return completion(result) }
            guard let self else { return completion(.failure(.unavailable("the node is shutting down"))) }
            var filing = request
            (filing.operation, filing.body, filing.documents) = (.fileEvents, page.body, page.documents)
            carryOut(filing, completion: completion)
        }
        carryOut(step, completion: goOn)
    }

    /// To be called about once a second. What cannot be done now is done the next time.
    func keepChangeLog() {
        if database.hasChangeLog, !changeLog.isOpening, let readers, let open = database.openingOfChangeLog() {
            changeLog.isOpening = true
            readers.submit(.bulk, open) { [weak self] in self?.changeLog.isOpening = false }
        }
        guard database.isLeading else { return }
        if group == .meta || options.recordsAllChanges, database.lacksRecordingOfAll(context) {
            execute(GroupRequest(.record, collection: .system, body: RecordBody([.cluster]).document)) { _ in }
        }
        guard database.hasChangeLog, clock.nanoseconds >= changeLog.trimsAt else { return }
        changeLog.trimsAt = clock.nanoseconds + database.trimmingMilliseconds * 1_000_000
        let first = EventsBody(after: ChangePosition(after: database.changesTrimmed), in: nil, bytesMax: 1)
        // Without a question to the followers, so that a group that has fallen silent stays so.
        answerNow(GroupRequest(.events, collection: .system, body: first.document)) { [weak self] result in
            guard let self, case .success(let reply) = result else { return }
            changeLog.oldest = EventsReply(reply.body).positions.first?.version
            guard let through = database.trimming(from: changeLog.oldest, context) else { return }
            execute(GroupRequest(.trimEvents, collection: .system, body: TrimBody(through: through).document)) { _ in }
        }
    }
}
