import Algorithms
import CairnBSON
import CairnBase
import CairnDefects
import CairnProtocol
import CairnQuery
import CairnScheduling
import DequeModule

/// The streams of one scope, and its latest changes.
final class Audience {
    let scope: WatchScope
    /// Those that have its documents.
    var groups: Set<GroupID> = []
    /// ``changes`` has all after this position; nil until the groups are known.
    var since: ChangePosition?
    /// After this position no other groups than ``groups`` have had its documents.
    fileprivate var begun: ChangePosition?
    /// No group has begun its recording later. One that says so has ended it in between.
    var recordedSince: Version
    fileprivate(set) var changes: Deque<Change> = []
    /// By their cursors.
    var streams: [Int64: ChangeStream] = [:]
    /// Streams that are being opened.
    var joining = 0
    /// Why it has ended.
    fileprivate(set) var failure: QueryError?
    fileprivate var idleSeconds = 0

    init(_ scope: WatchScope, recordedSince: Version) { (self.scope, self.recordedSince) = (scope, recordedSince) }

    /// Where the changes begin that have events after a token. Most readers are near the end, so it looks from there.
    func index(after token: ResumeToken) -> Int {
        var (low, high, stride) = (changes.count, changes.count, 1)
        while low > 0, ResumeToken(changes[low - 1].position) > token {
            high = low - 1
            low = max(0, low - stride)
            stride *= 2
        }
        return changes[low..<high].partitioningIndex { ResumeToken($0.position) > token }
    }
}

/// Reads each group's log once for all the streams of a router, and keeps the latest changes for them.
///
/// A stream that waits is shown each change here, and is woken only for one that its filter lets pass. One that is
/// further back than the changes that are kept reads for itself until it has caught up.
///
/// - Note: not `Sendable`; it lives on its router's loop.
final class ChangeHub {
    /// Groups are told of so many scopes. With more they send all that they record.
    private static let namedScopesMax = 32
    private static let renewalSeconds = 60
    /// An audience without streams stays so long: drivers resume with a new cursor.
    private static let idleSecondsMax = 10
    /// Streams that read for themselves at a time. Each holds some megabytes.
    private static let catchingUpMax = 16

    private let caller: GroupCaller
    private let clock: any Scheduler
    private let options: RouterOptions
    private let groups: [GroupID]
    private(set) var audiences: [WatchScope: Audience] = [:]
    private var feed: ChangeFeed?
    private var latest: Deque<(change: Change, audiences: [Audience])> = []
    private var byteCount = 0
    /// Streams that wait and have not been shown all changes.
    private var unshown: Deque<ChangeStream> = []
    private var isShowing = false
    private var catchingUp: [ChangeStream] = []
    private var wanted = Version.zero
    private var seconds = 0

    init(_ caller: GroupCaller, _ clock: any Scheduler, _ options: RouterOptions, groups: [GroupID]) {
        (self.caller, self.clock, self.options, self.groups) = (caller, clock, options, groups)
    }

    /// The audiences have all changes up to here.
    var position: ChangePosition { feed?.position ?? ChangePosition(after: now) }

    private var now: Version { max(caller.time, caller.wallVersion) }

    // MARK: - Audiences

    /// From now on it is told where its collection goes.
    func audience(of scope: WatchScope, recordedSince: Version) -> Audience {
        if feed == nil {
            let feed = ChangeFeed(caller, clock, groups: [], scopes: [], after: position, waits: true)
            feed.onProgress = { [weak self] in self?.publish() }
            feed.groupsNeeded = { [weak self] in self?.follow($0) ?? [] }
            self.feed = feed
        }
        let audience = audiences[scope] ?? Audience(scope, recordedSince: recordedSince)
        audiences[scope] = audience
        return audience
    }

    /// - Parameter groups: those that have the scope's documents at the router's time.
    func begin(_ audience: Audience, in groups: [GroupID]) {
        guard audience.since == nil, audience.failure == nil else { return }
        audience.groups.formUnion(groups)
        audience.since = max(position, ChangePosition(after: caller.time))
        audience.begun = audience.since
        retargetFeed()
    }

    private func retargetFeed() {
        let groups = Set(audiences.values.flatMap(\.groups)).sorted()
        let scopes = audiences.keys.sorted { $0.name.lexicographicallyPrecedes($1.name) }
        feed?.retarget(to: groups, scopes: scopes.count <= Self.namedScopesMax ? scopes : nil)
        feed?.advance(to: wanted)
    }

    private func follow(_ descriptor: CollectionDescriptor) -> [GroupID] {
        guard let audience = audiences[descriptor.scope], !options.defects.contains(.watchFormerGroups) else {
            return []
        }
        let owners = descriptor.groups.filter { $0 != Chunk.nobody }
        audience.groups.formUnion(owners)
        return owners
    }

