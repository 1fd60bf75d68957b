import CairnBase
import CairnDatabase
import CairnDefects
import CairnProtocol
import CairnRaft
import CairnScheduling

/// Decides whether a new request is refused, evaluated at once, or waits: by the replica's role and lease, the nodes'
/// free space, and the loop's time.
final class RequestIntake {
    private let replica: ReplicaContext
    private let responder: Responder
    private let runner: RequestRunner
    private let largeWrites: LargeWrites
    private let backgroundThrottle: BackgroundThrottle
    /// Steps of background work that wait for the end of a pause.
    private var pausedSteps = 0

    init(_ replica: ReplicaContext, _ runner: RequestRunner, _ largeWrites: LargeWrites, _ throttle: BackgroundThrottle)
    {
        self.largeWrites = largeWrites
        (self.replica, responder, self.runner, backgroundThrottle) = (replica, Responder(replica), runner, throttle)
    }

    var isIdle: Bool { replica.deferredReads.isEmpty && pausedSteps == 0 }

    /// Starts a request that takes one evaluation. `completion` is called exactly once, perhaps before this returns.
    func start(_ request: GroupRequest, completion: @escaping GroupCompletion) {
        if request.operation.isWrite { return startWrite(request, completion) }
        guard replica.deferredReads.mustDefer(request.collection) else { return startRead(request, completion) }
        replica.deferredReads.append(to: request.collection, completion) { [weak self] in
            self?.startRead(request, completion)
        }
    }

    private func startRead(_ request: GroupRequest, _ completion: @escaping GroupCompletion) {
        if request.operation == .killCursors || request.operation == .getMore || request.asksReplica {
            // A cursor is bound to this replica and to its version, whoever leads.
            runner.read(request, completion)
            return runner.freeClosedCursors()
        }
        if replica.options.defects.contains(.readFromFollower) { return runner.read(request, completion) }
        guard replica.role.isLeader, let consensus = replica.consensus else {
            return completion(.failure(replica.redirect()))
        }
        // The clock is read here and now: a process that was stopped must see that its lease has run out.
        let now = replica.clock.nanoseconds
        if let index = consensus.leaseReadIndex(replica.group, now: now), index <= replica.appliedIndex {
            return runner.read(request, completion)
        }
        let pending = PendingRequest(request, now, completion)
        if responder.admit(pending) { responder.confirmLeadership(for: pending, with: consensus, answer: nil) }
    }

    private func startWrite(_ request: GroupRequest, _ completion: @escaping GroupCompletion) {
        guard replica.role.isLeader, let consensus = replica.consensus else {
            return completion(.failure(replica.redirect()))
        }
        if let refusal = replica.refusal(of: request.operation, freeSpace: consensus.room(for: replica.group)) {
            return completion(.failure(refusal))
        }
        let isBackgroundStep = request.isBackgroundStep
        if isBackgroundStep, pause(request, completion) { return }
        let pending = PendingRequest(request, replica.clock.nanoseconds, completion)
        guard responder.admit(pending) else { return }
        if isBackgroundStep, replica.database.isLeading, largeWrites.holdBack(step: pending) { return }
        if replica.database.isLeading, !replica.queues.waitsForEvaluation, !replica.clock.isSliceSpent {
            runner.evaluate(pending)
        } else {
            replica.queues.enqueue(pending, until: .evaluation)
        }
    }

    /// - Returns: whether a step of background work has to wait; it is started again after the pause.
    private func pause(_ request: GroupRequest, _ completion: @escaping GroupCompletion) -> Bool {
        let waits = backgroundThrottle.postpone(replica.clock) { [weak self] in
            guard let self else { return completion(.failure(.shuttingDown)) }
            pausedSteps -= 1
            startWrite(request, completion)
        }
        if waits { pausedSteps += 1 }
        return waits
    }
}
