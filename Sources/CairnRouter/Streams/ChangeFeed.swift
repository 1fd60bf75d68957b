import CairnBSON
import CairnBase
import CairnProtocol
import CairnScheduling
import DequeModule

/// Merges the change logs of some groups and of the catalog into the one order of positions.
///
/// A record may be given out once every group has said that it has nothing before it. So when one group has a record,
/// the others are asked at once to resolve its version: a quiet group costs one round trip.
///
/// - Note: not `Sendable`; it lives on its router's loop.
final class ChangeFeed {
    private final class Source {
        let group: GroupID
        /// All up to here has come.
        var read: ChangePosition
        var records: Deque<(position: ChangePosition, record: ChangeRecord)> = []
        /// Whether it is asked to resolve a version, and whether it is asked to say when it has more.
        var (isAsked, isAwaited) = (false, false)
        var failure: QueryError?

        init(_ group: GroupID, after position: ChangePosition) { (self.group, read) = (group, position) }
    }

    /// What it holds of all its groups together.
    private static let bytesMax = 4 << 20
    /// So many are made at a time, in a millisecond or two.
    private static let changesAtOnce = 500
    /// A group that cannot resolve a version yet is asked again after so long.
    private static let pauseNanoseconds: UInt64 = 250_000_000
    /// A group that had so many records at once is left to gather more. A round for each of its log's entries would
    /// cost the writers more than the records do.
    private static let busyRecordsMin = 4
    private static let gatheringNanoseconds: UInt64 = 8_000_000
    /// Groups answer those who wait long before.
    private static let answerNanoseconds: UInt64 = 20_000_000_000

    private let caller: GroupCaller
    private let clock: any Scheduler
    /// Names the feed to groups, so that its next long poll replaces its last; nil for a feed that does not wait for
    /// what is to come.
    private let reader: UInt64?
    private var scopes: [WatchScope]?
    /// The catalog's is the first.
    private var sources: [Source]
    private var catalog = CatalogEvents()
    private var lastStep: (version: Version, step: CatalogEvents.Step)?
    private var isNotifying = false

    /// All up to here was given out.
    private(set) var position: ChangePosition
    /// Called when ``take()`` may get further, never from within a call of the feed's.
    var onProgress: () -> Void = {}
    /// Is shown each new entry of the catalog, and says which groups have to be read from there on.
    var groupsNeeded: (CollectionDescriptor) -> [GroupID] = { _ in [] }

    /// - Parameter scopes: nil for all that is recorded.
    init(
        _ caller: GroupCaller, _ clock: any Scheduler, groups: [GroupID], scopes: [WatchScope]?,
        after position: ChangePosition, waits: Bool
    ) {
        (self.caller, self.clock, self.scopes, self.position) = (caller, clock, scopes, position)
        reader = waits ? caller.makeToken() : nil
        let milliseconds = VersionClock.milliseconds(of: position.version)
        let earlier = VersionClock.version(
            milliseconds: milliseconds - min(milliseconds, CatalogEvents.lookBackMilliseconds))
        sources = [Source(.meta, after: ChangePosition(after: earlier))] + groups.map { Source($0, after: position) }
    }

    /// The groups that the feed cannot read. It gets no further until it is retargeted without them.
    var failures: [(group: GroupID, error: QueryError)] {
        sources.compactMap { source in source.failure.map { (source.group, $0) } }
    }

    var failure: QueryError? { failures.first?.error }

    /// Goes on with other groups and scopes. What has come and was not given out is asked for again.
    func retarget(to groups: [GroupID], scopes: [WatchScope]?) {
        self.scopes = scopes
        sources = [sources[0]] + groups.map { Source($0, after: position) }
    }

    // MARK: - Asking

    /// Asks the groups for what it needs to get to a version, and past all that it holds.
    func advance(to wanted: Version) {
        guard failure == nil else { return }
        let target = sources.reduce(wanted) { max($0, $1.records.last?.position.version ?? .zero) }
        for source in sources where source.records.isEmpty {
            if !source.isAsked, source.read < ChangePosition(after: target) {
                ask(source, resolving: target)
            } else if !source.isAsked, !source.isAwaited, reader != nil {
                ask(source, resolving: nil)
            }
        }
    }

    private func ask(_ source: Source, resolving target: Version?) {
        var body = EventsBody(
            after: source.read, in: source.group == .meta ? nil : scopes,
            bytesMax: max(Self.bytesMax / sources.count, 16 << 10))
        if let target {
            source.isAsked = true
            body = body.resolving(target)
        } else if let reader {
            source.isAwaited = true
            body = body.waiting(as: reader)
        }
        let call = GroupCall(source.group, GroupRequest(.events, collection: .system, body: body.document))
        let context = CommandContext(deadline: clock.nanoseconds + Self.answerNanoseconds)
        caller.start(call, context) { [weak self, weak source] result in
            guard let self, let source else { return }
            if target == nil { source.isAwaited = false } else { source.isAsked = false }
            do throws(QueryError) {
                try receive(result.reply(), from: source, resolving: target)
            } catch {
                // The next request finds out whether the group is gone.
                if target != nil || error.code != .hostUnreachable { source.failure = source.failure ?? error }
            }
            notify()
        }
    }

