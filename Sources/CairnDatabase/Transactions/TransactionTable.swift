import CairnBase
import CairnProtocol
import CairnStorage

/// The transactions of which a leader holds something, and their locks.
///
/// - Invariant: a transaction is here for as long as applied state has it staged, so that its locks hold until its
///   writes can be read.
package final class TransactionTable {
    let staged: StagedTransactions
    /// No change before this term is newer.
    let termBegan: Version
    private let engine: Engine
    private let options: GroupDatabaseOptions
    private let largeTables: LargeTables
    private(set) var all: [SessionStamp: OpenTransaction] = [:]
    var locks = Locks()
    /// Staged ones that keep others from more than ``locks`` says: from what a serializable one has read, and from all
    /// collections of one whose locks were lost with a former leader.
    var guards: [OpenTransaction] = []
    /// Of the writes of all.
    private(set) var byteCount = 0
    /// Collections whose descriptor waits to be changed: until when nothing more is staged in them.
    var fences: [CollectionID: UInt64] = [:]
    /// Those that have ended since somebody last asked.
    private var ended: [SessionStamp] = []

    /// By session, the highest number that may not be opened any more. A late request would else hold locks for a
    /// minute, or go on without the writes of an aborted one.
    private var closed: [SessionStamp: Int64] = [:]
    private var closedBefore: [SessionStamp: Int64] = [:]
    /// By session, the number of the last that was opened, for as long as that is here.
    private var opened: [SessionStamp: Int64] = [:]
    private static let closedMax = 50_000
    private var lastWorkspace: UInt64

    init(
        over engine: Engine, inheriting staged: StagedTransactions, options: GroupDatabaseOptions, seed: UInt64,
        largeTables: LargeTables
    ) {
        self.options = options
        self.largeTables = largeTables
        self.engine = engine
        self.staged = staged
        termBegan = engine.lastVersion
        lastWorkspace = seed
        for (id, record) in staged.pending.sorted(by: { $0.key < $1.key }) {
            let inherited = OpenTransaction(id, workspace: 0, snapshot: .zero, now: 0)
            (inherited.record, inherited.collections) = (record, record.collections)
            all[id] = inherited
            guards.append(inherited)
        }
    }

    /// In an order that is the same on every run.
    func those(where isMeant: (OpenTransaction) -> Bool) -> [OpenTransaction] {
        all.values.filter(isMeant).sorted { $0.id < $1.id }
    }

    func using(_ collection: CollectionID) -> [OpenTransaction] { those { $0.collections.contains(collection) } }

    /// - Returns: nil when it has been aborted or committed here.
    /// - Throws: when the snapshot is no longer kept.
    func open(_ id: SessionStamp, at snapshot: Version, now: UInt64) throws -> OpenTransaction? {
        guard id.transactionNumber > closed[id.session] ?? closedBefore[id.session] ?? -1 else { return nil }
        try engine.retain(snapshot)
        abortOlder(than: id)
        opened[id.session] = max(id.transactionNumber, opened[id.session] ?? .min)
        lastWorkspace = max(lastWorkspace &+ 1, 1)
        let transaction = OpenTransaction(id, workspace: lastWorkspace, snapshot: snapshot, now: now)
        all[id] = transaction
        return transaction
    }

    /// Runs a statement, and counts what it adds to its transaction, if it has one.
    @inline(__always)
    func writing<Output>(in transaction: OpenTransaction?, _ statement: () throws -> Output) rethrows -> Output {
        transaction?.beginWriting()
        let bytesBefore = transaction?.byteCount ?? 0
        defer {
            if let transaction {
                byteCount += transaction.byteCount - bytesBefore
                transaction.endWriting()
            }
        }
        return try statement()
    }

    /// A session that has gone on to a later number, at whichever router, must not wait for its own locks.
    func abortOlder(than id: SessionStamp) {
        guard !opened.isEmpty, let number = opened[id.session], number < id.transactionNumber else { return }
        let older = SessionStamp(sessionHigh: id.sessionHigh, sessionLow: id.sessionLow, transactionNumber: number)
        if all[older]?.isOpen == true { close(older) }
    }

    /// Ends a transaction here for good, whether there is anything of it or not.
    func close(_ id: SessionStamp) {
        if let transaction = all[id] { remove(transaction) }
        if closed.count >= Self.closedMax { closedBefore = exchange(&closed, with: [:]) }
        closed[id.session] = max(id.transactionNumber, closed[id.session] ?? closedBefore[id.session] ?? -1)
    }

    /// Lets go of all that it holds. It may be opened anew.
    func remove(_ transaction: OpenTransaction) {
        all[transaction.id] = nil
        if opened[transaction.id.session] == transaction.id.transactionNumber { opened[transaction.id.session] = nil }
        locks.release(transaction)
        transaction.layers.tables.forEach(largeTables.keep)
        guards.removeAll { $0 === transaction }
        byteCount -= transaction.byteCount
        if !transaction.isInherited { engine.release(transaction.snapshot) }
        ended.append(transaction.id)
    }

    func removeAll() { for transaction in all.values { remove(transaction) } }

    // MARK: - Upkeep

    /// The router of a staged transaction has finished it by then, unless it is gone.
    private static let stagedPatienceMilliseconds: UInt64 = 1_000

    package var hasOpen: Bool { all.values.contains(where: \.isOpen) }

    /// Whether ``takeEnded()`` has any.
    package var hasEnded: Bool { !ended.isEmpty }

    /// The transactions that have let go of their locks since the last call.
    package func takeEnded() -> [SessionStamp] { exchange(&ended, with: []) }

    /// Notes that the router of these transactions is still there.
    func keepAlive(_ ids: [SessionStamp], _ context: EvaluationContext) {
        for id in ids { all[id]?.heardAt = context.monotonicMilliseconds }
    }

    /// Aborts the transactions that have been open for too long, or whose router is gone. Call it every second or so.
    package func expire(_ context: EvaluationContext) {
        let now = context.monotonicMilliseconds
        let (lifetime, silence) = (options.transactionMillisecondsMax, options.routerSilenceMillisecondsMax)
        for old in those(where: { $0.isOpen && min($0.since + lifetime, $0.heardAt + silence) < now }) { close(old.id) }
        fences = fences.filter { $0.value > now }
    }

    /// The staged transactions that their routers have left unfinished, and the groups that may ask for finished ones.
    package func recovery(_ context: EvaluationContext) -> TransactionRecovery {
        let now = context.monotonicMilliseconds
        let overdue = those { !$0.isOpen && ($0.isInherited || $0.since + Self.stagedPatienceMilliseconds < now) }
        return TransactionRecovery(
            overdue: overdue.map { ($0.id, $0.record?.participants ?? []) },
            participants: Set(staged.finished.values.lazy.flatMap(\.participants)).sorted())
    }

    /// - Parameter catalog: names the collections.
    package func statuses(in catalog: Catalog, _ context: EvaluationContext) -> [TransactionStatus] {
        those { _ in true }.map {
            TransactionStatus(
                id: $0.id, isStaged: !$0.isOpen, locks: $0.lockCount, byteCount: $0.byteCount,
                milliseconds: $0.isInherited ? nil : context.monotonicMilliseconds - $0.since,
                namespaces: $0.collections.compactMap { catalog[$0]?.descriptor.namespace }.sorted())
        }
    }

    /// Traps unless the invariant holds, and every lock has its one holder. O(locks).
    func checkInvariants() {
        precondition(staged.pending.keys.allSatisfy { all[$0]?.isOpen == false }, "a staged transaction has no locks")
        locks.checkInvariants(of: all)
        precondition(byteCount == all.values.reduce(0) { $0 + $1.byteCount }, "\(byteCount) bytes are miscounted")
    }
}

/// One transaction as a leader holds it.
public struct TransactionStatus: Sendable {
    public let id: SessionStamp
    public let isStaged: Bool
    public let locks: Int
    public let byteCount: Int
    /// Since it was opened or staged; nil when a former leader did that.
    public let milliseconds: UInt64?
    public let namespaces: [String]
}
