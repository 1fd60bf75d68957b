import CairnDatabase
import CairnReplication

/// How much of one loop the large writes of all its groups have.
///
/// A single insert passes the loops of router, leader and follower six times, and each time it may wait for a share of
/// a large write. So while somebody asks for little, shares are short, and each is followed by a pause in which
/// followers and disks do their part of it. Without such a bystander large writes go at full speed.
public final class LargeWritePace {
    static let shareNanoseconds: UInt64 = 3_000_000
    static let shortShareNanoseconds: UInt64 = 1_000_000
    static let shortShareBytes = 256 << 10
    /// For so long after a small request the next one is expected.
    static let bystanderNanoseconds: UInt64 = 500_000_000
    /// Small requests with shorter gaps are a run. It is expected to go on for as long as it has, up to this.
    static let runNanoseconds: UInt64 = 50_000_000
    /// What a byte adds to the pause: every node copies it into its log, its memtable and its tables.
    static let byteNanoseconds: UInt64 = 28
    /// A part of a bulk write, which all groups get at the same moment, has more.
    static let moderateStatementsMax = 128
    static let groupsMax = 5
    /// With three replicas, a node leads one of three groups that it has.
    static let leadersMax = 3
    /// The engine's write pressure from which a pause goes on. Up to here it hardly slows small writes.
    static let pressureMax = 0.125
    static let pauseNanosecondsMax: UInt64 = 1_000_000_000
    static let piecePauseNanosecondsMax: UInt64 = 50_000_000
    /// An entry that writes less is taken for that of a small request.
    static let smallEntryBytes = 4 << 10
    /// One with more keys may be a share of a large deletion, and two of those would pause for each other.
    static let smallEntryWrites = 16
    private static let busyCollectionsMax = 32
    /// For so long after a share, other groups may still be at the same write.
    static let busyNanoseconds = 2 * pauseNanosecondsMax

    /// Large writes that have begun and have no answer yet.
    var underWay = 0 { didSet { run = nil } }
    /// When the small requests came that have followed each other since the last large write.
    private var run: (first: UInt64, last: UInt64)?
    private var bystanderUntil: UInt64 = 0
    /// Until when a bystander is expected of whom this loop sees only the log entries.
    private var distantBystanderUntil: UInt64 = 0
    /// The same, by the entries of collections that have no large write here.
    private var unrelatedBystanderUntil: UInt64 = 0
    /// The collections of the last large writes, each with the time of its last share; the newest comes last.
    private var busyCollections: [(id: CollectionID, sharedAt: UInt64)] = []
    /// The last sign of a small request, here or at another leader, whether a large write was under way or not.
    private var smallRequestAt: UInt64?
    private var formerSmallRequestAt: UInt64?
    private var pausesEndAt: UInt64 = 0

    public init() {}

    /// Notes a request that this loop carries out or passes on.
    ///
    /// What comes during a large write is a bystander. What comes before may be its own client, so a run counts for
    /// a moment only: long enough that a bystander's next request does not meet the write at full speed.
    public func note(_ request: GroupRequest, to group: GroupID, _ clock: any RouterClock) {
        guard group != .meta, request.isSmall else { return }
        let now = clock.nanoseconds
        (formerSmallRequestAt, smallRequestAt) = (smallRequestAt, now)
        extendRun(to: now)
    }

    private func extendRun(to now: UInt64) {
        let first = run.flatMap { now &- $0.last < Self.runNanoseconds ? $0.first : nil } ?? now
        run = (first, now)
        let expected = underWay > 0 ? Self.bystanderNanoseconds : min(now &- first, Self.runNanoseconds)
        bystanderUntil = max(bystanderUntil, now &+ expected)
    }

    /// Takes back the note of a request that looked small and changes a large document: it is not its own company.
    func noteLargeDocument(of waiting: Waiting) {
        guard let last = smallRequestAt, last <= waiting.arrivedAt, waiting.request.isSmall else { return }
        smallRequestAt = formerSmallRequestAt
    }

    /// Notes that another node has written little. Its clients wait for this node's log, too.
    func noteSmallEntry(writes: Int, to collection: @autoclosure () -> CollectionID? = nil, at now: UInt64) {
        smallRequestAt = now
        guard writes <= Self.smallEntryWrites else { return }
        guard underWay > 0 else {
            // As a rule no collection is busy, and the entry need not be read again.
            let isAnyBusy = busyCollections.last.map { now < $0.sharedAt &+ Self.busyNanoseconds } ?? false
            if !isAnyBusy || isUnrelated(collection(), at: now) { extendRun(to: now) }
            return
        }
        distantBystanderUntil = now &+ Self.bystanderNanoseconds
        if isUnrelated(collection(), at: now) { unrelatedBystanderUntil = distantBystanderUntil }
    }

    private func isUnrelated(_ collection: CollectionID?, at now: UInt64) -> Bool {
        collection != nil
            && !busyCollections.contains { $0.id == collection && now < $0.sharedAt &+ Self.busyNanoseconds }
    }

    /// Notes that a large write has done a share.
    func noteShare(in collection: CollectionID, at now: UInt64) {
        busyCollections.removeAll { $0.id == collection }
        if busyCollections.count == Self.busyCollectionsMax { busyCollections.removeFirst() }
        busyCollections.append((collection, now))
    }

    /// Whether somebody has asked for little a moment ago, and after `start`.
    func hasSeenSmallRequest(at now: UInt64, after start: UInt64 = 0) -> Bool {
        smallRequestAt.map { $0 > start && now < $0 &+ Self.bystanderNanoseconds } ?? false
    }

    /// - Parameter groups: of the large write's collection. With several, a small entry may be a part of that write.
    func hasBystander(at now: UInt64, groups: @autoclosure () -> Int) -> Bool {
        now < max(bystanderUntil, unrelatedBystanderUntil) || (now < distantBystanderUntil && groups() == 1)
    }

    /// When a group may go on after a share; nil for at once. Pauses follow each other, so that groups take turns.
    ///
    /// - Parameter groups: of the collection. They do their shares side by side, and this node follows them, too.
    func pause(
        afterShareFrom began: UInt64, to ended: UInt64, bytes: Int, groups: Int, isFlushing: Bool = false
    ) -> UInt64? {
        guard hasBystander(at: ended, groups: groups) else { return nil }
        // A share that took longer has waited for the processor, or has the bytes to show for it.
        let work = min(ended &- began, Self.shareNanoseconds)
        // All replicas flush at once, and the faster the next memtable fills, the more of the processors they take.
        let factor = isFlushing ? Self.groupsMax : min(groups, Self.groupsMax)
        // The other leaders write as much meanwhile, and this node copies that, too. A large document comes alone.
        let followed = bytes < WriteShare.largeDocumentBytes ? bytes * (min(groups, Self.leadersMax) - 1) : 0
        let pause = work &* UInt64(factor) * 3 / 2 &+ UInt64(bytes + followed) &* Self.byteNanoseconds
        return queue(pause, from: ended)
    }

    /// The same after a piece of a large document. The pause is as long as its commit took: flushes and compactions
    /// write it again, and the commit says how busy the disks are.
    func pause(afterPiecesFrom sent: UInt64, to applied: UInt64) -> UInt64 {
        queue(min(applied &- sent, Self.piecePauseNanosecondsMax), from: applied)
    }

    private func queue(_ pause: UInt64, from ended: UInt64) -> UInt64 {
        pausesEndAt = min(max(pausesEndAt, ended) &+ pause, ended &+ Self.pauseNanosecondsMax)
        return pausesEndAt
    }
}
