import CairnBSON
import CairnBase
import CairnProtocol
import CairnStorage

/// What a leader has of its change log beyond the applied state.
struct ChangeQueue {
    /// Those of the open batch. They get their keys with its version.
    fileprivate var records: [ArraySlice<UInt8>] = []
    fileprivate(set) var byteCount = 0
    /// No later entry has added to the log, or finished a transaction.
    fileprivate(set) var lastAdded: Version
    /// Which collections are recorded, as far as anybody has asked since that could change.
    var isRecorded: [CollectionID: Bool] = [:]
    var order = WriteOrder()

    init(applied: Version) { lastAdded = applied }

    mutating func append(_ record: ArraySlice<UInt8>) {
        records.append(record)
        byteCount += record.count
    }

    @inline(__always)
    mutating func write(into proposals: inout ProposalQueue, of group: GroupID, at version: Version) {
        if let order = order.take(at: version) { proposals.put(SystemKey.writeOrder.bytes, order[...]) }
        guard !records.isEmpty || proposals.batchTouchesCatalog else { return }
        for (ordinal, record) in zip(UInt32(0)..., records) {
            proposals.put(ChangeLog.key(ChangePosition(version, group: group, ordinal: ordinal)), record)
        }
        (records, byteCount, lastAdded) = ([], 0, version)
    }
}

// Only what somebody watches is recorded. Any other write pays one look at whether there is a recording at all.
extension Evaluator {
    /// Routers ask again every minute, and few of those questions are to cost a log entry.
    private var renewalMilliseconds: UInt64 { max(options.changesKeptMilliseconds / 10, 300_000) }
    private static let recordingsMax = 20_000

    @inline(__always)
    func isRecorded(_ collection: CollectionState) -> Bool { !catalog.recordings.isEmpty && lookUp(collection) }

    private func lookUp(_ collection: CollectionState) -> Bool {
        if let known = changes.isRecorded[collection.id] { return known }
        let found = catalog.isWatchable(collection) && catalog.recordedSince(collection.descriptor.scope) != nil
        changes.isRecorded[collection.id] = found
        return found
    }

    /// Carries out ``GroupOperation/record``.
    func beginRecording(_ request: GroupRequest, _ context: EvaluationContext) throws -> WriteStep<GroupReply> {
        try catalog.requireRecordedLevel()
        var since: [Version] = []
        for scope in RecordBody(request.body).scopes {
            // All streams hear of changes of the catalog, which are few.
            let kept = try keepRecording(catalog.group == .meta ? .cluster : scope, context)
            if let need = kept.need(orUse: { since.append($0) }) { return .needs(need) }
        }
        let lost = catalog.lost(nowMilliseconds: context.nowMilliseconds, options)
        return .ready(GroupReply(RecordReply(since: since, lost: lost)))
    }

    /// Whether a scope is not recorded, or not for long enough any more.
    func needsRenewal(_ scope: WatchScope, _ context: EvaluationContext) -> Bool {
        catalog.recordings[scope]?.until ?? 0 < context.nowMilliseconds + options.changesKeptMilliseconds + 120_000
    }

    private func keepRecording(_ scope: WatchScope, _ context: EvaluationContext) throws -> WriteStep<Version> {
        let known = catalog.recordedSince(scope)
        if let known, !needsRenewal(scope, context) { return .ready(known) }
        guard catalog.recordings[scope] != nil || catalog.recordings.count < Self.recordingsMax else {
            throw QueryError(
                .changeStreamFatalError,
                "\(Self.recordingsMax) collections are recorded for streams: watch their databases instead")
        }
        let kept = options.changesKeptMilliseconds + renewalMilliseconds
        let until = catalog.group == .meta ? .max : context.nowMilliseconds + kept
        if let known {
            try putSystem(.recording(scope), Recording(since: known, until: until).encoded[...])
            return .ready(known)
        }
        // What open transactions have written has no records.
        for id in Set(transactions.all.values.flatMap(\.collections)).sorted() {
            guard let used = catalog[id], !isRecorded(used), used.descriptor.scope.withWider.contains(scope) else {
                continue
            }
            if let need = endTransactions(in: id, context) { return .needs(need) }
        }
        // Nor has the open batch, so the recording begins after its version.
        let version = clock.next(nowMilliseconds: context.nowMilliseconds)
        let isUnused = catalog.dropped.isEmpty && !catalog.collections.values.contains(where: catalog.isWatchable)
        let since = isUnused ? .zero : version
        try putSystem(.recording(scope), Recording(since: since, until: until).encoded[...])
        closeBatch(at: version)
        return .ready(since)
    }

    /// Carries out ``GroupOperation/fileEvents``.
    func fileEvents(_ request: GroupRequest) throws -> GroupReply {
        let asked = BackfillBody(request.body)
        for (position, record) in zip(asked.positions, request.documents) { put(ChangeLog.key(position), record.bytes) }
        if asked.resume == nil, var recording = catalog.recordings[asked.scope], asked.since < recording.since {
            recording.since = asked.since
            try putSystem(.recording(asked.scope), recording.encoded[...])
        }
        return GroupReply(BackfillBody(asked.scope, since: asked.since, resume: asked.resume))
    }

    /// Carries out ``GroupOperation/trimEvents``.
    func trimEvents(_ request: GroupRequest, _ context: EvaluationContext) throws -> GroupReply {
        var losses = catalog.changeLosses
        // What a staged transaction adds later must not lie in a range that is deleted.
        let through = min(TrimBody(request.body).through, transactions.staged.horizon(engine.lastVersion))
        if through > losses.trimmed {
            deleteRange(
                from: ChangeLog.key(ChangePosition(after: losses.trimmed)),
                to: ChangeLog.key(ChangePosition(after: through)))
            losses.trimmed = through
        }
        let ended = catalog.recordings.filter { $0.value.until < context.nowMilliseconds }.keys
        for scope in ended.sorted(by: { $0.name.lexicographicallyPrecedes($1.name) }).prefix(1_000) {
            try putSystem(.recording(scope), nil)
        }
        let version = clock.next(nowMilliseconds: context.nowMilliseconds)
        // Open transactions have records already, and commit within their lifetime.
        let settled =
            VersionClock.milliseconds(of: version) + (hasTransactions ? options.transactionMillisecondsMax : 0)
        if !ended.isEmpty { losses.ended = max(version, VersionClock.version(milliseconds: settled)) }
        guard losses != catalog.changeLosses else { return GroupReply() }
        try putSystem(.changeLosses, losses.encoded[...])
        closeBatch(at: version)
        return GroupReply()
    }
}
