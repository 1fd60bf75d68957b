/// What a group can be asked to do.
///
/// Each operation names the types of its request's and its reply's body (`OperationBody`). `documents` are those of
/// ``GroupRequest`` and ``GroupReply``.
public enum GroupOperation: UInt8, Sendable, CaseIterable {
    /// Stores `documents`, each with `_id` as its first field (the router adds it). `WriteBody` → `WriteReply`.
    case insert = 1
    /// Changes documents; `documents` are MongoDB's statements `{q, u, …}`. `WriteBody` → `WriteReply`.
    case update = 2
    /// Removes documents; `documents` are MongoDB's statements `{q, limit, …}`. `WriteBody` → `WriteReply`.
    case delete = 3
    /// The body is MongoDB's command. → `FindAndModifyReply`.
    case findAndModify = 4
    /// `FindBody` → `CursorReply` and the first batch.
    ///
    /// With a `TailPlace` it reads what came into a capped collection behind that place → `TailReply`. No cursor is
    /// left open then, and the error is 136 (CappedPositionLost) when the document at that place is gone.
    case find = 5
    /// `GetMoreBody` → as ``find``. The error is 43 (CursorNotFound) when the cursor is not on this replica.
    case getMore = 6
    /// `KillCursorsBody`.
    case killCursors = 7
    /// `FindBody` → `CountReply`.
    case count = 8
    /// `FindBody` → `DistinctReply`.
    case distinct = 9
    /// `AggregateBody` → as ``find``.
    case aggregate = 10
    /// `ExplainBody` → `{queryPlanner, executionStats?}` in MongoDB's shape.
    case explain = 11
    /// Makes the group's copy of a descriptor as new as that of the `InstallBody`; a copy that is as new stays.
    ///
    /// Indexes that the new descriptor lacks are dropped. Those that it adds are maintained from here on, and are ready
    /// at once when the group holds no document of the collection.
    case installDescriptor = 12
    /// Deletes all that the group holds of the collection, and remembers the id as dropped. It may be repeated.
    case dropCollection = 13
    /// `BuildIndexBody` → `StepReply`. Ask again until it is done; the error is 11000 when documents collide.
    case buildIndex = 14
    /// Deletes the group's copy of the descriptor if the group holds no document of the collection. → `{released}`.
    case releaseIfEmpty = 15
    /// `StatisticsBody`, whose subject names the reply.
    case statistics = 16
    /// `PromiseBody` → `PromiseReply`.
    case promiseReadVersion = 17
    /// `ExecutedBody` → `ExecutedReply`, about the request's `session`, `statementIDs` and `attempt`.
    ///
    /// What the groups of a collection that this one replaced have carried out counts too.
    case checkExecuted = 18
    /// `ExpireSessionsBody` → `ExpireSessionsReply`.
    case expireSessions = 19
    /// Compares every index with the documents. → `ValidationReply`.
    case validate = 20
    /// → `MembersReply`. The leader's host answers, not the database.
    case members = 21
    /// `ExpireDocumentsBody` → `ExpireDocumentsReply`.
    case expireDocuments = 22
    /// `CopyBody` → `StepReply` and a page of the ``CopyShare``.
    ///
    /// The version since which changes are wanted has to be kept for readers. The sessions are those of the group,
    /// whichever collection they wrote to.
    case changes = 23
    /// `CopyBody`, with `documents` as ``changes`` gave them: documents with those keys are deleted, and the records of
    /// sessions count for retried writes until ``CollectionDescriptor/retriesUntil``. With a session it acts once.
    case adopt = 24
    /// Closes the request's read version: nothing commits at or below it any more, whoever leads.
    /// → `ClosedVersionReply`.
    case closeVersion = 25
    /// `QuiesceBody` → `QuiesceReply`. New statements are refused with ``GroupFailure/staleEpoch(current:)``.
    case quiesce = 26
    /// Commits what the group holds of the request's transaction, or stages it. `CommitBody` → `OutcomeReply`.
    case commit = 27
    /// What has become of the request's transaction here. One that is still open is aborted. → `OutcomeReply`.
    case outcome = 28
    /// Carries out what was decided about a staged transaction. `FinishBody`.
    case finish = 29
    /// `HorizonBody` → `PromiseReply`: no transaction that is staged here, or will be, commits at or below that
    /// version. The reply is an `AppliedState` too.
    case stagedHorizon = 30
    /// Forgets transactions that all their groups have finished. `ForgetBody`.
    case forgetFinished = 31
    /// Says that the router of open transactions is still there. `KeepBody`.
    case keepTransactions = 33
    /// Begins or prolongs the recording of changes. `RecordBody` → `RecordReply`.
    case record = 34
    /// `EventsBody` → `EventsReply` and a page of the change log.
    case events = 35
    /// One step of filling the change log from the tablet's history. `BackfillBody` → the next step's. The error is
    /// 286 when that is not kept.
    case backfill = 36
    /// The first half of such a step: `BackfillBody` → the next step's, with the records that were found.
    case pastEvents = 37
    /// The second half: stores them. It takes what ``pastEvents`` gave.
    case fileEvents = 38
    /// `TrimBody`.
    case trimEvents = 39
    /// Keeps snapshots readable beyond the history. `SnapshotsBody`. The replica answers, leader or not.
    case keepSnapshots = 43
    /// `BackupBody` → `BackupPage`, at the request's read version and whatever has become of the collection since.
    ///
    /// The entries of the system's collection are `SessionMark`s.
    case backup = 44
    /// `documents` are `SessionMark`s: those writes are not carried out any more, and those transactions are committed.
    case restoreSessions = 46
    /// For the console. The node answers, whatever group is named: `{}` → how it is; `{kill}` ends that operation.
    case overview = 45
    /// `InterruptBody`. The read ends with error 11601. The replica answers, leader or not.
    ///
    /// With `{sessions: {ids?, users?}}` the node answers, and ends what its clients have in those sessions.
    case interrupt = 32

