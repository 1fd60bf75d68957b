import CairnBSON
import CairnBase
import CairnProtocol
import CairnSecurity

/// What a router knows of one transaction, or of a snapshot read outside one.
///
/// Safety: it travels in a ``CommandContext``, but its state is used on its router's loop only.
final class RouterTransaction: @unchecked Sendable {
    enum Phase {
        case open
        /// Groups may have been asked to commit, so only they can say what becomes of it.
        case committing
        case committed
        case aborted(reason: String)
    }

    struct State {
        var phase = Phase.open
        var snapshot: Version?
        /// What the snapshot has to hold; nil when its client has named it.
        var acknowledged: Acknowledged?
        /// The version at which its writes took effect.
        var committedAt: Version?
        /// The groups that may hold something of it, with their numbers for that; 0 until one has answered.
        var workspaces: [GroupID: UInt64] = [:]
        var hasWrites = false
        /// The collections that groups have answered it about.
        var collections: [Namespace: CollectionID] = [:]
        /// Names that had no collection when it asked, until the catalog has said the same of its snapshot.
        var missing: [Namespace] = []
        /// Names that had none at the snapshot.
        var absent: Set<Namespace> = []
        /// Those that it has made. The catalog gets them with the commit.
        var created: [CollectionDescriptor] = []
        var cursors: [Int64] = []
        /// Whether a command of it is being carried out.
        var isBusy = false
        /// The first error of the command at hand after which the whole may be tried again.
        var transientFailure: QueryError?
        /// The number of the retryable write that has ended it.
        var successor: Int64?
    }

    let id: SessionStamp
    let isSerializable: Bool
    /// By the monotonic clock.
    let began: UInt64
    /// The session as its client calls it, and whose it is.
    let session: Binary?
    let account: Account?
    var state = State()

    init(_ id: SessionStamp, isSerializable: Bool, began: UInt64, session: Binary?, account: Account?) {
        self.id = id
        self.isSerializable = isSerializable
        self.began = began
        self.session = session
        self.account = account
    }

    /// A read at one version; nil for one that the first groups choose.
    convenience init(readingAt snapshot: Version?, began: UInt64) {
        self.init(TransactionMark.reading, isSerializable: false, began: began, session: nil, account: nil)
        state.snapshot = snapshot
    }

    /// Whether it is a client's transaction, and no snapshot read.
    var isClients: Bool { id != TransactionMark.reading }
    var isOpen: Bool { if case .open = state.phase { true } else { false } }
    var participants: [GroupID] { state.workspaces.keys.sorted() }

    /// Whether the command is of the user who began it, or both are of nobody who is held to rights.
    func isOwn(_ command: ClientCommand) -> Bool {
        guard let account, let other = command.account else { return account == nil && command.account == nil }
        return account.isSameUser(as: other)
    }

    func created(_ namespace: Namespace) -> CollectionDescriptor? {
        state.created.first { Namespace($0) == namespace }
    }

    static let createdMax = 100

    /// Notes a collection that only the transaction has until it commits.
    func keep(_ descriptor: CollectionDescriptor) throws(QueryError) {
        var created = state.created.filter { $0.id != descriptor.id }
        guard created.count < Self.createdMax else {
            throw QueryError(.transactionTooLarge, "a transaction may make \(Self.createdMax) collections")
        }
        created.append(descriptor)
        state.created = created
    }

    /// Whether a read at `version` finds all that a group had acknowledged in a collection when this began.
    func isCovered(_ collection: CollectionID, in group: GroupID, by version: Version) -> Bool {
        guard let acknowledged = state.acknowledged else { return true }
        return acknowledged.floor(of: collection, in: group).map { $0 <= version } ?? false
    }

    func mark(for group: GroupID) -> TransactionMark {
        TransactionMark(
            id, snapshot: state.snapshot, workspace: state.workspaces[group] ?? 0, isSerializable: isSerializable)
    }

    /// What a command is told that comes when it is not open any more.
    var refusal: QueryError {
        let name = "Transaction with { txnNumber: \(id.transactionNumber) }"
        return switch state.phase {
        case .aborted(let reason): QueryError(.noSuchTransaction, "\(name) has been aborted: \(reason)")
        case .committed: QueryError(.transactionCommitted, "\(name) has been committed.")
        case .open, .committing: QueryError(.conflictingOperationInProgress, "\(name) is being committed.")
        }
    }
}

/// How many transactions have begun and ended at a router.
package struct TransactionCounts: Sendable {
    package var started = 0
    package var committed = 0
    package var aborted = 0

    package init() {}
}

extension QueryError {
    /// Whether the transaction that has met it has left nothing, and may succeed when it is run again.
    ///
    /// - Parameter isEnd: for `commitTransaction` and `abortTransaction`, whose lost answers prove nothing.
    package static func isTransient(_ code: ErrorCode, isEnd: Bool) -> Bool {
        switch code.rawValue {
        // Conflicts, lost transactions, snapshots that cannot be had, and stale maps.
        case 24, 63, 112, 150, 239, 246, 249, 251, 267, 272, 343, 13_388: true
        // The codes of retryable writes.
        case 6, 7, 89, 91, 189, 262, 9001, 10_107, 11_600, 11_602, 13_435, 13_436: !isEnd
        default: false
        }
    }

    static func snapshotUnavailable(_ namespace: String) -> QueryError {
        QueryError(
            .snapshotUnavailable,
            "\(namespace) was made, dropped, renamed or replaced meanwhile; try again with a newer snapshot")
    }
}
