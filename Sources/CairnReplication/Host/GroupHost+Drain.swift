import CairnBase
import CairnRaft

/// Carrying out what one group's core decided.
extension GroupHost {
    func drain(_ replica: Replica) {
        guard replica.failure == nil, failure == nil else { return }
        beginReadRound(replica)
        while replica.hasReady {
            carryOut(replica.core.takeReady(), of: replica)
            guard replica.failure == nil, failure == nil else { return }
            beginReadRound(replica)
            // A follower that catches up has much to apply. It goes on in a later turn, so that the heartbeats and
            // votes of other groups wait for one share only.
            if replica.hasReady, isSliceSpent() {
                replica.hasSpentSlice = true
                return markDirty(replica)
            }
        }
    }

    private func carryOut(_ ready: Ready, of replica: Replica) {
        if let receipt = ready.receipt { logPipeline.append(ready, receipt: receipt, of: replica) }
        for message in ready.messages { links.send(message, of: replica.group) }
        if let metadata = ready.snapshotToInstall {
            incomingSnapshots.install(metadata, in: replica)
            guard replica.failure == nil else { return }
        }
        if !ready.committed.isEmpty, ready.isSteadyAppend, !replica.hasReady {
            (replica.unapplied, replica.lacksRoom) = (ready.committed, false)
            applyingLast.append(replica)
        } else if !ready.committed.isEmpty {
            guard apply(ready.committed, to: replica) else { return }
        }
        if let configuration = ready.configuration { learnMembers(configuration.configuration, of: replica) }
        if let change = ready.role { take(change, of: replica) }
        for read in ready.reads { replica.reads.confirmRound(read.context, at: read.index) }
        for context in ready.abandonedReads {
            replica.reads.failRound(context, with: .notLeader(leader: replica.core.leader))
        }
        answerReads(of: replica)
        for peer in ready.snapshotsToSend { outgoingSnapshots.begin(to: peer, of: replica) }
        if let error = ready.logFailure {
            fail(replica, ReplicationError(.damaged, group: replica.group, "entry \(error.index): \(error.message)"))
            if replica.hasPeers { lose(replica.group, replica.log) }
        }
    }

    private func beginReadRound(_ replica: Replica) {
        guard let context = replica.reads.beginRound() else { return }
        do { try replica.core.requestRead(context: context) } catch {
            switch error {
            case .notLeader(let leader): replica.reads.failRound(context, with: .notLeader(leader: leader))
            }
        }
    }

    private func answerReads(of replica: Replica) {
        if replica.reads.hasConfirmed { replica.reads.answer(through: replica.stateMachine.appliedIndex) }
    }

    /// Applies what has let the log go first. Somebody waits for the log, and it has a thread of its own.
    func applyLast() {
        for replica in applyingLast where failure == nil && replica.failure == nil { applyWaiting(to: replica) }
        applyingLast.removeAll(keepingCapacity: true)
    }

    /// Gives committed entries to the state machine. False when the replica has failed over it.
    ///
    /// Those that it has no room for, or is not ready for, wait.
    private func apply(_ entries: [Entry], to replica: Replica) -> Bool {
        let ready = replica.stateMachine.prepare(entries)
        var failure: ReplicationError?
        do {
            if ready > 0 { try replica.stateMachine.apply(entries[..<ready]) }
        } catch {
            failure =
                error as? ReplicationError
                ?? ReplicationError(.stateMachine, group: replica.group, "applying failed: \(error)")
        }
        if failure?.code == .damaged, let reason = replica.stateMachine.damage, replica.hasPeers {
            rebuild(replica, because: reason)
            return true
        }
        if let failure, failure.code != .outOfSpace {
            fail(replica, failure)
            return false
        }
        let applied = replica.stateMachine.appliedIndex
        let left = entries[entries.count - 1].index - applied
        precondition(
            failure == nil ? left == entries.count - ready : left > 0 && left <= entries.count,
            "\(replica.group) applied \(applied) of \(entries[0].index) to \(entries[entries.count - 1].index)")
        if left > 0 { (replica.unapplied, replica.lacksRoom) = (Array(entries.suffix(left)), failure != nil) }
        statistics.entriesApplied += UInt64(entries.count - left)
        if left < entries.count { replica.core.applied(to: applied) }
        replica.log.applied(through: applied, delivered: replica.core.deliveredIndex)
        if let failure {
            replica.nextApplyAttempt = now + options.spaceReadingNanoseconds
            onGroupFailure?(failure)
        }
        return true
    }

    /// Goes on with the entries that the group's state machine was not ready for.
    public func resumeApplying(in group: GroupID) {
        if failure == nil, let replica = index[group], replica.failure == nil { retryApplying(to: replica) }
    }

    /// Tries again to apply what has had to wait.
    func retryApplying(to replica: Replica) {
        guard !replica.unapplied.isEmpty, now >= replica.nextApplyAttempt else { return }
        applyWaiting(to: replica)
        markDirty(replica)
    }

    private func applyWaiting(to replica: Replica) {
        let entries = exchange(&replica.unapplied, with: [])
        guard !entries.isEmpty, apply(entries, to: replica) else { return }
        answerReads(of: replica)
        if replica.hasReady || replica.reads.hasWaiting { markDirty(replica) }
    }

    /// Stops one group on this node; the other replicas of it, and the other groups here, go on.
    func fail(_ replica: Replica, _ error: ReplicationError) {
        guard replica.failure == nil else { return }
        replica.failure = error
        if replica.role.isLeader { links.noteResignation() }
        markDirty(replica)
        windDown(replica)
        onGroupFailure?(error)
    }

    /// Ends the snapshots, reads and role of a replica that stops here.
    func windDown(_ replica: Replica) {
        outgoingSnapshots.cancel(of: replica)
        incomingSnapshots.discard(of: replica)
        replica.reads.failAll(with: .unavailable)
        if replica.role != .follower(leader: nil) {
            replica.role = .follower(leader: nil)
            replica.stateMachine.roleDidChange(replica.role)
        }
    }

    private func take(_ change: RoleChange, of replica: Replica) {
        let role: ReplicaRole =
            change.role == .leader ? .leader(term: change.term) : .follower(leader: change.leader)
        guard role != replica.role else { return }
        // A new leader may not have heard yet that it is the preferred one, and must not give the office back at once.
        replica.preferredReadySince = nil
        if replica.role.isLeader {
            if change.role != .leader, change.leader == nil { links.noteResignation() }
            outgoingSnapshots.cancel(of: replica)
            replica.reads.failWaiting(with: .notLeader(leader: change.leader))
        }
        replica.role = role
        replica.stateMachine.roleDidChange(role)
    }

    func learnMembers(_ configuration: Configuration, of replica: Replica) {
        replica.hasPeers = configuration.members.contains { $0 != node }
        replica.mayBeMisplaced = true
        for peer in configuration.members { links.add(peer) }
    }
}

extension Ready {
    /// Whether it brings entries for the log, and nothing that has to come behind its committed ones.
    fileprivate var isSteadyAppend: Bool {
        !entries.isEmpty && role == nil && configuration == nil && snapshotToInstall == nil && snapshotsToSend.isEmpty
            && logFailure == nil
    }
}
