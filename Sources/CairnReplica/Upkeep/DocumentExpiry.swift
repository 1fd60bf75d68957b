import CairnBSON
import CairnBase
import CairnDatabase
import CairnProtocol
import CairnScheduling

/// Deletes the documents whose time is over, in passes over a group's TTL indexes.
///
/// Each step of a pass is one request like a client's, and the clock of its moment says what it may delete. A leader
/// that steps down finds its request refused, and its successor begins a pass of its own.
final class DocumentExpiry {
    private let replica: ReplicaContext
    private let intake: RequestIntake
    private var sleepMilliseconds: Int64
    /// When the next pass begins, by the monotonic clock.
    private var startsAt: UInt64 = 0
    /// The indexes that this pass has still to go over.
    private var indexes: [(collection: CollectionID, epoch: UInt64, index: IndexID, afterSeconds: Int64)] = []
    /// Where the first of them goes on, so that a step does not pass all that was deleted before it.
    private var resume: Binary?
    /// True while a step has no answer.
    private var isRunning = false

    init(_ replica: ReplicaContext, _ intake: RequestIntake) {
        (self.replica, self.intake, sleepMilliseconds) = (replica, intake, replica.options.expirySleepMilliseconds)
    }

    func setSleep(seconds: Int) {
        sleepMilliseconds = Int64(seconds) * 1_000
        startsAt = min(startsAt, replica.clock.nanoseconds + UInt64(seconds) * 1_000_000_000)
    }

    func tick() {
        guard replica.database.isLeading else { return indexes.removeAll() }
        if indexes.isEmpty, case let now = replica.clock.nanoseconds, now >= startsAt {
            startsAt = now &+ UInt64(max(0, sleepMilliseconds)) * 1_000_000
            (indexes, resume) = (replica.database.catalog.expiringIndexes, nil)
        }
        runStep()
    }

    private func runStep() {
        guard replica.database.isLeading, !isRunning, let step = indexes.first else { return }
        isRunning = true
        let body = ExpireDocumentsBody(
            index: step.index, beforeMilliseconds: replica.clock.wallMilliseconds - step.afterSeconds * 1_000,
            documentsMax: replica.options.expiryStepDocuments, resume: resume)
        let request = GroupRequest(
            .expireDocuments, collection: step.collection, epoch: step.epoch, body: body.document)
        intake.start(request) { [weak self] result in
            guard let self else { return }
            isRunning = false
            // An index that is gone, changed or out of reach is met again in the next pass, as it is then.
            resume = (try? result.get()).flatMap { ExpireDocumentsReply($0.body).next }
            if resume == nil, !indexes.isEmpty { indexes.removeFirst() }
            if !indexes.isEmpty { replica.deliveries.append { [weak self] in self?.runStep() } }
        }
    }
}
