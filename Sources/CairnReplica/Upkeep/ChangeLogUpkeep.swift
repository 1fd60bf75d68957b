import CairnBSON
import CairnBase
import CairnDatabase
import CairnProtocol
import CairnScheduling
import CairnStorage

/// Opens the tables of a group's change log, renews the recording of all changes, and trims old records. What cannot be
/// done at one tick is done at a later one.
final class ChangeLogUpkeep {
    /// The version of the oldest record, as of the leader's last look; nil without one.
    private(set) var oldest: Version?
    private let replica: ReplicaContext
    private let intake: RequestIntake
    private let runner: RequestRunner
    /// When the log is trimmed next, by the monotonic clock.
    private var trimsAt: UInt64 = 0
    /// True while a worker opens the log's tables.
    private var isOpening = false

    init(_ replica: ReplicaContext, _ intake: RequestIntake, _ runner: RequestRunner) {
        (self.replica, self.intake, self.runner) = (replica, intake, runner)
    }

    func tick() {
        let (database, clock) = (replica.database, replica.clock)
        if database.catalog.hasChangeLog, !isOpening, let workers = replica.workers,
            let open = database.retention.openingOfTables()
        {
            isOpening = true
            workers.submit(.bulk, open) { [weak self] in self?.isOpening = false }
        }
        guard database.isLeading else { return }
        if replica.group == .meta || replica.options.recordsAllChanges, database.lacksRecordingOfAll(clock.context) {
            write(.record, RecordBody([.cluster]).document)
        }
        guard database.catalog.hasChangeLog, clock.nanoseconds >= trimsAt else { return }
        trimsAt = clock.nanoseconds + database.retention.trimmingMilliseconds * 1_000_000
        let first = EventsBody(after: ChangePosition(after: database.retention.trimmed), in: nil, bytesMax: 1)
        // The leadership is not confirmed for this read, so that a group that has fallen silent stays so.
        runner.read(GroupRequest(.events, collection: .system, body: first.document)) { [weak self] result in
            guard let self, case .success(let reply) = result else { return }
            oldest = EventsReply(reply.body).positions.first?.version
            guard let through = database.retention.trimming(from: oldest, clock.context) else { return }
            write(.trimEvents, TrimBody(through: through).document)
        }
    }

    private func write(_ operation: GroupOperation, _ body: Document) {
        intake.start(GroupRequest(operation, collection: .system, body: body)) { _ in }
    }
}
