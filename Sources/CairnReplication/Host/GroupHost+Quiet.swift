import CairnBase
import CairnRaft

/// Groups that nobody uses cost nothing: only *active* replicas are ticked and looked after, and hosts watch over each other
/// in place of the groups that are quiet.
///
/// When a peer becomes absent (``PeerLinks``), the cores of all groups hear of that and wake where it concerns them, at
/// random moments within another election timeout. A peer that comes back, has started anew, or lost an office without
/// an heir, is looked at again likewise. So a quiet group finds another leader as soon as one that is awake.
extension GroupHost {
    // MARK: Signs of life

    func exchangeSigns(elapsed: UInt64) {
        guard links.tick(now: now, elapsed: elapsed) else { return }
        for replica in replicas where replica.failure == nil {
            replica.core.setAbsent(links.absent, now: now)
            markDirty(replica)
        }
    }

    func take(_ sign: NodeSign, from peer: NodeID) {
        guard links.take(sign, from: peer) else { return }
        for replica in replicas where replica.failure == nil && !replica.role.isLeader {
            guard replica.core.isQuiet, replica.core.leader == peer else { continue }
            replica.core.wake(now: now)
            markDirty(replica)
        }
    }

    /// Takes a peer's ``BusySign``.
    func excuse(_ peer: NodeID) {
        // Quiet groups wake when the host stops waiting, and must not wait all over again.
        guard links.takeBusySign(from: peer) else { return }
        for replica in active where replica.failure == nil { replica.core.excuse(peer) }
    }

    /// Notes that a request for the group has come here, where it is not led: in a quiet group, makes sure that it is led at all.
    public func seekLeader(of group: GroupID) {
        guard failure == nil, let replica = index[group], replica.failure == nil, replica.core.isQuiet else { return }
        replica.core.seekLeader(now: now)
        markDirty(replica)
    }

    // MARK: Active replicas

    /// Lists or unlists a replica, after its core was given something to do.
    func updateActivity(of replica: Replica) {
        let isActive =
            replica.failure == nil
            && (!replica.core.isQuiet || replica.owesSnapshot
                || replica.receiver != nil)
        switch (isActive, replica.activePosition) {
        case (true, nil):
            replica.activePosition = active.count
            active.append(replica)
        case (false, let position?):
            active.swapAt(position, active.count - 1)
            active[position].activePosition = position
            active.removeLast()
            replica.activePosition = nil
        default: break
        }
    }

    /// Looks after a part of the replicas that are not active, so that each has its turn about once a second.
    func tickQuiet(elapsed: UInt64) {
        var count = min(replicas.count, 1 + Int(UInt64(replicas.count) * min(elapsed, 1_000_000_000) / 1_000_000_000))
        while count > 0 {
            count -= 1
            nextQuiet = nextQuiet + 1 < replicas.count ? nextQuiet + 1 : 0
            let replica = replicas[nextQuiet]
            guard replica.failure == nil, replica.activePosition == nil else { continue }
            watchDamage(of: replica)
            replica.core.tick(now: now)
            purge(replica)
            if replica.role.isLeader, !isLogStalled, !isShuttingDown {
                align(replica)
                // The preferred leader may have come back between the last look and the silence.
                if owesOffice(replica) { keepAwake(replica) }
            }
            if replica.hasReady { markDirty(replica) }
        }
    }

    /// Whether a leader has something to do that needs its followers' answers, so that the group must not fall silent.
    func needsFollowers(_ replica: Replica) -> Bool {
        if isShuttingDown || isLogStalled || space.state != .ample { return true }
        if replica.owesSnapshot { return true }
        if replica.mayBeMisplaced, replica.wantedVoters != nil { return true }
        return owesOffice(replica)
    }

    /// Ends a leader's silence, and one that is about to begin, so that the next maintenance sees the group.
    func keepAwake(_ replica: Replica) {
        replica.core.staysAwake = true
        replica.core.wake(now: now)
        markDirty(replica)
    }

    private func owesOffice(_ replica: Replica) -> Bool {
        guard let preferred = replica.preferredLeader, preferred != node, !links.absent.contains(preferred) else {
            return false
        }
        return replica.core.mayTakeOffice(preferred)
    }
}
