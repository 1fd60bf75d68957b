/// A deliberate bug, one of those that a replicated database has had before.
///
/// Each is built in at the place where the real bug would be, and does nothing until somebody switches it on: the tests of the
/// tests do, to see that the simulation finds it, and so do the tests of `scripts/faults`, which tell a node's process by
/// `CAIRN_DEFECT` which ones to have. So the names are stable.
public enum Defect: String, CaseIterable, Sendable {
    // Elections.

    /// A vote leaves before it is on the disk.
    case voteWithoutPersisting
    /// A node that starts again does not remember whom it voted for.
    case forgetVoteAtRestart
    /// A pre-vote is granted to a log that is behind.
    case preVoteForShorterLog
    /// A vote is granted to a log that is behind.
    case voteForShorterLog
    /// A candidate is helped while a leader's lease may rest on this node.
    case voteWithinLease

    // The log.

    /// An append is acknowledged before the entries are on the disk.
    case acknowledgeUnsyncedAppend
    /// The shared log reports a sync that did not happen.
    case skipLogSync
    /// A late duplicate of an append cuts off what came after it.
    case truncateAtDuplicateAppend
    /// A segment is given up with what is still needed of it.
    case giveUpSegmentInUse
    /// The log is purged beyond what the tablet has on the disk.
    case purgeBeyondDurable

    // The commit rule.

    /// An entry of an older term is committed by counting its copies.
    case commitOlderTermByCount
    /// The leader counts its own copy before its disk has it.
    case countUnsyncedOwnCopy
    /// Learners count for a commit.
    case countLearners

    // Reads.

    /// A lease never ends.
    case serveReadOnExpiredLease
    /// A lease runs from the answer to a heartbeat, and not from when the heartbeat left.
    case leaseFromAnswer
    /// A lease lasts while the office is being handed over.
    case keepLeaseInTransfer
    /// A read index is given without asking anyone.
    case readWithoutConfirmation
    /// A new leader serves reads before an entry of its own term has committed.
    case readBeforeOwnCommit
    /// A follower answers reads from what it has applied.
    case readFromFollower
    /// A replica takes part in a read of several groups before it has caught up with their leaders.
    case shareWhileBehind

    // Membership and snapshots.

    /// A change of several voters goes without a joint configuration.
    case skipJointConfiguration
    /// A snapshot is installed without one of its tables.
    case omitTableFromSnapshot

    // State machine.

    /// After a restart the last entries are applied again.
    case applyAgainAfterRestart
    /// A write is answered before it is committed.
    case answerBeforeCommit
    /// A retried write is carried out again.
    case repeatRetriedWrite
    /// What a session did is remembered by the leader alone.
    case keepSessionsInMemory
    /// Index entries of the old document stay when it changes.
    case leaveOldIndexEntries

    // MARK: Transactions

    /// A transaction writes what was changed after its snapshot.
    case overlookConflicts
    /// Writes outside transactions pass by their locks.
    case overlookLocks
    /// Reads do not wait for staged transactions.
    case readPastStaged
    /// Staged writes take effect at the version of the entry that finishes them, which differs from group to group.
    case finishAtOwnVersion
    /// A new leader holds no locks for what was staged before its term.
    case forgetStagedLocks
    /// A transaction goes on with a new leader, which lacks its former writes.
    case reopenLostTransaction
    /// A serializable transaction commits although what it read has changed.
    case skipReadValidation
    /// A router takes a transaction for committed that only some of its groups have staged.
    case commitWithoutAllGroups
    /// A transaction's first group chooses its snapshot, whatever the others have acknowledged.
    case skipReadBarrier

    // MARK: Change streams

    /// What transactions write gets no records.
    case recordNoTransactions
    /// A group tells readers that nothing more comes at a version at which a staged transaction may yet commit.
    case resolvePastStaged
    /// It tells them so without seeing to it.
    case resolveWithoutPromise
    /// A stream goes on with the groups that its collection had when it began.
    case watchFormerGroups
}