    private func receive(_ reply: GroupReply, from source: Source, resolving target: Version?) throws(QueryError) {
        let found = EventsReply(reply.body)
        guard max(source.read, position) >= ChangePosition(after: found.lost) else { throw .historyLost(found.lost) }
        // The answers to a long poll and to a request to resolve may overlap.
        for (position, record) in zip(found.positions, reply.documents) where position > source.read {
            source.records.append((position, ChangeRecord(record)))
        }
        source.read = max(source.read, found.read)
        guard found.isAtEnd else { return }
        if let target, source.read < ChangePosition(after: target) {
            pause(\.isAsked, of: source, nanoseconds: Self.pauseNanoseconds)
        } else if target == nil, reply.documents.count >= Self.busyRecordsMin {
            pause(\.isAwaited, of: source, nanoseconds: Self.gatheringNanoseconds)
        }
    }

    /// Keeps one kind of request from a group for a while, by marking it as pending.
    private func pause(_ isPending: ReferenceWritableKeyPath<Source, Bool>, of source: Source, nanoseconds: UInt64) {
        source[keyPath: isPending] = true
        clock.schedule(afterNanoseconds: nanoseconds) { [weak self, weak source] in
            source?[keyPath: isPending] = false
            self?.notify()
        }
    }

    private func notify() {
        guard !isNotifying else { return }
        isNotifying = true
        clock.yield { [weak self] in
            self?.isNotifying = false
            self?.onProgress()
        }
    }

    // MARK: - Merging

    /// The next changes, as far as all groups have answered.
    func take() -> [Change] {
        var changes: [Change] = []
        merge { source, place, record, isNew in
            guard source.group == .meta else {
                if let change = catalog.origin(of: record).flatMap({ Change(record, at: place, of: $0) }) {
                    changes.append(change)
                }
                return
            }
            let step = CatalogEvents.Step(record)
            if let change = change(record, step, at: place, in: source), isNew { changes.append(change) }
            for group in step.new.map(groupsNeeded) ?? [] where !sources.contains(where: { $0.group == group }) {
                sources.append(Source(group, after: position))
            }
        }
        return changes
    }

    /// The same as the groups have recorded them.
    func takeRecords() -> [(position: ChangePosition, record: ChangeRecord)] {
        var records: [(position: ChangePosition, record: ChangeRecord)] = []
        merge { _, place, record, isNew in if isNew { records.append((place, record)) } }
        return records
    }

    /// Gives `body` the next records in order. Those of the catalog from before the feed's beginning are not new.
    private func merge(_ body: (Source, ChangePosition, ChangeRecord, _ isNew: Bool) -> Void) {
        var frontier = sources.lazy.map(\.read).min() ?? position
        let (holding, sourceCount) = (sources.filter { !$0.records.isEmpty }, sources.count)
        var steps = 0
        while let source = holding.lazy.filter({ !$0.records.isEmpty }).min(by: Self.isBefore),
            source.records[0].position <= frontier
        {
            guard steps < Self.changesAtOnce else { return notify() }
            let (place, record) = source.records.removeFirst()
            steps += (source.group == .meta ? 11 : 1) + record.document.byteCount >> 12
            let isNew = place > position
            if isNew { position = place }
            body(source, place, record, isNew)
            // Nothing is known yet of a group that has just been added.
            if sources.count > sourceCount { frontier = min(frontier, position) }
        }
        position = max(position, frontier)
    }

    private static func isBefore(_ left: Source, _ right: Source) -> Bool {
        left.records[0].position < right.records[0].position
    }

    private func change(
        _ record: ChangeRecord, _ step: CatalogEvents.Step, at place: ChangePosition, in source: Source
    ) -> Change? {
        let before = lastStep?.version == place.version ? lastStep?.step : nil
        let after = source.records.first.flatMap { $0.position.version == place.version ? $0.record : nil }
        lastStep = (place.version, step)
        return catalog.change(record, step, at: place, before: before, after: after.map(CatalogEvents.Step.init))
    }
}

extension QueryError {
    static func historyLost(_ lost: Version) -> QueryError {
        QueryError(
            .changeStreamHistoryLost,
            "the stream cannot go on: changes up to operation time \(lost.seconds) are not kept any more. Read the "
                + "documents anew and watch from now; change-streams.keep-seconds and keep-bytes set the window")
    }
}

extension Version {
    fileprivate var seconds: UInt64 { VersionClock.milliseconds(of: self) / 1_000 }
}