    private func end(_ audience: Audience, because failure: QueryError) {
        audience.failure = failure
        audiences[audience.scope] = nil
        for stream in audience.streams.values.sorted(by: { $0.id < $1.id }) { stream.wake() }
        guard audiences.isEmpty else { return }
        (feed, latest, byteCount, wanted) = (nil, [], 0, .zero)
    }

    /// To be called about once a second. It moves the tokens of quiet streams on, so that they do not grow old.
    func tick() {
        guard feed != nil else { return }
        let all = audiences.values.sorted { $0.scope.name.lexicographicallyPrecedes($1.scope.name) }
        for audience in all {
            audience.idleSeconds = audience.streams.isEmpty && audience.joining == 0 ? audience.idleSeconds + 1 : 0
            if audience.idleSeconds > Self.idleSecondsMax { end(audience, because: .streamEnded) }
        }
        if audiences.count < all.count { retargetFeed() }
        wanted = now
        feed?.advance(to: wanted)
        seconds += 1
        guard seconds.isMultiple(of: Self.renewalSeconds) else { return }
        let watched = all.filter { $0.failure == nil }
        for first in stride(from: 0, to: watched.count, by: 200) { renew(Array(watched[first...].prefix(200))) }
    }

    private func renew(_ some: [Audience]) {
        let request = GroupRequest(.record, collection: .system, body: RecordBody(some.map(\.scope)).document)
        let context = CommandContext(deadline: clock.nanoseconds + options.commandNanoseconds)
        for group in groups {
            // One that fails is one of many before a recording ends.
            caller.start(GroupCall(group, request), context) { [weak self] result in
                for (audience, since) in zip(some, (try? RecordReply(result.get().body).since) ?? [])
                where since > audience.recordedSince && audience.failure == nil {
                    self?.end(audience, because: .historyLost(since))
                }
            }
        }
    }

    // MARK: - Changes

    private func publish() {
        guard let feed else { return }
        if feed.failure != nil {
            let failures = feed.failures
            for audience in audiences.values.sorted(by: { $0.scope.name.lexicographicallyPrecedes($1.scope.name) }) {
                let own = failures.first { $0.group == .meta || audience.groups.contains($0.group) }
                if let own { end(audience, because: own.error) }
            }
            return retargetFeed()
        }
        var touched: [Audience] = []
        for change in feed.take() {
            let concerned = audiences(of: change)
            guard !concerned.isEmpty else { continue }
            for audience in concerned {
                audience.changes.append(change)
                if !touched.contains(where: { $0 === audience }) { touched.append(audience) }
            }
            latest.append((change, concerned))
            byteCount += change.byteCount
        }
        feed.advance(to: wanted)
        for audience in touched {
            for stream in audience.streams.values where stream.isWaiting && !stream.isUnshown {
                stream.isUnshown = true
                unshown.append(stream)
            }
        }
        // The newest stays however large it is, or nobody would get it from here.
        while byteCount > options.sharedChangeBytes, latest.count > 1 {
            let (change, concerned) = latest.removeFirst()
            byteCount -= change.byteCount
            for audience in concerned {
                audience.changes.removeFirst()
                audience.since = audience.since.map { max($0, change.position) }
            }
        }
        if !isShowing { show() }
    }

    private func audiences(of change: Change) -> [Audience] {
        guard change.kind == .dropDatabase else { return change.origin.scopes.compactMap { audiences[$0] } }
        return audiences.values.filter { change.origin.scopes.contains($0.scope) || change.invalidates($0.scope) }
    }

    /// Has the filters of waiting streams look at the new changes, for as long as others can wait.
    private func show() {
        let meter = WorkMeter(steps: options.stepsAtOnce)
        meter.run { while !meter.isSpent, let stream = unshown.popFirst() { stream.look(meter) } }
        isShowing = !unshown.isEmpty
        if isShowing { clock.yield { [weak self] in self?.show() } }
    }

    // MARK: - Streams that catch up

    /// - Returns: nil while too many others are at it.
    func feed(for stream: ChangeStream, after position: ChangePosition) -> ChangeFeed? {
        catchingUp.removeAll { !$0.isCatchingUp }
        if catchingUp.count >= Self.catchingUpMax {
            guard let resting = catchingUp.firstIndex(where: { !$0.isBusy }) else { return nil }
            catchingUp.remove(at: resting).stopCatchingUp()
        }
        catchingUp.append(stream)
        // Where a collection was before its audience began is not known, so all groups are asked then.
        let scope = stream.scope
        let known = audiences[scope].flatMap { $0.begun.map { $0 <= position } == true ? $0.groups.sorted() : nil }
        let feed = ChangeFeed(caller, clock, groups: known ?? groups, scopes: [scope], after: position, waits: false)
        feed.groupsNeeded = { $0.scope == scope ? $0.groups.filter { $0 != Chunk.nobody } : [] }
        return feed
    }

    func forget(_ stream: ChangeStream) { catchingUp.removeAll { $0 === stream } }
}

extension QueryError {
    static let streamEnded = QueryError(.cursorKilled, "the change stream was closed")
}
