import CairnRaft
import DequeModule

/// What a host's groups give to the shared log: the batch that gathers, and those that are not durable yet.
final class LogPipeline {
    /// A replica's `Ready` that waits for a batch.
    struct Ticket {
        let replica: Replica
        let receipt: PersistReceipt
    }

    private struct InFlight {
        let id: UInt64
        let submittedAt: UInt64
        let tickets: [Ticket]
    }

    private let sink: any LogSink
    private var batch: LogBatch?
    private var tickets: [Ticket] = []
    private var lastID: UInt64 = 0
    private var inFlight: Deque<InFlight> = []

    init(sink: any LogSink) { self.sink = sink }

    var hasUnsubmitted: Bool { batch?.isEmpty == false }
    var inFlightCount: Int { inFlight.count }
    /// When the oldest batch that is not durable was submitted.
    var waitsSince: UInt64? { inFlight.first?.submittedAt }

    func append(_ ready: Ready, receipt: PersistReceipt, of replica: Replica) {
        withBatch { replica.log.append(ready.entries, hardState: ready.hardState, to: &$0) }
        tickets.append(Ticket(replica: replica, receipt: receipt))
    }

    /// The log begins anew behind `position`, which the tablet holds durably.
    func reset(_ log: GroupLog, to position: LogPosition, hardState: HardState) {
        withBatch { log.reset(to: position, hardState: hardState, in: &$0) }
    }

    /// Nothing of the log is read again.
    func destroy(_ log: GroupLog) { withBatch { log.destroy(in: &$0) } }

    func purge(_ log: GroupLog, through index: LogIndex) { withBatch { log.purge(through: index, in: &$0) } }

    /// Hands what has gathered to the log; false if there was nothing.
    func submit(at now: UInt64) -> Bool {
        guard let batch, !batch.isEmpty else { return false }
        self.batch = nil
        inFlight.append(InFlight(id: batch.id, submittedAt: now, tickets: tickets))
        tickets.removeAll(keepingCapacity: true)
        sink.submit(batch)
        return true
    }

    /// Takes the tickets of the oldest batch in flight, if that is batch `id` or an earlier one.
    func takeTickets(through id: UInt64) -> [Ticket]? {
        guard let first = inFlight.first, first.id <= id else { return nil }
        return inFlight.removeFirst().tickets
    }

    @inline(__always)
    private func withBatch(_ body: (inout LogBatch) -> Void) {
        if batch == nil {
            lastID += 1
            batch = LogBatch(id: lastID)
        }
        body(&batch!)
    }
}