    /// Whether the operation may write, so that only a leader carries it out.
    public var isWrite: Bool {
        switch self {
        case .insert, .update, .delete, .findAndModify, .installDescriptor, .dropCollection, .buildIndex,
            .releaseIfEmpty, .promiseReadVersion, .checkExecuted, .expireSessions,
            .expireDocuments, .adopt, .quiesce, .commit, .outcome, .finish, .forgetFinished, .record, .backfill,
            .fileEvents, .trimEvents, .restoreSessions:
            true
        case .find, .getMore, .killCursors, .count, .distinct, .aggregate, .explain, .statistics, .validate,
            .members, .changes, .interrupt, .closeVersion, .stagedHorizon, .keepTransactions, .events, .pastEvents,
            .keepSnapshots, .backup, .overview:
            false
        }
    }

    /// Whether the operation is there to store more than before, so that it has to wait while disks are nearly full.
    /// What a deletion or a promise to a reader adds to a log is little, and the former makes room.
    public var takesRoom: Bool {
        switch self {
        case .insert, .update, .findAndModify, .installDescriptor, .buildIndex, .commit, .fileEvents: true
        default: false
        }
    }

    /// Whether the operation concerns no collection, so that neither descriptor nor epoch matters.
    public var isCollectionless: Bool {
        switch self {
        case .getMore, .killCursors, .promiseReadVersion, .checkExecuted, .expireSessions, .members, .interrupt,
            .closeVersion, .commit, .outcome, .finish, .stagedHorizon, .forgetFinished, .keepTransactions, .record,
            .events, .backfill, .pastEvents, .fileEvents, .trimEvents, .keepSnapshots, .backup, .overview,
            .restoreSessions:
            true
        default: false
        }
    }

    /// Whether it reads or changes documents for a client, so that it may be a part of a transaction.
    public var isStatement: Bool {
        switch self {
        case .insert, .update, .delete, .findAndModify, .find, .count, .distinct, .aggregate: true
        default: false
        }
    }

    /// Whether it may take long and changes nothing, so that it can be ended when nobody waits for it.
    public var isInterruptible: Bool {
        switch self {
        case .find, .getMore, .count, .distinct, .aggregate, .explain, .statistics, .validate, .changes: true
        default: false
        }
    }
}

extension GroupOperation {
    /// Whether only the cluster's own nodes may ask it, over the peer port. The others are for routers too.
    package var isForNodes: Bool {
        switch self {
        case .expireSessions, .expireDocuments, .closeVersion, .releaseIfEmpty, .forgetFinished, .pastEvents,
            .fileEvents, .trimEvents, .overview:
            true
        default: false
        }
    }
}
