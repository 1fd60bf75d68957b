import CairnBase
import CairnFiles
import CairnRaft

/// Bringing a group's members to where its replicas belong.
///
/// The leader does it alone, one step at a time: first it makes learners of the voters that are missing, which get a snapshot
/// and the log; once they have caught up, one change through a joint configuration makes them voters and removes those
/// that do not belong any more. Whoever leads next goes on from the configuration that it finds.
extension GroupHost {
    /// Says where a group's replicas belong; a leader here begins to bring them there.
    ///
    /// A preferred leader that is named anew gets the office as soon as it is fit for it, and one that was named before only
    /// once it has been fit for a while.
    public func place(_ group: GroupID, voters: [NodeID], preferredLeader: NodeID?) {
        guard let replica = index[group] else { return }
        replica.wantedVoters = voters.sorted()
        if preferredLeader != replica.preferredLeader {
            replica.preferredLeader = preferredLeader
            replica.preferredReadySince = now - min(now, options.preferredLeaderNanoseconds)
            replica.nextTransferAttempt = 0
            replica.handoverPause = 0
            if replica.role.isLeader { keepAwake(replica) }
        }
        replica.mayBeMisplaced = true
    }

    /// Says who the other nodes of the cluster are. Frames are taken from them and from members of groups alone.
    public func learnPeers(_ nodes: [NodeID]) {
        for peer in nodes { links.add(peer) }
        links.keepOnly(Set(nodes + replicas.flatMap { $0.core.configuration.members }))
    }

    /// Takes the next step of the way, if there is one and it can be taken now.
    func align(_ replica: Replica) {
        guard replica.mayBeMisplaced, let wanted = replica.wantedVoters else { return }
        let status = replica.core.status
        let configuration = status.configuration
        guard !configuration.isJoint, !removeLostVoters(of: replica, status) else { return }
        let missing = wanted.filter { !configuration.isVoter($0) }
        if missing.isEmpty, configuration.voters.count == wanted.count, configuration.learners.isEmpty {
            replica.mayBeMisplaced = false
            return
        }
        let strangers = missing.filter { !configuration.learners.contains($0) }
        if !strangers.isEmpty {
            change(replica, voters: configuration.voters, learners: missing)
        } else if missing.allSatisfy({ isCaughtUp($0, status) }), hasMajority(of: wanted, status) {
            change(replica, voters: wanted, learners: [])
        }
    }

    /// On the leader: removes voters that have lost their logs. False if there are none.
    private func removeLostVoters(of replica: Replica, _ status: RaftStatus) -> Bool {
        let configuration = status.configuration
        let staying = configuration.voters.filter { voter in
            !status.peers.contains { $0.node == voter && $0.hasLostLog }
        }
        guard staying.count < configuration.voters.count else { return false }
        if hasMajority(of: staying, status) {
            change(replica, voters: staying, learners: configuration.learners)
        }
        return true
    }

    private func change(_ replica: Replica, voters: [NodeID], learners: [NodeID]) {
        // Refused while another change is under way or the term has no commit yet: the next round tries again.
        if (try? replica.core.changeMembership(voters: voters, learners: learners)) != nil { markDirty(replica) }
    }

    private func isCaughtUp(_ peer: NodeID, _ status: RaftStatus) -> Bool {
        guard let progress = status.peers.first(where: { $0.node == peer }) else { return false }
        return progress.isActive && progress.phase == .replicate
            && status.last.index - progress.match <= Int(options.transferLagMax)
    }

    /// Whether the voters to be could commit: a change that they cannot confirm would leave the group between the two.
    private func hasMajority(of voters: [NodeID], _ status: RaftStatus) -> Bool {
        let alive = voters.count { voter in
            voter == node || status.peers.contains { $0.node == voter && $0.isActive }
        }
        return alive > voters.count / 2
    }

    // MARK: Leaving a group

    /// Has a replica that does not belong here find out whether its group has gone on without it.
    func inquire(_ replica: Replica) {
        guard let wanted = replica.wantedVoters, !wanted.contains(node), !replica.role.isLeader,
            now >= replica.nextInquiry
        else { return }
        replica.nextInquiry = now + options.raft.electionTimeout.nanoseconds
        replica.core.inquire(of: links.peers, now: now)
        markDirty(replica)
    }

    /// Groups whose replicas here are not needed any more: they belong elsewhere, and the group goes on without this node.
    public var dispensableGroups: [GroupID] {
        replicas.filter { replica in
            guard let wanted = replica.wantedVoters, !wanted.contains(node), !replica.role.isLeader else {
                return false
            }
            let status = replica.core.status
            return status.isRemoved
                || (!status.configuration.isMember(node) && status.configurationIndex <= status.commit)
        }.map(\.group)
    }

    /// Stops hosting a group and forgets its log. The caller closes the state machine; its files may go once
    /// ``logBatchesInFlight`` is 0 after the next flush, and must stay until then.
    ///
    /// First it is put on record that the replica must not be opened again, what it had promised, for the case that another one
    /// takes its place, and whether that is to be (``releasedGroups``).
    ///
    /// - Throws: ``ReplicationError`` with code `stateMachine` when that cannot be written; nothing has changed then.
    public func remove(_ group: GroupID) throws(ReplicationError) {
        guard failure == nil, let log = lost.log(of: group) ?? index[group]?.log else { return }
        let folders = ReplicaFolders(in: directory, fileSystem)
        do throws(FileError) {
            if let core = index[group]?.core {
                let former = FormerReplica(term: core.term, vote: core.status.vote, last: core.votingPosition)
                try former.write(group, in: directory, fileSystem)
            }
            if lost.log(of: group) != nil { try folders.noteRejoin(of: group) }
            try folders.noteLeaving(group)
        } catch {
            throw ReplicationError(.stateMachine, group: group, "what it promised cannot be noted: \(error)")
        }
        lost.remove(group)
        refused[group] = nil
        logPipeline.destroy(log)
        guard let replica = index[group] else { return }
        windDown(replica)
        // Tickets of batches on their way find it stopped.
        replica.failure = ReplicationError(.unknownGroup, group: group, "the replica was removed")
        updateActivity(of: replica)
        replicas.removeAll { $0 === replica }
        index.remove(group)
    }
}
