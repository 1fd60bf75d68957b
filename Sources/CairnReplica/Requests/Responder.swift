import CairnBase
import CairnDatabase
import CairnProtocol
import CairnRaft
import CairnReplication
import CairnScheduling

/// Admits requests to the wait queues, and gives each that it has admitted exactly one answer.
struct Responder {
    /// For so long after its deadline a request stays: a result that comes a little late beats an unknown one.
    private static let graceNanoseconds: UInt64 = 1_000_000_000

    private let replica: ReplicaContext

    init(_ replica: ReplicaContext) { self.replica = replica }

    /// - Returns: false if too much waits already; the request has been refused then.
    func admit(_ pending: PendingRequest) -> Bool {
        if replica.queues.admit(pending, within: replica.options) { return true }
        pending.completion(.failure(.crowded(replica.group)))
        return false
    }

    /// Gives the answer to what has been evaluated, once everything that it rests on is applied.
    ///
    /// A write that is applied was written by the leader. One that changed nothing (no document matched, a key is
    /// taken) has only read, and what it read may be old: this process may have stood still while others elected a
    /// leader.
    func settle(_ pending: PendingRequest, _ answer: GroupAnswer, wrote: Bool) {
        guard pending.request.operation.isWrite, !wrote, let consensus = replica.consensus,
            consensus.leaseReadIndex(replica.group, now: replica.clock.nanoseconds) == nil
        else { return finish(pending, answer.result) }
        confirmLeadership(for: pending, with: consensus, answer: answer)
    }

    /// After a round of messages gives `answer`, or without one queues a read behind the entries that it must see.
    func confirmLeadership(for pending: PendingRequest, with consensus: any GroupConsensus, answer: GroupAnswer?) {
        consensus.readIndex(replica.group) { result in
            switch result {
            case .success(let index):
                guard let answer else { return replica.queues.enqueue(pending, until: .index(index)) }
                finishAtFlush(pending, answer.result)
            case .failure(.notLeader(let leader)):
                let refusal = GroupFailure.notLeader(hint: leader == replica.node ? nil : leader)
                finishAtFlush(pending, .failure(pending.isBegun ? .outcomeUnknown(in: replica.group) : refusal))
            case .failure(let error):
                finishAtFlush(pending, .failure(.unavailable("leadership could not be confirmed: \(error)")))
            }
        }
    }

    /// Fails those who waited for what is lost: with `failure` if they may have acted, else so that they can repeat.
    func evict(after loss: WaitQueues.Loss, _ failure: GroupFailure) {
        for (pending, mayHaveActed) in replica.queues.evict(after: loss) {
            finishAtFlush(pending, .failure(mayHaveActed ? failure : replica.notLeader))
        }
    }

    /// Fails those whose time is well over. A leader may commit nothing for long, while the follower that it needs gets
    /// a snapshot; and a router of this node has no timer for its requests.
    func dismissOverdue() {
        guard replica.queues.count > 0, case let now = replica.clock.nanoseconds, now > Self.graceNanoseconds else {
            return
        }
        for pending in replica.queues.evict(lateAt: now - Self.graceNanoseconds) {
            let group = replica.group.rawValue
            let reason = "the request waited too long for group \(group) to commit; its outcome is unknown"
            finishAtFlush(pending, .failure(.unavailable(reason)))
        }
    }

    func finish(_ pending: PendingRequest, _ result: Result<GroupReply, GroupFailure>) {
        replica.database.endShipment(of: pending.prepared)
        replica.queues.release(pending)
        pending.completion(stamped(result, for: pending.request, pending.retry, wroteAt: pending.wroteAt))
    }

    /// For callers that the host may have called: a completion must not find it at work.
    private func finishAtFlush(_ pending: PendingRequest, _ result: Result<GroupReply, GroupFailure>) {
        replica.deliveries.append { finish(pending, result) }
    }

    /// Gives a reply the group's time, if its request had one, and what became of its transaction.
    @inline(__always)
    func stamped(
        _ result: Result<GroupReply, GroupFailure>, for request: GroupRequest, _ retry: RequestRetryState,
        wroteAt position: TipPosition = 0
    ) -> Result<GroupReply, GroupFailure> {
        guard request.time != .zero, case .success(var reply) = result else { return result }
        reply.time = replica.database.version(at: position) ?? replica.database.appliedVersion
        reply.transaction = request.transaction.map(retry.mark)
        return .success(reply)
    }
}
